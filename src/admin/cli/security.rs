//! `ombak security …`: users, groups, sources and permissions. The server runs the commands and makes their output.
//! This file has their help, and reads passwords from a file or the terminal.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use zeroize::Zeroizing;

use super::connection::read_password;
use super::outcome::FAILED;
use super::{CliError, CliOutcome};
use crate::admin::control::{self, ControlReply, ControlRequest, SecurityWords};

#[derive(Debug, Clone, Subcommand)]
#[command(after_help = "\
Examples:
  ombak security add-group staff
  ombak security add-user alice groups=staff --ask-password
  ombak security add-source all 10.0.0.0/8 password
  ombak security grant riak_kv.get,riak_kv.put on maps users to staff
  ombak security enable --check
  ombak security print-grants alice")]
pub(crate) enum SecurityCommand {
    /// Show whether security is enabled
    Status,
    /// Enable security, so that clients must log in
    Enable {
        /// Do not enable security if no user would be able to log in
        #[arg(long)]
        check: bool,
    },
    /// Disable security, so that clients can connect without logging in
    Disable,
    /// Add a user
    AddUser {
        /// Name of the user, which is stored in lower case
        name: String,
        /// Options such as groups=A,B and password=TEXT. Other options are stored but have no effect
        #[arg(value_name = "KEY=VALUE")]
        options: Vec<String>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Change a user's password, groups or other options
    AlterUser {
        /// Name of the user
        name: String,
        /// Options to change: groups=A,B replaces the user's groups, and password=TEXT sets a new password
        #[arg(value_name = "KEY=VALUE", required_unless_present_any = ["password_file", "ask_password"])]
        options: Vec<String>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Delete a user and the user's grants
    DelUser {
        /// Name of the user
        name: String,
    },
    /// Add a group
    AddGroup {
        /// Name of the group, which is stored in lower case
        name: String,
        /// Options such as groups=A,B. Other options are stored but have no effect
        #[arg(value_name = "KEY=VALUE")]
        options: Vec<String>,
    },
    /// Change a group's options
    AlterGroup {
        /// Name of the group
        name: String,
        /// Group options to change, written as KEY=VALUE, such as groups=A,B
        #[arg(value_name = "KEY=VALUE", required = true)]
        options: Vec<String>,
    },
    /// Delete a group and its grants
    DelGroup {
        /// Name of the group
        name: String,
    },
    /// Set the authentication method for users who connect from a network
    AddSource {
        /// Comma-separated user names, or `all`
        #[arg(value_name = "all|USERS")]
        users: String,
        /// Client network in CIDR notation, such as 10.0.0.0/8
        #[arg(value_name = "CIDR")]
        network: String,
        /// Authentication method: trust, password or certificate
        method: String,
        /// Options for the authentication method
        #[arg(value_name = "KEY=VALUE")]
        options: Vec<String>,
    },
    /// Delete an authentication rule created with add-source
    DelSource {
        /// Comma-separated user names, or `all`
        #[arg(value_name = "all|USERS")]
        users: String,
        /// Network of the rule to delete, written exactly as it was given to add-source
        #[arg(value_name = "CIDR")]
        network: String,
    },
    /// Grant permissions to users and groups
    #[command(override_usage = "ombak security grant PERMISSIONS on any|TYPE [BUCKET] to all|NAMES")]
    Grant {
        /// The words of the grant
        #[arg(
            required = true,
            help = "Permissions, target and recipients, for example: riak_kv.get,riak_kv.put on maps to bob,eve"
        )]
        words: Vec<String>,
    },
    /// Revoke permissions
    #[command(override_usage = "ombak security revoke PERMISSIONS on any|TYPE [BUCKET] from all|NAMES")]
    Revoke {
        /// The words of the revoke
        #[arg(required = true, help = "Same syntax as `grant`, with `from` instead of `to`")]
        words: Vec<String>,
    },
    /// Print all users
    PrintUsers,
    /// Print a user
    PrintUser {
        /// Name of the user
        name: String,
    },
    /// Print all groups
    PrintGroups,
    /// Print a group
    PrintGroup {
        /// Name of the group
        name: String,
    },
    /// List the authentication rules for each user and network
    PrintSources,
    /// Print the direct and inherited permissions of a user or group
    PrintGrants {
        /// User or group name. Add the prefix user/ or group/ if the name is ambiguous
        name: String,
    },
    /// List the accepted TLS 1.2 cipher suites
    Ciphers {
        /// Not supported. Unlike Riak, Ombak does not allow changing the cipher list
        list: Option<String>,
    },
}

/// The ways to give a password that do not show it in the list of processes.
#[derive(Debug, Clone, Args)]
pub(crate) struct PasswordArgs {
    /// Read the password from the first line of a file
    #[arg(long, value_name = "FILE", conflicts_with = "ask_password")]
    password_file: Option<PathBuf>,
    /// Prompt for the password
    #[arg(long)]
    ask_password: bool,
}

impl PasswordArgs {
    /// Reads the password, and returns it as an option of the command.
    fn option(&self) -> Result<Option<String>, CliError> {
        let password = match &self.password_file {
            Some(file) => read_password(file)?,
            None if self.ask_password => {
                let ask = |prompt: &str| rpassword::prompt_password(prompt).map(Zeroizing::new);
                ask_twice(ask).map_err(|cause| CliError::Password { cause })?
            }
            None => return Ok(None),
        };
        if password.is_empty() {
            let argument = if self.ask_password { "--ask-password" } else { "--password-file" };
            let reason = "the password is empty, so anyone who knows the user name could log in".to_owned();
            return Err(CliError::Argument { argument, reason });
        }
        // This text is wiped from memory with the words of the command.
        Ok(Some(format!("password={}", *password)))
    }
}

/// Asks for a password until the same one was entered twice in a row.
fn ask_twice<P: PartialEq>(mut ask: impl FnMut(&str) -> io::Result<P>) -> io::Result<P> {
    loop {
        let password = ask("Password: ")?;
        if ask("Again: ")? == password {
            return Ok(password);
        }
    }
}

pub(crate) async fn run(command: &SecurityCommand, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let request = ControlRequest::Security { words: SecurityWords::new(words(command)?) };
    let mut replies = control::send(data_dir, &request).await?;
    let mut printed = String::new();
    loop {
        match replies.next().await? {
            ControlReply::Security { text, is_last, is_refused, warning } => {
                printed += &text;
                if is_last {
                    return Ok(CliOutcome { text: printed, exit_code: if is_refused { FAILED } else { 0 }, warning });
                }
            }
            other => return Err(CliError::of_reply(other)),
        }
    }
}

/// The command as in `riak admin security`.
fn words(command: &SecurityCommand) -> Result<Vec<String>, CliError> {
    use SecurityCommand as Command;
    let (name, words): (&str, Vec<&String>) = match command {
        Command::Status => ("status", vec![]),
        Command::Enable { .. } => ("enable", vec![]),
        Command::Disable => ("disable", vec![]),
        Command::AddUser { name, options, .. } => ("add-user", [name].into_iter().chain(options).collect()),
        Command::AlterUser { name, options, .. } => ("alter-user", [name].into_iter().chain(options).collect()),
        Command::DelUser { name } => ("del-user", vec![name]),
        Command::AddGroup { name, options } => ("add-group", [name].into_iter().chain(options).collect()),
        Command::AlterGroup { name, options } => ("alter-group", [name].into_iter().chain(options).collect()),
        Command::DelGroup { name } => ("del-group", vec![name]),
        Command::AddSource { users, network, method, options } => {
            ("add-source", [users, network, method].into_iter().chain(options).collect())
        }
        Command::DelSource { users, network } => ("del-source", vec![users, network]),
        Command::Grant { words } => ("grant", words.iter().collect()),
        Command::Revoke { words } => ("revoke", words.iter().collect()),
        Command::PrintUsers => ("print-users", vec![]),
        Command::PrintUser { name } => ("print-user", vec![name]),
        Command::PrintGroups => ("print-groups", vec![]),
        Command::PrintGroup { name } => ("print-group", vec![name]),
        Command::PrintSources => ("print-sources", vec![]),
        Command::PrintGrants { name } => ("print-grants", vec![name]),
        Command::Ciphers { list } => ("ciphers", list.iter().collect()),
    };
    let further = match command {
        Command::Enable { check: true } => Some("--check".to_owned()),
        Command::AddUser { password, .. } | Command::AlterUser { password, .. } => password.option()?,
        _ => None,
    };
    Ok([name.to_owned()].into_iter().chain(words.into_iter().cloned()).chain(further).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_asked_for_until_it_was_said_twice() {
        let mut answers = ["one", "two", "three", "three"].into_iter();
        let mut prompts = Vec::new();
        let ask = |prompt: &str| {
            prompts.push(prompt.to_owned());
            Ok(answers.next().unwrap().to_owned())
        };
        assert_eq!(ask_twice(ask).unwrap(), "three");
        assert_eq!(prompts, ["Password: ", "Again: ", "Password: ", "Again: "]);
        assert!(ask_twice::<String>(|_| Err(io::ErrorKind::NotFound.into())).is_err());
    }
}
