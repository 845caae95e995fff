//! Adds to Riak's error texts what the user of a command can do.

use crate::api::pbc::client::ClientError;
use crate::domain::printable;

pub(super) const LOG_IN: &str =
    "log in with --user NAME and --password-file FILE, and pass the server's CA certificate with --tls-ca FILE";

/// Parts of error texts, each with its advice.
const ADVICE: [(&[&str], &str); 13] = [
    (&["no response within"], "if the request was a write, it may still take effect; use --timeout to wait longer"),
    (
        &["no_type", "No bucket-type named", "Error no bucket type"],
        "the bucket type is unknown or not active: see `ombak bucket-type list`. If the bucket name \
         contains a slash, write it as default/BUCKET",
    ),
    (&["{unknown_field_type,"], "an index name must end in _bin or _int, as in age_int"),
    (&["{field_parsing_failed,"], "an _int index accepts only integers; use a _bin index for text"),
    (&["Security is enabled, please"], LOG_IN),
    (&["Security not enabled"], "omit --starttls and --user"),
    (&["Authentication failed"], "check --user and --password-file, and see `ombak security print-sources`"),
    (&["Permission denied: User"], "see `ombak security grant --help`"),
    (
        &["alert unknown ca", "alert bad certificate", "alert certificate", "alert unsupported certificate"],
        "the server rejected the certificate in --tls-cert: it must be unexpired, not revoked, and signed \
         by a CA in the server's tls_ca_file",
    ),
    (
        &["wrong version number", "packet length too long"],
        "this port does not accept TLS: check the address, and the server's tls_certificate_file",
    ),
    (&["{too_large,"], "the object would be larger than object_size_bytes_max"),
    (
        &["{too_many_siblings,"],
        "the object would have too many siblings: pass --vclock to replace the existing siblings, or raise the \
         server's siblings_max setting",
    ),
    (&["match_found"], "the object exists, and --if-none-match was given"),
];

/// The error in one line. A server's text may have what other clients have stored.
pub(super) fn explained(error: &ClientError) -> String {
    let text = printable::line(error.to_string());
    if let Some(missing) = not_present(&text) {
        return format!("{missing}; without --context, only existing items can be removed ({text})");
    }
    if text == "failed" {
        return format!(
            "{text} (the bucket type is strongly consistent, so a write must include the object's current vector \
             clock: pass the vclock from `ombak get` with --vclock, or omit --vclock for a new key)"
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
