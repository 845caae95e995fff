//! Job: decide who may log in and what each user may do. Users, groups, sources, grants and passwords are here.
//! Knows: Riak's rules for all of these, and the one record of the store that holds them.
//! Must not know: messages, connections, the engine, any front end.
//!
//! A front end asks [`Logins`] whether clients must log in, and has it check their logins. The result is an [`Access`],
//! with which the front end checks each request.
//!
//! [`Security`] holds the current [`Directory`]. A directory is plain data: a change works on a copy, and replaces the
//! directory only if all of it succeeds.
#![deny(clippy::indexing_slicing)]

mod access;
mod directory;
mod grants;
mod header;
mod login;
mod logins;
mod name;
mod network;
mod password;
mod permission;
mod proxies;
mod refusal;
mod remembered;
mod rights;
mod stored;
mod throttle;

pub(crate) use access::{Access, NoAccess};
pub use directory::{Directory, Names, RoleChange, Source};
pub(crate) use directory::{Holder, Role, User};
pub(crate) use grants::{Grants, Resource};
pub use header::basic_authorization;
pub(crate) use header::parse_authorization;
pub(crate) use header::strip_scheme;
pub(crate) use login::Credentials;
pub use login::TlsSupport;
pub use logins::{LoginLimits, Logins};
pub(crate) use name::lower_case;
pub(crate) use network::{Network, NetworkError};
pub(crate) use password::PasswordError;
pub use password::{Algorithm, PasswordHash};
pub(crate) use permission::{Permission, Permissions};
pub(crate) use proxies::TrustedProxies;
pub(crate) use refusal::RefusedChange;
use rights::Rights;
pub(crate) use rights::{Denied, Place};
pub(crate) use stored::SecurityError;
pub use stored::{Audit, Security};
pub(crate) use stored::{locked_record, users_in_record};
