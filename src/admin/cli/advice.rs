//! Adds to Riak's error texts what the user of a command can do.

use crate::api::pbc::client::ClientError;
use crate::domain::printable;

/// Parts of error texts, each with its advice.
const ADVICE: [(&[&str], &str); 12] = [
    (
        &["no_type", "No bucket-type named", "Error no bucket type"],
        "the bucket type is unknown or not active: see `ombak bucket-type list`. Write a bucket with a slash in its name as default/BUCKET",
    ),
    (&["{unknown_field_type,"], "the name of an index ends in _bin or _int, as in age_int"),
    (&["{field_parsing_failed,"], "an index whose name ends in _int takes integers; _bin takes any text"),
    (
        &["Security is enabled, please"],
        "log in with --user NAME and --password-file FILE; --tls-ca FILE names the authority of the server's certificate",
    ),
    (&["Security not enabled"], "leave out --starttls and --user"),
    (&["Authentication failed"], "check --user and --password-file, and see `ombak security print-sources`"),
    (&["Permission denied: User"], "see `ombak security grant --help`"),
    (
        &["alert unknown ca", "alert bad certificate", "alert certificate", "alert unsupported certificate"],
        "the server refuses the certificate in --tls-cert: it must be current, not revoked, and from an authority in the server's tls_ca_file",
    ),
    (
        &["wrong version number", "packet length too long"],
        "this port does not speak TLS: check the address, and the server's tls_certificate_file",
    ),
    (&["{too_large,"], "the object would have so many bytes: see object_size_bytes_max"),
    (&["{too_many_siblings,"], "the object would have so many siblings: put it with its vclock, or see siblings_max"),
    (&["match_found"], "the object exists, and --if-none-match was given"),
];

/// The error in one line. A server's text may have what other clients have stored.
pub(super) fn explained(error: &ClientError) -> String {
    let text = printable::line(error.to_string());
    if let Some(missing) = not_present(&text) {
        return format!("{missing}, and a remove without --context needs it ({text})");
    }
    if text == "failed" {
        return format!(
            "{text} (the type is strongly consistent: give the --vclock that `ombak get` prints now, or none for a new key)"
        );
    }
    match ADVICE.iter().find(|(parts, _)| parts.iter().any(|part| text.contains(part))) {
        Some((_, advice)) => format!("{text} ({advice})"),
        None => text,
    }
}

/// The words of `/v1` for the remove of what does not exist.
fn not_present(text: &str) -> Option<String> {
    let term = text.strip_prefix("{precondition,{not_present,")?.strip_suffix("}}")?;
    let (words, binary) = match term.strip_prefix('{') {
        Some(field) => ("the map has no such field", field.rsplit_once(',')?.0),
        None => ("the set has no member", term),
    };
    let name = binary.strip_prefix("<<\"").and_then(|rest| rest.strip_suffix("\">>"));
    Some(format!("{words} `{}`", name.unwrap_or(binary)))
}
