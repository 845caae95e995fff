//! Checks the logins of all front ends. Only a few checks run at the same time, and a client that guesses passwords
//! gets pauses.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::login::LoginError;
use super::proxies::{Forwarded, TrustedProxies};
use super::remembered::Remembered;
use super::throttle::{Counts, Throttle};
use super::{Access, Credentials, Security, SecurityError};
use crate::support::telemetry::{refused, task, traffic};

/// The pause between two answers to a client that has failed too often.
const PAUSE: Duration = Duration::from_secs(5);

/// The limits on logins.
#[derive(Clone, Copy, Debug)]
pub struct LoginLimits {
    /// The number of passwords that are checked at the same time. Each check takes tens of milliseconds of CPU time.
    pub checks_max: usize,
    /// The number of failures that a user may have from one address in a minute. After that, the user's attempts from
    /// there are answered one by one, with pauses, even if they are valid.
    pub failures_per_minute_max: u32,
}

/// Checks logins. Clones share their counts.
///
/// Only one password of an address is checked at a time. So other addresses wait for one check at most. Failures cause no
/// pauses for the user at other addresses, or anybody could lock out a user. Nor do they for valid logins of other users,
/// since all clients of a proxy may have one address.
#[derive(Clone)]
pub struct Logins(Arc<Inner>);

struct Inner {
    security: Security,
    checks: Arc<Semaphore>,
    failures_per_minute_max: u32,
    remembered: Mutex<Remembered>,
    throttle: Arc<Throttle>,
    proxies: TrustedProxies,
}

impl Logins {
    /// No client has logged in yet. The proxies may name their clients.
    pub fn new(proxies: TrustedProxies, security: Security, limits: LoginLimits) -> Result<Self, SecurityError> {
        let LoginLimits { checks_max, failures_per_minute_max } = limits;
        let inner = Inner {
            remembered: Mutex::new(Remembered::new(security.directory())?),
            security,
            checks: Arc::new(Semaphore::new(checks_max)),
            failures_per_minute_max,
            throttle: Throttle::new(),
            proxies,
        };
        Ok(Self(Arc::new(inner)))
    }

    pub(crate) fn proxies(&self) -> &TrustedProxies {
        &self.0.proxies
    }

    /// Takes in the changes of users and grants that other servers have acknowledged.
    pub(crate) async fn catch_up(&self) {
        self.0.security.catch_up().await;
    }

    /// Whether new clients must log in.
    pub fn are_asked_for(&self) -> bool {
        self.0.security.is_enabled()
    }

    /// The rights of a client that is served without a login because security is off.
    pub(crate) fn anonymous(&self) -> Access {
        Access::anonymous(self.0.security.clone())
    }

    /// Checks a login. A valid one is remembered for a minute, unless users or permissions change. If the client leaves
    /// before its turn, nothing is checked. If it leaves during the check, a failure still counts.
    pub async fn log_in(&self, credentials: Credentials) -> Option<Access> {
        self.log_in_request(credentials, &HeaderMap::new()).await
    }

    /// Logs in a request whose headers may name the client of a proxy.
    pub(crate) async fn log_in_request(&self, credentials: Credentials, headers: &HeaderMap) -> Option<Access> {
        let forwarded = self.proxies().forwarded(credentials.peer, headers);
        let access = self.let_in(credentials, forwarded).await;
        traffic::note_login(access.is_some());
        access
    }

    async fn let_in(&self, credentials: Credentials, forwarded: Forwarded) -> Option<Access> {
        let (address, failures_max) = (client_address(&credentials, &forwarded), self.0.failures_per_minute_max);
        let mut of_user = self.0.throttle.join(address, Some(&credentials.user));
        // A client that gets no answer at once knows that its guess is not in the cache. So the cache is closed to it if
        // too many of its attempts may be guesses, whether it has waited for their answers or not.
        let recall = |Counts { waiting, failed, abandoned }| {
            (waiting + failed + abandoned <= failures_max).then(|| self.recall(&credentials, &forwarded)).flatten()
        };
        if let Some(access) = recall(of_user.counts()) {
            return Some(access);
        }
        let began = Instant::now();
        of_user.is_unanswered = self.0.security.directory().identity(&credentials.user).is_some();
        let mut answered = of_user.turn().await;
        if let Some(access) = recall(Counts { waiting: 0, ..of_user.counts() }) {
            of_user.is_unanswered = false;
            return Some(access);
        }
        if of_user.counts().failed > failures_max {
            sleep_until(*answered + PAUSE).await;
        }
        let of_address = self.0.throttle.join(address, None);
        // The semaphore never closes.
        let turn = (of_address.turn().await, self.0.checks.clone().acquire_owned().await.ok()?);
        let delays_failures = of_address.counts().failed > failures_max;
        of_user.is_unanswered = false;
        let logins = self.clone();
        // A check goes on even if its client leaves, and the turns last until it ends. So a client that leaves early
        // cannot use more than one processor, and its failures still count.
        let check = move || {
            let checked = logins.check(&credentials, &forwarded);
            if let Err(reason) = &checked {
                refused::login(address, &credentials.user, reason);
                of_address.fail();
                if of_user.fail() == failures_max {
                    refused::throttled(address, &credentials.user);
                }
            }
            *answered = Instant::now();
            drop((turn, answered));
            checked.ok()
        };
        let access = task::spawn_blocking("a login check", check).await.ok().flatten();
        // This slows down a client that tries many names.
        if access.is_none() && delays_failures {
            sleep_until(began + PAUSE).await;
        }
        access
    }

    fn recall(&self, credentials: &Credentials, forwarded: &Forwarded) -> Option<Access> {
        self.0.remembered.lock().get(&self.0.security.directory(), credentials, forwarded)
    }

    /// Checks an attempt whose turn has come. This may hash a password.
    fn check(&self, credentials: &Credentials, forwarded: &Forwarded) -> Result<Access, LoginError> {
        if let Some(access) = self.recall(credentials, forwarded) {
            return Ok(access);
        }
        let (security, directory) = (&self.0.security, self.0.security.directory());
        let identity = credentials.verify(forwarded, &directory, security.algorithm())?;
        let access = Access::of(&credentials.user, identity, security.clone());
        self.0.remembered.lock().add(&directory, credentials, forwarded, access.clone());
        Ok(access)
    }
}

/// The address under which an attempt is counted and logged. It is never one that the client can choose.
fn client_address(credentials: &Credentials, forwarded: &Forwarded) -> IpAddr {
    match forwarded {
        Forwarded::Client(client) => *client,
        _ => credentials.peer.to_canonical(),
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::super::throttle::WINDOW;
    use super::super::{Algorithm, Audit, Directory, Names, RefusedChange, RoleChange, Source};
    use super::*;
    use crate::domain::dot::ActorId;
    use crate::tests::SlowStore;

    impl Logins {
        fn remembers(&self, credentials: &Credentials) -> bool {
            self.recall(credentials, &Forwarded::Nobody).is_some()
        }
    }

    async fn change(security: &Security, change: impl Fn(&mut Directory) -> Result<(), RefusedChange> + Send) {
        let audit = Audit { by: "a test".to_owned(), command: "a change".to_owned() };
        security.change(audit, change).await.unwrap();
    }

    /// The user `bob` with the password `secret`, and three failures a minute.
    async fn logins() -> Logins {
        let store = Arc::new(SlowStore::new(ActorId(1)));
        let security = Security::load(store, Algorithm::Pbkdf2 { iterations: 1 }, crate::security::TlsSupport::Mutual)
            .await
            .unwrap();
        let password = Some(security.hash("secret".to_owned().into()).await.unwrap());
        let source = Source { method: "password".to_owned(), options: vec![] };
        change(&security, |directory| {
            directory.add_user("bob", RoleChange { password: password.clone(), ..RoleChange::default() })?;
            ["0.0.0.0/0", "::/0"]
                .iter()
                .try_for_each(|network| directory.add_source(&Names::All, network.parse().unwrap(), &source))
        })
        .await;
        Logins::new(Default::default(), security, LoginLimits { checks_max: 1, failures_per_minute_max: 3 }).unwrap()
    }

    fn credentials(password: &str, peer: &str) -> Credentials {
        let password = Zeroizing::new(password.as_bytes().to_vec());
        Credentials { user: "bob".to_owned(), password, peer: peer.parse().unwrap(), common_name: None }
    }

    /// Returns whether a login is valid, and the seconds until the answer.
    async fn log_in(logins: &Logins, password: &str, peer: &str) -> (bool, u64) {
        let began = Instant::now();
        let is_right = logins.log_in(credentials(password, peer)).await.is_some();
        (is_right, began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_guesses_waits_and_no_other() {
        let logins = logins().await;
        for _ in 0..4 {
            assert_eq!(log_in(&logins, "guess", "10.0.0.1").await, (false, 0));
        }
        tokio::time::advance(PAUSE).await;
        assert_eq!(log_in(&logins, "secret", "10.0.0.1").await, (true, 0));
        // A remembered login has to wait too.
        assert_eq!(log_in(&logins, "secret", "10.0.0.1").await, (true, 5));
        assert_eq!(log_in(&logins, "guess", "::ffff:10.0.0.1").await, (false, 5));
        assert_eq!(log_in(&logins, "secret", "10.0.0.2").await, (true, 0));
        tokio::time::advance(WINDOW).await;
        assert_eq!(log_in(&logins, "secret", "10.0.0.1").await, (true, 0));
        assert!(logins.0.throttle.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn failures_of_one_user_do_not_delay_another_at_the_same_address() {
        let logins = logins().await;
        let guess = || logins.log_in(Credentials { user: "eve".to_owned(), ..credentials("old", "10.0.0.1") });
        for _ in 0..4 {
            assert!(guess().await.is_none());
        }
        let valid = || log_in(&logins, "secret", "10.0.0.1");
        let (_, _, a, b, c, d) = tokio::join!(guess(), guess(), valid(), valid(), valid(), valid());
        assert_eq!([a, b, c, d], [(true, 0); 4]);
        // Another name does not make guesses fast again.
        assert_eq!(log_in(&logins, "guess", "10.0.0.1").await, (false, 5));
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_that_nobody_waits_for_close_the_cache() {
        let logins = logins().await;
        assert!(log_in(&logins, "secret", "10.0.0.1").await.0);
        let _busy = logins.0.checks.acquire().await;
        let is_answered = async |password| {
            tokio::time::timeout(Duration::from_secs(1), log_in(&logins, password, "10.0.0.1")).await.is_ok()
        };
        assert!(is_answered("secret").await);
        for password in ["a", "b", "c", "d", "secret"] {
            assert!(!is_answered(password).await, "{password}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_of_a_guesser_are_answered_one_by_one() {
        let logins = logins().await;
        for host in 1..=4 {
            log_in(&logins, "guess", &format!("2001:db8::{host}")).await;
        }
        tokio::time::advance(PAUSE).await;
        let began = Instant::now();
        let took = async |host: u8| {
            let peer = format!("2001:db8::{host}");
            (log_in(&logins, "secret", &peer).await.0, began.elapsed().as_secs())
        };
        let (first, second, third) = tokio::join!(took(1), took(2), took(3));
        assert_eq!([first, second, third], [(true, 0), (true, 5), (true, 10)]);
        assert_eq!(log_in(&logins, "secret", "2001:db8:0:1::1").await, (true, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn many_guesses_at_a_time_do_not_meet_what_is_remembered() {
        let logins = logins().await;
        assert_eq!(log_in(&logins, "secret", "10.0.0.1").await, (true, 0));
        let guesses = [(); 5].map(|()| logins.log_in(credentials("guess", "10.0.0.1")));
        let mut guesses = Box::pin(async {
            let [a, b, c, d, e] = guesses;
            tokio::join!(a, b, c, d, e)
        });
        let right = async {
            tokio::task::yield_now().await;
            log_in(&logins, "secret", "10.0.0.1").await
        };
        let (_, (is_right, seconds)) = tokio::join!(&mut guesses, right);
        assert!(is_right && seconds >= PAUSE.as_secs(), "{seconds}");
    }

    #[tokio::test(start_paused = true)]
    async fn who_leaves_early_costs_no_check() {
        let logins = logins().await;
        for _ in 0..4 {
            log_in(&logins, "guess", "10.0.0.1").await;
        }
        let attempt = tokio::time::timeout(PAUSE / 2, logins.log_in(credentials("guess", "10.0.0.1"))).await;
        assert!(attempt.is_err());
        let counts = logins.0.throttle.join([10, 0, 0, 1].into(), Some("bob")).counts();
        assert_eq!(counts, Counts { waiting: 1, failed: 4, abandoned: 1 });
        assert_eq!(log_in(&logins, "secret", "10.0.0.1").await, (true, 2));
    }

    #[tokio::test]
    async fn who_leaves_during_the_check_has_failed_all_the_same() {
        let (logins, address) = (logins().await, "10.0.0.1".parse::<IpAddr>().unwrap());
        for _ in 0..3 {
            let mut attempt = Box::pin(logins.log_in(credentials("guess", "10.0.0.1")));
            // It is the turn of this attempt, so the first poll begins its check.
            let _ = tokio::time::timeout(Duration::ZERO, &mut attempt).await;
            drop(attempt);
            drop(logins.0.throttle.join(address, Some("bob")).turn().await);
        }
        assert_eq!(logins.0.throttle.join(address, Some("bob")).counts().failed, 3);
    }

    #[tokio::test]
    async fn what_is_remembered_is_forgotten_when_users_change() {
        let logins = logins().await;
        assert!(log_in(&logins, "secret", "10.0.0.1").await.0);
        assert!(logins.remembers(&credentials("secret", "10.0.0.1")));
        assert!(!logins.remembers(&credentials("Secret", "10.0.0.1")));
        assert!(!logins.remembers(&credentials("secret", "10.0.0.2")));
        change(&logins.0.security, |directory| directory.add_user("eve", RoleChange::default())).await;
        assert!(!logins.remembers(&credentials("secret", "10.0.0.1")));
        assert!(log_in(&logins, "secret", "10.0.0.1").await.0);
        change(&logins.0.security, |directory| directory.delete_user("bob")).await;
        assert!(!log_in(&logins, "secret", "10.0.0.1").await.0);
    }
}
