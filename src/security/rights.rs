//! The effective permissions of a user, for a quick check of each request.

use std::collections::HashMap;
use std::fmt;

use thiserror::Error;

use super::directory::Identity;
use super::{Directory, Holder, Permission, Permissions, Resource};
use crate::domain::key::quoted;

/// The place on which a request needs a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// No bucket or type.
    Any,
    /// A bucket type.
    Type(&'a [u8]),
    /// A bucket of a type.
    Bucket(&'a [u8], &'a [u8]),
}

/// The form in Riak's error texts. Bytes that are not text are shown as numbers.
impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Any => f.write_str("any"),
            Place::Type(name) => f.write_str(&quoted(name)),
            Place::Bucket(of_type, name) => {
                write!(f, "{}/{}", quoted(of_type), quoted(name))
            }
        }
    }
}

/// The user lacks a permission, for which the text is Riak's. Or the password of the login is outdated.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("Permission denied: User '{user}' {reason}")]
pub struct Denied {
    user: String,
    reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
enum Reason {
    #[error("does not have '{permission}' on {place}")]
    Lacks { permission: &'static str, place: String },
    #[error("has a new password, please log in again")]
    NewPassword,
}

impl Denied {
    pub(super) fn by_new_password(user: &str) -> Self {
        Self { user: user.to_owned(), reason: Reason::NewPassword }
    }

    /// Whether no later request of this login can succeed.
    pub(crate) fn ends_login(&self) -> bool {
        self.reason == Reason::NewPassword
    }
}

/// The effective permissions of a user, groups included, in one version of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rights {
    user: String,
    pub(super) identity: Identity,
    anywhere: Permissions,
    types: HashMap<Vec<u8>, OnType>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OnType {
    whole: Permissions,
    buckets: HashMap<Vec<u8>, Permissions>,
}

impl Rights {
    /// The permissions of a user, or `None` if there is no such user.
    pub(super) fn of(user: &str, directory: &Directory) -> Option<Self> {
        let identity = directory.identity(user)?;
        let grants = directory.grants_of(Holder::User(user.to_owned()));
        let mut rights =
            Self { user: user.to_owned(), identity, anywhere: Permissions::default(), types: HashMap::new() };
        for (on, permissions) in grants.iter().flat_map(|(_, grants)| grants.iter()) {
            let granted = match on {
                Resource::Any => &mut rights.anywhere,
                Resource::Type(name) => &mut rights.types.entry(name.clone().into()).or_default().whole,
                Resource::Bucket(of_type, name) => {
                    let of_type = rights.types.entry(of_type.clone().into()).or_default();
                    of_type.buckets.entry(name.clone().into()).or_default()
                }
            };
            *granted = granted.with(permissions);
        }
        Some(rights)
    }

    /// Checks that the user has a permission on the place itself, on its bucket type, or on `any`.
    ///
    /// # Errors
    /// When the user lacks the permission.
    pub(super) fn check(&self, permission: &'static str, place: Place<'_>) -> Result<(), Denied> {
        if Permission::named(permission).is_some_and(|permission| self.has(permission, place)) {
            return Ok(());
        }
        Err(Denied { user: self.user.clone(), reason: Reason::Lacks { permission, place: place.to_string() } })
    }

    /// The buckets on which the user has a grant of their own or of a group, with their types.
    pub(super) fn buckets(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.types.iter().flat_map(|(of_type, on)| on.buckets.keys().map(|bucket| (&of_type[..], &bucket[..])))
    }

    fn has(&self, permission: Permission, place: Place<'_>) -> bool {
        let on_type = |name: &[u8]| self.types.get(name);
        self.anywhere.contains(permission)
            || match place {
                Place::Any => false,
                Place::Type(name) => on_type(name).is_some_and(|granted| granted.whole.contains(permission)),
                Place::Bucket(of_type, name) => on_type(of_type).is_some_and(|granted| {
                    granted.whole.contains(permission)
                        || granted.buckets.get(name).is_some_and(|granted| granted.contains(permission))
                }),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Names, RoleChange};
    use super::*;

    const GET: &str = "riak_kv.get";

    /// A directory with the user `bob`, in the group `staff`, which is in `all-staff`, which is in `staff` again.
    fn directory() -> Directory {
        let mut directory = Directory::default();
        let member_of = |group: &str| RoleChange { groups: Some(group.to_owned()), ..RoleChange::default() };
        directory.add_group("staff", RoleChange::default()).unwrap();
        directory.add_group("all-staff", member_of("staff")).unwrap();
        directory.alter_group("staff", member_of("all-staff")).unwrap();
        directory.add_user("bob", member_of("staff")).unwrap();
        directory
    }

    fn type_and_bucket() -> Resource {
        Resource::Bucket("t".to_owned(), "b".to_owned())
    }

    /// Whether `bob` may get on: the bucket, another bucket of its type, the type, a bucket of another type, any.
    fn may_get(directory: &Directory) -> [bool; 5] {
        let rights = Rights::of("bob", directory).unwrap();
        let places = [
            Place::Bucket(b"t", b"b"),
            Place::Bucket(b"t", b"c"),
            Place::Type(b"t"),
            Place::Bucket(b"u", b"b"),
            Place::Any,
        ];
        places.map(|place| rights.check(GET, place).is_ok())
    }

    #[test]
    fn a_denial_quotes_only_the_beginning_of_names() {
        let (long, rights) = (vec![b'x'; 1 << 20], Rights::of("bob", &directory()).unwrap());
        for place in [Place::Type(&long), Place::Bucket(&long, &long)] {
            let text = rights.check(GET, place).unwrap_err().to_string();
            assert!(text.len() < 129 * 1024 && text.ends_with("x..."), "{} bytes", text.len());
        }
    }

    #[test]
    fn grants_hold_for_what_they_are_on_whoever_has_them() {
        for (on, expected) in [
            (type_and_bucket(), [true, false, false, false, false]),
            (Resource::Type("t".to_owned()), [true, true, true, false, false]),
            (Resource::Any, [true; 5]),
        ] {
            for names in ["bob", "staff", "all-staff", "all"].map(Names::parse) {
                let mut directory = directory();
                assert_eq!(may_get(&directory), [false; 5]);
                directory.grant(GET, &on, &names).unwrap();
                assert_eq!(may_get(&directory), expected, "{on:?} to {names:?}");
                directory.revoke("riak_kv.put", &on, &names).unwrap();
                assert_eq!(may_get(&directory), expected);
                directory.revoke(GET, &on, &names).unwrap();
                assert_eq!(may_get(&directory), [false; 5]);
            }
        }
    }

    #[test]
    fn grants_of_others_do_not_count() {
        let mut directory = directory();
        directory.add_user("eve", RoleChange::default()).unwrap();
        directory.add_group("bob", RoleChange::default()).unwrap();
        directory.grant(GET, &Resource::Any, &Names::parse("eve,group/bob")).unwrap();
        assert_eq!(may_get(&directory), [false; 5]);
        directory.grant("riak_kv.put,riak_kv.index", &Resource::Any, &Names::parse("user/bob")).unwrap();
        assert_eq!(may_get(&directory), [false; 5]);
    }

    #[test]
    fn who_is_gone_has_no_rights() {
        let mut directory = directory();
        directory.delete_user("bob").unwrap();
        assert_eq!(Rights::of("bob", &directory), None);
        assert_eq!(Rights::of("staff", &directory), None);
    }

    #[test]
    fn denials_are_riaks_texts() {
        let rights = Rights::of("bob", &directory()).unwrap();
        let denied = |name, place| rights.check(name, place).unwrap_err().to_string();
        for (text, on) in [
            (denied(GET, Place::Bucket(b"default", b"hello")), "'riak_kv.get' on default/hello"),
            (denied("riak_kv.list_buckets", Place::Type("größe".as_bytes())), "'riak_kv.list_buckets' on größe"),
            (denied("riak_kv.mapreduce", Place::Any), "'riak_kv.mapreduce' on any"),
            (denied(GET, Place::Bucket(b"", b"\xff~")), "'riak_kv.get' on /\u{fffd}~"),
        ] {
            assert_eq!(text, format!("Permission denied: User 'bob' does not have {on}"));
        }
    }
}
