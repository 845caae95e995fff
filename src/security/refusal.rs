//! The errors of changes to users, groups and grants, with Riak's texts.

use thiserror::Error;

/// A change was refused. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RefusedChange {
    /// The name has a meaning in commands.
    #[error("This name is reserved for system use")]
    ReservedName,
    /// The name is empty or has a character that names may not have.
    #[error("Illegal character(s) in name")]
    IllegalName,
    /// There is a user, or a group, of that name.
    #[error("This name is already in use")]
    NameInUse,
    /// There is no such user.
    #[error("User not recognized: {0}")]
    UnknownUser(String),
    /// There is no such group.
    #[error("Group not recognized: {0}")]
    UnknownGroup(String),
    /// There is neither a user nor a group of that name.
    #[error("Name not recognized: {0}")]
    UnknownName(String),
    /// There are no such users.
    #[error("User(s) not recognized: {}", .0.join(", "))]
    UnknownUsers(Vec<String>),
    /// There are no such groups.
    #[error("Group(s) not recognized: {}", .0.join(", "))]
    UnknownGroups(Vec<String>),
    /// There are neither users nor groups of these names.
    #[error("Name(s) not recognized: {}", .0.join(", "))]
    UnknownNames(Vec<String>),
    /// Both a user and a group have each of these names.
    #[error("Ambiguous names need to be prefixed with 'user/' or 'group/': {}", .0.join(", "))]
    AmbiguousNames(Vec<String>),
    /// There is no such permission.
    #[error("Permission not recognized: {0}")]
    UnknownPermission(String),
    /// The command names no users, names or permissions.
    #[error("No {0} given")]
    Nothing(&'static str),
    /// Groups do not log in.
    #[error("A group cannot have a password")]
    PasswordOfGroup,
    /// Several errors, one per line.
    #[error("{}", lines(.0))]
    Several(Vec<RefusedChange>),
}

fn lines(refusals: &[RefusedChange]) -> String {
    refusals.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}
