//! Checks credentials against users and sources.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::slice;

use thiserror::Error;
use zeroize::Zeroizing;

use super::directory::Identity;
use super::proxies::{Forwarded, UNKNOWN};
use super::{Algorithm, Directory, PasswordHash, Source, name};

/// The method that needs nothing but the name of a user.
const TRUST: &str = "trust";
/// The method that needs the user's password.
const PASSWORD: &str = "password";
/// The method that needs a client certificate with the user's name.
const CERTIFICATE: &str = "certificate";

/// The credentials of a client.
#[derive(Clone)]
pub struct Credentials {
    /// The name of the user, in lower case.
    pub user: String,
    /// The password, or whatever the client sends in its place.
    pub password: Zeroizing<Vec<u8>>,
    /// The address of the client.
    pub peer: IpAddr,
    /// The common name of the verified client certificate, if it has exactly one.
    pub common_name: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).field("peer", &self.peer).finish_non_exhaustive()
    }
}

/// What the files of a server allow. Every login needs TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsSupport {
    None,
    /// There is no authority for the certificates of clients.
    ServerOnly,
    Mutual,
}

/// Why a login failed. This is for the log; the client does not learn it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum LoginError {
    #[error("there is no such user")]
    User,
    #[error("no security source allows logins from {0} with a supported authentication method")]
    Source(IpAddr),
    #[error(
        "certificate authentication failed: either the client sent no certificate with the user's name, or the \
         client used HTTPS, where certificate authentication is not supported"
    )]
    Certificate,
    #[error("the user has no password")]
    NoPassword,
    #[error("the password is wrong")]
    Password,
}

impl Credentials {
    pub(crate) fn new(
        user: String,
        password: Zeroizing<Vec<u8>>,
        peer: Option<SocketAddr>,
        common_name: Option<String>,
    ) -> Self {
        Self { user, password, peer: peer.map_or(UNKNOWN, |peer| peer.ip()), common_name }
    }

    /// Checks the credentials. A refusal always takes as long as the check of a password, so that nobody learns from
    /// the time which users exist. If there is no password to check, a dummy is hashed with `algorithm`.
    pub(super) fn verify(
        &self,
        forwarded: &Forwarded,
        directory: &Directory,
        algorithm: Algorithm,
    ) -> Result<Identity, LoginError> {
        let identity = self.identity(forwarded, directory).inspect_err(|_| {
            std::hint::black_box(PasswordHash::of_nobody(algorithm).is_of(&self.password));
        })?;
        let is_right = identity.password.as_ref().is_none_or(|password| password.is_of(&self.password));
        if is_right { Ok(identity) } else { Err(LoginError::Password) }
    }

    /// Checks everything but the password. The result has the user's password if a source asks for it.
    fn identity(&self, forwarded: &Forwarded, directory: &Directory) -> Result<Identity, LoginError> {
        let Identity { id, password: stored } = directory.identity(&self.user).ok_or(LoginError::User)?;
        let method = |address| directory.source_for(&self.user, address).map(|source| &source.method[..]);
        let addresses: &[IpAddr] = match forwarded {
            Forwarded::Client(client) => slice::from_ref(client),
            Forwarded::Either(clients) => clients,
            Forwarded::Unverified(clients) if method(self.peer) == Some(TRUST) => clients,
            Forwarded::Unverified(_) | Forwarded::Nobody => slice::from_ref(&self.peer),
        };
        let certified = self.common_name.as_deref().map(name::lower_case);
        let mut password = None;
        for &address in addresses {
            match method(address) {
                Some(TRUST) => {}
                Some(CERTIFICATE) if certified.as_ref() == Some(&self.user) => {}
                Some(CERTIFICATE) => return Err(LoginError::Certificate),
                Some(PASSWORD) => password = Some(stored.clone().ok_or(LoginError::NoPassword)?),
                _ => return Err(LoginError::Source(address)),
            }
        }
        Ok(Identity { id, password })
    }
}

impl Source {
    /// Whether anybody can log in by this method.
    pub fn is_known(&self) -> bool {
        [TRUST, PASSWORD, CERTIFICATE].contains(&&self.method[..])
    }
}

impl Directory {
    /// Whether any user could log in from any address.
    pub fn lets_anybody_in(&self) -> bool {
        self.lets_anybody_in_with(TlsSupport::Mutual)
    }

    pub(crate) fn lets_anybody_in_with(&self, tls: TlsSupport) -> bool {
        let of_all: Vec<_> = self.sources().filter(|(user, ..)| user.is_none()).collect();
        self.users().any(|(_, user)| {
            let of_all = of_all.iter().filter(|(_, network, _)| !user.sources.contains_key(network));
            let mut sources = of_all.map(|(.., source)| *source).chain(user.sources.values());
            sources.any(|source| match &source.method[..] {
                _ if tls == TlsSupport::None => false,
                TRUST => true,
                CERTIFICATE => tls == TlsSupport::Mutual,
                PASSWORD => user.password.is_some(),
                _ => false,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Names, RoleChange};
    use super::*;

    const ALGORITHM: Algorithm = Algorithm::Pbkdf2 { iterations: 1 };

    impl Credentials {
        fn is_enough(&self, directory: &Directory, algorithm: Algorithm) -> bool {
            self.verify(&Forwarded::Nobody, directory, algorithm).is_ok()
        }
    }

    /// The users `bob` (with the password `secret`) and `eve` (without one), and these sources: user, network, method.
    fn directory(sources: &[(&str, &str, &str)]) -> Directory {
        let mut directory = Directory::default();
        let password = PasswordHash::new(ALGORITHM, [1; 16], b"secret").unwrap();
        directory.add_user("bob", RoleChange { password: Some(password), ..RoleChange::default() }).unwrap();
        directory.add_user("eve", RoleChange::default()).unwrap();
        for (names, network, method) in sources {
            let source = Source { method: (*method).to_owned(), options: Vec::new() };
            directory.add_source(&Names::parse(names), network.parse().unwrap(), &source).unwrap();
        }
        directory
    }

    fn login(user: &str, password: &str, peer: &str) -> Credentials {
        let password = Zeroizing::new(password.as_bytes().to_vec());
        Credentials { user: user.to_owned(), password, peer: peer.parse().unwrap(), common_name: None }
    }

    #[test]
    fn the_longest_network_decides_and_a_users_own_before_everybodys() {
        for (sources, right, wrong) in [
            (&[("all", "0.0.0.0/0", "password")][..], true, false),
            (&[("all", "127.0.0.0/8", "password"), ("all", "127.0.0.1/32", "trust")], true, true),
            (&[("all", "127.0.0.0/8", "trust"), ("all", "127.0.0.1/32", "password")], true, false),
            (&[("all", "127.0.0.1/32", "trust"), ("bob", "127.0.0.0/8", "password")], true, true),
            (&[("all", "127.0.0.1/32", "trust"), ("bob", "127.0.0.1/32", "password")], true, false),
            (&[("all", "127.0.0.1/32", "password"), ("bob", "127.0.0.1/32", "certificate")], false, false),
            (&[("eve", "127.0.0.1/32", "trust"), ("all", "127.0.0.1/32", "no-such-method")], false, false),
            (&[("all", "10.0.0.0/8", "trust")], false, false),
            (&[("all", "::/0", "trust")], false, false),
            (&[], false, false),
        ] {
            let directory = directory(sources);
            assert_eq!(login("bob", "secret", "127.0.0.1").is_enough(&directory, ALGORITHM), right, "{sources:?}");
            assert_eq!(login("bob", "Secret", "127.0.0.1").is_enough(&directory, ALGORITHM), wrong, "{sources:?}");
        }
    }

    #[test]
    fn only_users_are_let_in_by_their_names_as_they_are_kept() {
        let directory = directory(&[("all", "::1/128", "trust")]);
        for (user, expected) in [
            ("bob", true),
            ("eve", true),
            ("BOB", false),
            ("all", false),
            ("user/bob", false),
            ("bob ", false),
            ("", false),
        ] {
            assert_eq!(login(user, "", "::1").is_enough(&directory, ALGORITHM), expected, "{user:?}");
        }
    }

    #[test]
    fn a_user_without_password_has_none_that_is_right() {
        let directory = directory(&[("all", "::1/128", "password")]);
        assert!(!login("eve", "", "::1").is_enough(&directory, ALGORITHM));
        assert!(!login("eve", "secret", "::1").is_enough(&directory, ALGORITHM));
    }

    #[test]
    fn a_certificate_is_in_the_users_name() {
        let directory = directory(&[("all", "::1/128", "certificate")]);
        for (common_name, expected) in [(Some("bob"), true), (Some("BoB"), true), (Some("eve"), false), (None, false)] {
            let common_name = common_name.map(str::to_owned);
            let login = Credentials { common_name: common_name.clone(), ..login("bob", "secret", "::1") };
            assert_eq!(login.is_enough(&directory, ALGORITHM), expected, "{common_name:?}");
        }
    }

    #[test]
    fn somebody_can_log_in_where_a_source_fits_a_user() {
        let anybody = |sources: &[_]| directory(sources).lets_anybody_in();
        assert!(!anybody(&[]) && !anybody(&[("all", "::/0", "no-such-method")]));
        assert!(!anybody(&[("eve", "::/0", "password")]));
        assert!(anybody(&[("all", "::/0", "password")]) && anybody(&[("eve", "::/0", "trust")]));
        assert!(!anybody(&[("all", "::/0", "password"), ("bob", "::/0", "pam")]));
        assert!(!Directory::default().lets_anybody_in());
    }
}
