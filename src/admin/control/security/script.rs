//! Parses a file of commands, as `security_file` names one.

use std::path::Path;

use crate::admin::control::message::security::{PASSWORD, SecurityWords};
use crate::support::text_file;

const PASSWORD_FILE: &str = "--password-file";

/// What may stand before a command that was copied from a shell.
const PREFIXES: [&[&str]; 4] =
    [&["ombak", "security"], &["riak-admin", "security"], &["riak", "admin", "security"], &["security"]];

/// Each command with the number of its first line. A backslash at the end of a line continues it.
pub(super) fn commands(text: &str) -> Vec<(usize, Result<SecurityWords, String>)> {
    let (mut commands, mut lines) = (Vec::new(), (1..).zip(text.lines()));
    while let Some((number, line)) = lines.next() {
        let mut line = line.to_owned();
        // In a comment, a backslash means nothing.
        while line.ends_with('\\') && shlex::split(&line).is_none() {
            line.pop();
            line.extend(lines.next().map(|(_, next)| next));
        }
        match shlex::split(&line) {
            None => commands.push((number, Err("missing closing quote".to_owned()))),
            Some(words) if words.is_empty() => {}
            Some(words) => commands.push((number, command(words))),
        }
    }
    commands
}

/// Does what `ombak security` does before it sends a command.
fn command(words: Vec<String>) -> Result<SecurityWords, String> {
    let prefix = PREFIXES.iter().find(|prefix| words.iter().take(prefix.len()).eq(prefix.iter()));
    let mut given = words.into_iter().skip(prefix.map_or(0, |prefix| prefix.len())).peekable();
    if let Some(name) = given.peek().filter(|name| !name.is_ascii()) {
        return Err(format!("\"{}\" is not a valid command: it contains non-ASCII characters", name.escape_default()));
    }
    let takes_password = given.peek().is_some_and(|name| name == "add-user" || name == "alter-user");
    let (mut words, mut password) = (Vec::new(), None);
    while let Some(word) = given.next() {
        if !takes_password || !word.starts_with("--") {
            words.push(word);
            continue;
        }
        let (flag, file) = word.split_once('=').map_or((&*word, None), |(flag, file)| (flag, Some(file.to_owned())));
        if flag != PASSWORD_FILE {
            return Err(format!("{flag:?} cannot be used here: write {PASSWORD_FILE} FILE or {PASSWORD}=TEXT"));
        }
        let file = file.or_else(|| given.next()).ok_or_else(|| format!("{PASSWORD_FILE} needs a file"))?;
        let secret =
            text_file::read_secret(Path::new(&file)).map_err(|cause| format!("cannot read {file:?}: {cause}"))?;
        if secret.is_empty() {
            return Err(format!("the password in {file:?} is empty"));
        }
        if let Some(warning) = text_file::secret_warning(Path::new(&file), &secret) {
            tracing::warn!("{warning}");
        }
        password = Some(format!("{PASSWORD}={}", *secret));
    }
    words.extend(password);
    Ok(SecurityWords::new(words))
}
