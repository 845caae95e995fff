//! The `Authorization` header, which HTTP and gRPC use for logins.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

/// Parses `Basic` or `Bearer` with the base64 of `USER:PASSWORD`. The name ends at the first colon, and both parts may
/// be empty. Returns `None` for any other form.
pub(crate) fn parse_authorization(header: &[u8]) -> Option<(String, Zeroizing<Vec<u8>>)> {
    let credentials = strip_scheme(header, "Basic").or_else(|| strip_scheme(header, "Bearer"))?;
    let decoded = Zeroizing::new(STANDARD.decode(credentials).ok()?);
    let (user, password) = decoded.split_at_checked(decoded.iter().position(|byte| *byte == b':')?)?;
    Some((std::str::from_utf8(user).ok()?.to_owned(), Zeroizing::new(password.get(1..)?.to_vec())))
}

/// What follows the scheme in the header. Its case does not matter. `None` for another scheme.
pub(crate) fn strip_scheme<'a>(header: &'a [u8], scheme: &str) -> Option<&'a [u8]> {
    let (found, rest) = header.split_at_checked(scheme.len())?;
    (found.eq_ignore_ascii_case(scheme.as_bytes()) && rest.starts_with(b" ")).then(|| rest.trim_ascii())
}

/// The value of the header for a user with a password.
pub fn basic_authorization(user: &str, password: &str) -> Zeroizing<String> {
    let credentials = Zeroizing::new(format!("{user}:{password}"));
    Zeroizing::new(format!("Basic {}", *Zeroizing::new(STANDARD.encode(credentials.as_bytes()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_holds_a_name_and_a_password() {
        let parse = |header: &str| {
            let (user, password) = parse_authorization(header.as_bytes())?;
            Some((user, String::from_utf8(password.to_vec()).unwrap()))
        };
        let said = |text: &str| format!("Basic {}", STANDARD.encode(text));
        let found = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
        assert_eq!(parse(&said("bob:secret")), found("bob", "secret"));
        assert_eq!(parse(&basic_authorization("bob", "a:b")), found("bob", "a:b"));
        assert_eq!(parse(&said("bob:a:b")), found("bob", "a:b"));
        assert_eq!(parse(&said("jörg:")), found("jörg", ""));
        assert_eq!(parse(&said(":")), found("", ""));
        assert_eq!(parse(&said("a:b").replace("Basic ", "bearer  ")), found("a", "b"));
        for header in ["", "Basic", "Basic ", "Basic ?", "Digest YTpi", &said("bob"), &STANDARD.encode("a:b")] {
            assert_eq!(parse(header), None, "{header}");
        }
        assert_eq!(parse_authorization(format!("Basic {}", STANDARD.encode(b"\xff:")).as_bytes()), None);
    }
}
