//! A cache of successful logins. HTTP clients send their password with each request, and it need not be hashed each
//! time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::proxies::Forwarded;
use super::{Access, Credentials, Directory, SecurityError};

/// How long a login stays in the cache.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The largest number of logins in the cache.
const LOGINS_MAX: usize = 65_536;

/// The cache. It holds each login as a hash with a random key of this process.
pub(super) struct Remembered {
    /// The hash with the key, and without a login. To begin with the key each time would take half of the work.
    keyed: Hmac<Sha256>,
    /// The directory that the logins were checked against. A change of the directory empties the cache.
    directory: Arc<Directory>,
    /// Each login with the time until which it counts.
    logins: HashMap<[u8; 32], (Instant, Access)>,
}

impl Remembered {
    pub(super) fn new(directory: Arc<Directory>) -> Result<Self, SecurityError> {
        let mut key = Zeroizing::new([0; 64]);
        getrandom::fill(&mut *key).map_err(SecurityError::Random)?;
        let keyed = <Hmac<Sha256> as KeyInit>::new(&(*key).into());
        Ok(Self { keyed, directory, logins: HashMap::new() })
    }

    /// The result of this login, if it is in the cache and was checked against this directory.
    pub(super) fn get(
        &self,
        directory: &Arc<Directory>,
        credentials: &Credentials,
        forwarded: &Forwarded,
    ) -> Option<Access> {
        let (until, access) = self.logins.get(&self.hash(credentials, forwarded))?;
        (Arc::ptr_eq(&self.directory, directory) && Instant::now() < *until).then(|| access.clone())
    }

    pub(super) fn add(
        &mut self,
        directory: &Arc<Directory>,
        credentials: &Credentials,
        forwarded: &Forwarded,
        access: Access,
    ) {
        if !Arc::ptr_eq(&self.directory, directory) {
            self.logins.clear();
            self.directory = directory.clone();
        }
        let now = Instant::now();
        if self.logins.len() >= LOGINS_MAX {
            self.logins.retain(|_, (until, _)| now < *until);
        }
        if self.logins.len() < LOGINS_MAX {
            self.logins.insert(self.hash(credentials, forwarded), (now + REMEMBERED_FOR, access));
        }
    }

    fn hash(&self, credentials: &Credentials, forwarded: &Forwarded) -> [u8; 32] {
        let Credentials { user, password, peer, common_name } = credentials;
        let mut hash = self.keyed.clone();
        // The lengths go in too, so that different logins never hash the same bytes.
        let peer = format!("{} {forwarded:?}", peer.to_canonical());
        for part in [user.as_bytes(), password, peer.as_bytes(), common_name.as_deref().unwrap_or_default().as_bytes()]
        {
            hash.update(&(part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        hash.finalize().into_bytes().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_login_is_remembered_for_a_minute() {
        let directory = Arc::new(Directory::default());
        let mut remembered = Remembered::new(directory.clone()).unwrap();
        let login = |user: &str, password: &str| Credentials {
            user: user.to_owned(),
            password: password.as_bytes().to_vec().into(),
            peer: "::1".parse().unwrap(),
            common_name: None,
        };
        remembered.add(&directory, &login("ab", "c"), &Forwarded::Nobody, Access::unlimited());
        let has = |directory: &Arc<Directory>, login: &Credentials| {
            remembered.get(directory, login, &Forwarded::Nobody).is_some()
        };
        assert!(has(&directory, &login("ab", "c")));
        assert!(!has(&directory, &login("a", "bc")));
        // An equal directory after another change does not count.
        assert!(!has(&Arc::new(Directory::default()), &login("ab", "c")));
        tokio::time::advance(REMEMBERED_FOR).await;
        assert!(!has(&directory, &login("ab", "c")));
    }
}
