//! The rights of a client after its login.

use std::collections::BTreeSet;
use std::sync::Arc;

use thiserror::Error;

use super::directory::Identity;
use super::{Denied, Permission, Place, Security};

/// The rights of a client. Grants and revokes take effect at once. Clones share the same rights.
#[derive(Clone, Default)]
pub struct Access(Holder);

#[derive(Clone, Default)]
enum Holder {
    /// Needs no login, even if security is enabled.
    #[default]
    Anyone,
    /// Has all rights while security is off, and none while it is on.
    Anonymous(Security),
    User(Arc<Login>),
}

struct Login {
    user: Arc<str>,
    identity: Identity,
    security: Security,
}

/// The reason why a client may not do something.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NoAccess {
    /// The user lacks the permission.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// Other servers may have changed users or permissions, and this server cannot ask the database.
    #[error("users and permissions cannot be looked up: the database is not responding")]
    Unknown,
    /// The user has been deleted.
    #[error("Permission denied: There is no user '{0}' any more")]
    NoUser(Arc<str>),
    /// Security was enabled after the client was admitted without a login.
    #[error("Security is enabled, please reconnect and authenticate")]
    Expired,
}

impl Access {
    /// All rights, for clients that do not have to log in.
    pub fn unlimited() -> Self {
        Self(Holder::Anyone)
    }

    pub(super) fn anonymous(security: Security) -> Self {
        Self(Holder::Anonymous(security))
    }

    pub(super) fn of(user: &str, identity: Identity, security: Security) -> Self {
        Self(Holder::User(Arc::new(Login { user: user.into(), identity, security })))
    }

    /// The user's name. `None` if the client did not have to log in.
    pub fn user(&self) -> Option<&str> {
        if let Holder::User(login) = &self.0 { Some(&login.user) } else { None }
    }

    /// The first buckets that the user's grants name, each after its type.
    pub(crate) fn granted_buckets(&self, count_max: usize) -> Vec<[Vec<u8>; 2]> {
        let Holder::User(login) = &self.0 else { return Vec::new() };
        let rights = login.security.rights(&login.user);
        let buckets: BTreeSet<_> = rights.iter().flat_map(|rights| rights.buckets()).collect();
        buckets.into_iter().take(count_max).map(|(of_type, bucket)| [of_type.to_vec(), bucket.to_vec()]).collect()
    }

    /// Whether the client has all rights.
    pub fn is_unlimited(&self) -> bool {
        self.user().is_none() && !self.has_expired()
    }

    /// Whether the client has not logged in, and security was enabled after the client was admitted.
    pub(crate) fn has_expired(&self) -> bool {
        matches!(&self.0, Holder::Anonymous(security) if security.is_enabled())
    }

    /// [`check`](Self::check) for a permission that is known to exist.
    pub(crate) fn require(&self, permission: Permission, place: Place<'_>) -> Result<(), NoAccess> {
        self.check(permission.name(), place)
    }

    /// Checks that the client has a permission on the place itself, on its bucket type, or on `any`. Nobody has an
    /// unknown permission.
    ///
    /// # Errors
    /// When the client does not have it, or when the server cannot know.
    pub fn check(&self, permission: &'static str, place: Place<'_>) -> Result<(), NoAccess> {
        let Holder::User(login) = &self.0 else {
            return if self.has_expired() { Err(NoAccess::Expired) } else { Ok(()) };
        };
        let Login { user, identity, security } = &**login;
        if !security.is_known() {
            return Err(NoAccess::Unknown);
        }
        let rights = security.rights(user).filter(|rights| rights.identity.id == identity.id);
        let rights = rights.ok_or_else(|| NoAccess::NoUser(user.clone()))?;
        if identity.password.is_some() && identity.password != rights.identity.password {
            return Err(Denied::by_new_password(user).into());
        }
        Ok(rights.check(permission, place)?)
    }
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Access").field(&self.user()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Algorithm, Audit, Names, Resource, RoleChange};
    use super::*;
    use crate::store::cassandra::{CassandraOptions, CassandraStore};
    use crate::tests::cassandra_sim::cluster::{Cluster, Network, ServerLink, TestClock};

    #[tokio::test(start_paused = true)]
    async fn nobody_is_served_by_permissions_that_others_may_have_taken_back() {
        let (now, minute) = (std::time::Duration::ZERO, std::time::Duration::from_secs(60));
        let link = ServerLink::new(&Cluster::new(Network::Calm, 0), 0, now);
        let clock = TestClock::new(tokio::time::Instant::now(), now);
        let store = Arc::new(CassandraStore::open(link.clone(), clock, CassandraOptions::new(1)).await.unwrap());
        let security =
            Security::load(store.clone(), Algorithm::Pbkdf2 { iterations: 1 }, crate::security::TlsSupport::Mutual)
                .await
                .unwrap();
        let audit = Audit { by: "a test".to_owned(), command: "a change".to_owned() };
        let grant = security.change(audit, |directory| {
            directory.add_user("bob", RoleChange::default())?;
            directory.grant("riak_kv.get", &Resource::Any, &Names::parse("bob"))
        });
        grant.await.unwrap();
        let access = Access::of("bob", security.directory().identity("bob").unwrap(), security);
        let check = || access.check("riak_kv.get", Place::Bucket(b"t", b"b"));
        assert_eq!(check(), Ok(()));
        link.stop(minute);
        tokio::time::advance(minute / 2).await;
        assert_eq!(check(), Err(NoAccess::Unknown));
    }
}
