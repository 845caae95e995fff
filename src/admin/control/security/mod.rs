//! Runs the commands of `ombak security`. They do and print the same as those of `riak admin security`.

mod print;
mod script;
mod table;
mod warnings;

use thiserror::Error;
use zeroize::Zeroizing;

use super::message::security::{MASK, PASSWORD, SecurityWords, mentions_password};
use super::message::{ControlReply, LINE_SIZE_BYTES_MAX};
use crate::security::{
    Audit, Directory, Names, Network, NetworkError, RefusedChange, Resource, RoleChange, Security, SecurityError,
    Source, TlsSupport,
};
use crate::support::tls::TLS_1_2_SUITES;

/// The option that sets the groups. It is not stored as an option.
const GROUPS: &str = "groups";

/// The output of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Printed {
    /// The printed text.
    pub text: String,
    /// Whether the command was refused. Then the text gives the reason.
    pub is_refused: bool,
    /// A warning in one line, if there is one.
    pub warning: Option<String>,
}

/// The longest text in one reply. In JSON, a character can take six times its bytes.
const TEXT_BYTES_MAX: usize = LINE_SIZE_BYTES_MAX / 8;

impl Printed {
    /// Splits the output into replies of limited length.
    pub(super) fn into_replies(self) -> Vec<ControlReply> {
        let Self { text, is_refused, warning } = self;
        let mut replies = Vec::new();
        let mut left = &text[..];
        loop {
            let (part, rest) = left.split_at(left.floor_char_boundary(TEXT_BYTES_MAX));
            let (text, is_last, warning) = (part.to_owned(), rest.is_empty(), warning.clone());
            replies.push(ControlReply::Security { text, is_last, is_refused, warning });
            if is_last {
                return replies;
            }
            left = rest;
        }
    }
}

impl From<String> for Printed {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

impl From<&str> for Printed {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// The reason why a command was refused.
#[derive(Debug, Error)]
enum CommandError {
    #[error("Invalid command: see `ombak security {0} --help`")]
    Usage(String),
    #[error("Invalid option {0}, options are of the form key=value")]
    InvalidOption(String),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error("No known or supported ciphers in list.")]
    UnknownCiphers,
    #[error("The ciphers cannot be changed. `ombak security ciphers` lists them")]
    FixedCiphers,
    #[error("{0}. Security was not enabled")]
    Nobody(String),
    #[error("Security cannot be disabled: restart the server with OMBAK_ALLOW_ANONYMOUS=true first")]
    Required,
    #[error(transparent)]
    Security(#[from] SecurityError),
}

impl From<RefusedChange> for CommandError {
    fn from(refusal: RefusedChange) -> Self {
        Self::Security(refusal.into())
    }
}

/// Runs a command. `by` names the administrator in the log.
///
/// # Errors
/// When something other than the command is at fault, such as the store. The error is one line of text.
pub(super) async fn administer(security: &Security, words: &SecurityWords, by: &str) -> Result<Printed, String> {
    match (Command { security, words, by }).run().await {
        Ok(printed) => Ok(printed),
        Err(CommandError::Security(error)) if !matches!(error, SecurityError::Refused(_)) => Err(error.to_string()),
        Err(refused) => Ok(Printed { text: format!("{refused}\n"), is_refused: true, warning: None }),
    }
}

/// A Riak without search does not know its permissions. A file may still have them, so that the server starts.
pub(super) fn refusal_without_search(words: &SecurityWords) -> Option<Printed> {
    let mut words = words.iter();
    words.next().filter(|command| *command == "grant" || *command == "revoke")?;
    let name = words.next()?.split(',').find(|name| name.starts_with("search."))?;
    Some(Printed { is_refused: true, ..format!("{}\n", RefusedChange::UnknownPermission(name.to_owned())).into() })
}

/// Carries out the commands of a file as one change, and returns their warnings. If a line is malformed or refused, or
/// somebody has changed users or permissions meanwhile, nothing changes. The error is one line of text.
pub(crate) async fn administer_script(security: &Security, text: &str, by: &str) -> Result<Vec<String>, String> {
    let (before, draft) = (security.directory(), security.draft());
    let (mut commands, mut warnings) = (Vec::new(), Vec::new());
    for (line, words) in script::commands(text) {
        let at_line = |reason: &str| format!("line {line}: {}", reason.trim_end().replace('\n', "; "));
        let words = words.map_err(|reason| at_line(&reason))?;
        let printed = administer(&draft, &words, by).await.map_err(|reason| at_line(&reason))?;
        if printed.is_refused {
            return Err(at_line(&printed.text));
        }
        // Later lines may still let somebody in.
        let is_final = words.iter().next().is_none_or(|command| command != "enable");
        warnings.extend(printed.warning.filter(|_| is_final).map(|warning| at_line(&warning)));
        commands.push(format!("{words:?}"));
    }
    warnings.extend(match draft.directory().enabled {
        true => lockout(&draft),
        false if commands.is_empty() => Some("the file is empty, so clients can connect without logging in".to_owned()),
        false => Some("the file has no `enable` command, so clients can connect without logging in".to_owned()),
    });
    let audit = Audit { by: by.to_owned(), command: commands.join(" ") };
    let replace = |directory: &mut Directory| {
        if *directory == *before {
            directory.clone_from(&draft.directory());
        }
        Ok(())
    };
    security.change(audit, replace).await.map(|()| warnings).map_err(|error| error.to_string())
}

/// Why nobody could log in, if so.
fn lockout(security: &Security) -> Option<String> {
    let directory = security.directory();
    let missing = match security.tls() {
        tls if directory.lets_anybody_in_with(tls) => return None,
        _ if !directory.lets_anybody_in() => {
            "a user (`ombak security add-user`) and an authentication source (`add-source`)"
        }
        TlsSupport::None => "a certificate in tls_certificate_file, since logins need TLS",
        _ => "a CA certificate in tls_ca_file to verify client certificates",
    };
    Some(format!("No user would be able to log in. The server needs {missing}"))
}

struct Command<'a> {
    security: &'a Security,
    words: &'a SecurityWords,
    by: &'a str,
}

impl Command<'_> {
    async fn run(&self) -> Result<Printed, CommandError> {
        let directory = || self.security.directory();
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        Ok(match words[..] {
            ["status"] if directory().enabled => "Enabled\n".into(),
            ["status"] => "Disabled\n".into(),
            ["enable"] => self.enable().await?,
            ["enable", "--check"] => match lockout(self.security) {
                Some(reason) => return Err(CommandError::Nobody(reason)),
                None => self.enable().await?,
            },
            ["disable"] if self.security.is_required() => return Err(CommandError::Required),
            ["disable"] => {
                self.switch(false).await?;
                "Disabled\n".into()
            }
            ["add-user", name, ref options @ ..] => {
                let (change, warning) = self.role_change(options).await?;
                self.change(|directory| directory.add_user(name, change.clone())).await?;
                Printed { warning, ..print::users([directory().user(name)?]).into() }
            }
            ["alter-user", name, ref options @ ..] if !options.is_empty() => {
                let (change, warning) = self.role_change(options).await?;
                self.change(|directory| directory.alter_user(name, change.clone())).await?;
                Printed { warning, ..print::users([directory().user(name)?]).into() }
            }
            ["add-group", name, ref options @ ..] => {
                let (change, warning) = self.role_change(options).await?;
                self.change(|directory| directory.add_group(name, change.clone())).await?;
                Printed { warning, ..print::groups([directory().group(name)?]).into() }
            }
            ["alter-group", name, ref options @ ..] if !options.is_empty() => {
                let (change, warning) = self.role_change(options).await?;
                self.change(|directory| directory.alter_group(name, change.clone())).await?;
                Printed { warning, ..print::groups([directory().group(name)?]).into() }
            }
            ["del-user", name] => {
                self.change(|directory| directory.delete_user(name)).await?;
                format!("Successfully deleted {name}\n").into()
            }
            ["del-group", name] => {
                self.change(|directory| directory.delete_group(name)).await?;
                format!("Successfully deleted {name}\n").into()
            }
            ["add-source", names, network, method, ref options @ ..] => {
                let network: Network = network.parse()?;
                let source = Source { method: method.to_lowercase(), options: parse_options(options)? };
                self.change(|directory| directory.add_source(&Names::parse(names), network, &source)).await?;
                let warning = (!source.is_known()).then(|| {
                    format!("the authentication method {method} is not supported, so logins that use it will fail")
                });
                Printed { warning, ..Printed::from("Successfully added source\n") }
            }
            ["del-source", names, network] => {
                let network: Network = network.parse()?;
                let warning = warnings::delete_source(&directory(), &Names::parse(names), network);
                let delete = |directory: &mut Directory| {
                    directory.delete_source(&Names::parse(names), network);
                    Ok(())
                };
                self.change(delete).await?;
                Printed { warning, .."Deleted source\n".into() }
            }
            ["grant", permissions, "on", ref on @ .., "to", names] => {
                let on = resource(on).ok_or_else(|| usage(&words))?;
                self.change(|directory| directory.grant(permissions, &on, &Names::parse(names))).await?;
                Printed { warning: warnings::grant(permissions, &on), .."Successfully granted\n".into() }
            }
            ["revoke", permissions, "on", ref on @ .., "from", names] => {
                let on = resource(on).ok_or_else(|| usage(&words))?;
                let (before, names) = (directory(), Names::parse(names));
                self.change(|directory| directory.revoke(permissions, &on, &names)).await?;
                let warning = warnings::revoke(&before, &directory(), permissions, &on, &names);
                Printed { warning, .."Successfully revoked\n".into() }
            }
            ["print-users"] => print::users(directory().users()).into(),
            ["print-user", name] => print::users([directory().user(name)?]).into(),
            ["print-groups"] => print::groups(directory().groups()).into(),
            ["print-group", name] => print::groups([directory().group(name)?]).into(),
            ["print-sources"] => print::sources(&directory()).into(),
            ["print-grants", name] => print::grants(&directory(), name)?.into(),
            ["ciphers"] => print::ciphers().into(),
            ["ciphers", list] if list.split(':').any(|name| TLS_1_2_SUITES.contains(&name)) => {
                return Err(CommandError::FixedCiphers);
            }
            ["ciphers", _] => return Err(CommandError::UnknownCiphers),
            _ => return Err(usage(&words)),
        })
    }

    /// Makes clients log in from now on.
    async fn enable(&self) -> Result<Printed, CommandError> {
        self.switch(true).await?;
        Ok(Printed { warning: lockout(self.security), ..Printed::from("Enabled\n") })
    }

    async fn switch(&self, enabled: bool) -> Result<(), CommandError> {
        let switch = |directory: &mut Directory| {
            directory.enabled = enabled;
            Ok(())
        };
        self.change(switch).await
    }

    async fn change(
        &self,
        change: impl Fn(&mut Directory) -> Result<(), RefusedChange> + Send,
    ) -> Result<(), CommandError> {
        let audit = Audit { by: self.by.to_owned(), command: format!("{:?}", self.words) };
        Ok(self.security.change(audit, change).await?)
    }

    /// Converts options to a change of a user or group, and a warning.
    async fn role_change(&self, options: &[&str]) -> Result<(RoleChange, Option<String>), CommandError> {
        let mut options = parse_options(options)?;
        let warning = warnings::options(&options);
        let mut take = |name| options.iter().position(|option| option.0 == name).map(|found| options.remove(found).1);
        let (password, groups) = (take(PASSWORD).map(Zeroizing::new), take(GROUPS));
        let password = match password {
            Some(password) => Some(self.security.hash(password).await?),
            None => None,
        };
        Ok((RoleChange { groups, password, options }, warning))
    }
}

fn usage(words: &[&str]) -> CommandError {
    CommandError::Usage(words.first().copied().unwrap_or_default().to_owned())
}

/// Parses options. Like Riak, this returns the last one first. If a name is repeated, the last value counts.
fn parse_options(words: &[&str]) -> Result<Vec<(String, String)>, CommandError> {
    // A password with a space in it, or after one, arrives as a word without a name.
    let has_password = words.iter().any(|word| mentions_password(word));
    let option = |word: &&str| match word.split_once('=') {
        Some((name, value)) => Ok((name.to_lowercase(), value.to_owned())),
        None => Err(CommandError::InvalidOption(print::text(if has_password { MASK } else { word }))),
    };
    let given: Vec<(String, String)> = words.iter().map(option).collect::<Result<_, _>>()?;
    let mut options: Vec<(String, String)> = Vec::new();
    for (name, value) in given.into_iter().rev() {
        if options.iter().all(|(later, _)| *later != name) {
            options.push((name, value));
        }
    }
    Ok(options)
}

/// Parses the resource of a grant, which stands after `on`.
fn resource(words: &[&str]) -> Option<Resource> {
    match *words {
        ["any"] => Some(Resource::Any),
        [of_type] => Some(Resource::Type(of_type.to_owned())),
        [of_type, bucket] => Some(Resource::Bucket(of_type.to_owned(), bucket.to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::domain::dot::ActorId;
    use crate::security::Algorithm;
    use crate::tests::SlowStore;

    fn words(words: &[&str]) -> SecurityWords {
        SecurityWords::new(words.iter().map(|word| (*word).to_owned()).collect())
    }

    async fn security() -> Security {
        let store = Arc::new(SlowStore::new(ActorId(1)));
        Security::load(store, Algorithm::Pbkdf2 { iterations: 1 }, crate::security::TlsSupport::Mutual).await.unwrap()
    }

    #[tokio::test]
    async fn a_file_is_carried_out_whole_or_not_at_all() {
        let security = security().await;
        let file = |last: &str| {
            format!(
                "# Who may come in\n\nadd-group staff\nadd-user bob 'password=a b' groups=staff # and his group\n{last}\n"
            )
        };
        for (last, reason) in [
            ("grant a.b on any to eve", "line 5: Name(s) not recognized: eve; Permission not recognized: a.b"),
            ("add-user eve 'password=secret", "line 5: missing closing quote"),
            ("add-user eve secret", "line 5: Invalid option \"secret\", options are of the form key=value"),
            ("serve", "line 5: Invalid command: see `ombak security serve --help`"),
        ] {
            assert_eq!(administer_script(&security, &file(last), "a test").await, Err(reason.to_owned()));
            assert_eq!(*security.directory(), Directory::default());
        }
        administer_script(&security, &file("enable"), "a test").await.unwrap();
        let directory = security.directory();
        let (_, bob) = directory.user("bob").unwrap();
        assert!(directory.enabled && bob.role.groups == ["staff"]);
        assert!(bob.password.as_ref().unwrap().is_of(b"a b"));
    }

    #[tokio::test]
    async fn enabling_warns_or_refuses_where_nobody_could_log_in() {
        let security = security().await;
        let run = async |command: &[&str]| administer(&security, &words(command), "a test").await.unwrap();
        let refused = run(&["enable", "--check"]).await;
        assert!(refused.is_refused && refused.text.contains("add-source"), "{refused:?}");
        assert_eq!(run(&["status"]).await, Printed::from("Disabled\n"));
        let warned = run(&["enable"]).await;
        assert_eq!(warned.text, "Enabled\n");
        assert!(!warned.is_refused && warned.warning.is_some());
        for command in [&["disable"][..], &["add-user", "bob"], &["add-source", "all", "::/0", "trust"]] {
            assert!(!run(command).await.is_refused);
        }
        assert_eq!(run(&["enable", "--check"]).await, Printed::from("Enabled\n"));
        assert_eq!(run(&["status"]).await, Printed::from("Enabled\n"));
    }

    #[test]
    fn a_long_text_comes_in_parts() {
        for text in [String::new(), "x".to_owned(), "aé\"".repeat(TEXT_BYTES_MAX)] {
            let replies = Printed::from(text.clone()).into_replies();
            let (mut whole, count) = (String::new(), replies.len());
            for (number, reply) in (1..).zip(replies) {
                let ControlReply::Security { text, is_last, .. } = reply else { panic!("{reply:?}") };
                assert!(text.len() <= TEXT_BYTES_MAX && is_last == (number == count));
                whole += &text;
            }
            assert!(whole == text);
        }
    }
}
