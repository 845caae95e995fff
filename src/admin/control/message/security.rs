//! The commands of `ombak security` in requests.

use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

/// The option whose value is secret.
pub(in crate::admin::control) const PASSWORD: &str = "password";

/// Stands for a password in output.
pub(in crate::admin::control) const MASK: &str = "********";

/// Whether the name of an option is that, or probably meant as that.
pub(in crate::admin::control) fn resembles_password(name: &str) -> bool {
    let name = name.to_lowercase();
    ["pass", "pw", "pwd"].contains(&&*name) || strsim::damerau_levenshtein(&name, PASSWORD) <= 2
}

/// Whether a word names a password anywhere, as in `ldap_password=TEXT` or `password:TEXT`.
pub(in crate::admin::control) fn mentions_password(word: &str) -> bool {
    word.split(|c: char| !c.is_alphanumeric()).any(resembles_password)
}

/// The words of a command, as in `riak admin security`. A password among them is never logged, and is wiped from
/// memory.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecurityWords(Vec<String>);

impl SecurityWords {
    /// A command with these words.
    pub fn new(words: Vec<String>) -> Self {
        Self(words)
    }

    pub(in crate::admin::control) fn iter(&self) -> impl Iterator<Item = &String> {
        self.0.iter()
    }
}

impl Drop for SecurityWords {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for SecurityWords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |word: &String| match word.split_once('=') {
            Some((name, _)) if mentions_password(name) => format!("{name}=…"),
            _ => word.clone(),
        };
        f.debug_list().entries(self.0.iter().map(shown)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_shown() {
        let words = ["add-user", "bob", "password=secret", "Password=secret=", "pasword=secret", "k=v", "secret"];
        let words = SecurityWords::new(words.map(str::to_owned).into());
        assert_eq!(
            format!("{words:?}"),
            r#"["add-user", "bob", "password=…", "Password=…", "pasword=…", "k=v", "secret"]"#
        );
    }
}
