//! Names of users and groups.

use super::RefusedChange;
use crate::domain::latin_1;

/// Names that users and groups may not have, because they have a meaning in commands.
const RESERVED: [&str; 5] = ["all", "any", "from", "on", "to"];

/// The prefixes that tell a user from a group of the same name.
pub(super) const PREFIXES: [&str; 2] = ["user/", "group/"];

/// Puts a name into lower case, as Riak does: only letters of Latin-1 change.
pub(crate) fn lower_case(name: &str) -> String {
    let lower_case = |letter| u8::try_from(letter).map_or(letter, |byte| char::from(latin_1::lower_case(byte)));
    name.chars().map(lower_case).collect()
}

/// Checks the name of a new user or group. The name must be in lower case.
pub(super) fn check(name: &str) -> Result<(), RefusedChange> {
    if RESERVED.contains(&name) {
        return Err(RefusedChange::ReservedName);
    }
    // In a grant, a name with such a prefix would stand for another one.
    let is_prefixed = PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    if name.is_empty() || is_prefixed || !name.chars().all(is_legal) {
        return Err(RefusedChange::IllegalName);
    }
    Ok(())
}

fn is_legal(letter: char) -> bool {
    !matches!(u32::from(letter), 0..=44 | 58..=63 | 127..=191)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_letters_of_latin_1_are_lower_cased() {
        assert_eq!(lower_case("ÀB×ÿ ŁŻ 日"), "àb×ÿ ŁŻ 日");
    }

    #[test]
    fn names_are_checked_as_riak_does() {
        for name in ["bob", "10.1", "a-b", "a/b", "a{b}", "a|b", "a~b", "@", "jörg", "日本語"] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
        for name in ["", " ", "a,b", "a:b", "a?", "a\u{7f}", "a°", "a\nb", "user/bob", "group/"] {
            assert_eq!(check(name), Err(RefusedChange::IllegalName), "{name:?}");
        }
        for name in RESERVED {
            assert_eq!(check(name), Err(RefusedChange::ReservedName), "{name}");
        }
    }
}
