//! The other files from which Riak takes settings. They are not converted, so a conversion must not pass over them.

use std::io::ErrorKind;
use std::path::Path;

use super::file::RiakConf;
use crate::support::text_file;

/// The settings in Riak's files of Erlang terms that affect clients, each with its key in riak.conf.
const ERLANG_KEYS: [(&str, &str); 24] = [
    ("default_bucket_props", "buckets.default.NAME"),
    ("delete_mode", "delete_mode"),
    ("storage_backend", "storage_backend"),
    ("multi_backend", "multi_backend.NAME.*"),
    ("expiry_secs", "bitcask.expiry"),
    ("expiry_enabled", "leveldb.expiration"),
    ("expiry_minutes", "leveldb.expiration.retention_time"),
    ("ttl", "memory_backend.ttl"),
    ("max_object_size", "object.size.maximum"),
    ("max_siblings", "object.siblings.maximum"),
    ("ring_creation_size", "ring_size"),
    ("pb", "listener.protobuf.NAME"),
    ("pb_ip", "listener.protobuf.NAME"),
    ("pb_port", "listener.protobuf.NAME"),
    ("http", "listener.http.NAME"),
    ("https", "listener.https.NAME"),
    ("certfile", "ssl.certfile"),
    ("keyfile", "ssl.keyfile"),
    ("cacertfile", "ssl.cacertfile"),
    ("secondary_index_timeout", "secondary_index_timeout"),
    ("job_accept_class", "cluster.job.riak_kv.NAME"),
    ("map_js_vm_count", "javascript.map_pool_size"),
    ("reduce_js_vm_count", "javascript.reduce_pool_size"),
    ("tictacaae_active", "tictacaae_active"),
];

const AS_RIAK_CONF: &str = "in the format of riak.conf, and pass them to `ombak config convert -`";

/// The text without its comments.
fn terms(text: &str) -> String {
    let code = |line: &str| {
        let mut is_quoted = false;
        let is_code = |c: &char| {
            is_quoted ^= *c == '"';
            is_quoted || *c != '%'
        };
        line.chars().take_while(is_code).collect::<String>()
    };
    text.lines().map(code).collect::<Vec<_>>().join("\n")
}

/// Lists the settings of a file of Erlang terms that need copying, without their values. `None` if there are none.
fn erlang_settings(text: &str) -> Option<String> {
    let terms = terms(text);
    let names =
        || terms.split('{').skip(1).filter_map(|tuple| Some(tuple.split_once(',')?.0.trim().trim_matches('\'')));
    let found = ERLANG_KEYS.iter().filter(|(key, _)| names().any(|name| name == *key));
    found.map(|(key, in_riak_conf)| format!("{key} as {in_riak_conf}")).reduce(|all, next| format!("{all}, {next}"))
}

/// Says what to do if a text consists of Erlang terms.
pub(super) fn refuse_erlang_terms(text: &str) -> Result<(), String> {
    if !terms(text).trim_start().strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with(['{', ']'])) {
        return Ok(());
    }
    let advice = match erlang_settings(text) {
        Some(settings) => format!("Write its settings {AS_RIAK_CONF}: {settings}"),
        None => "None of its settings needs to be copied".to_owned(),
    };
    Err(format!("this is a file of Erlang terms, like advanced.config or app.config, and not a riak.conf. {advice}"))
}

/// Checks the files beside a riak.conf, and returns notes about those that are harmless.
///
/// # Errors
/// When Riak takes settings from them that the conversion would lack. The reason is one line.
pub(crate) fn check_companions(riak_conf: &Path) -> Result<Vec<String>, String> {
    let read = |name| {
        let path = riak_conf.with_file_name(name);
        match text_file::read(&path) {
            Ok(text) => Ok((path != riak_conf).then(|| (path.display().to_string(), text))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("cannot read {}, which may override it: {error}", path.display())),
        }
    };
    let (mut faults, mut notes) = (Vec::new(), Vec::new());
    if let Some((path, text)) = read("app.config")? {
        let settings = erlang_settings(&text).map(|settings| format!(": {settings}")).unwrap_or_default();
        faults.push(format!(
            "Riak ignores it, because {path} exists. Write that file's settings {AS_RIAK_CONF}{settings}"
        ));
    }
    if let Some((path, text)) = read("advanced.config")? {
        match erlang_settings(&text) {
            Some(settings) => faults.push(format!(
                "{path} overrides it. Append that file's settings to a copy of this file, {AS_RIAK_CONF}: {settings}"
            )),
            None => notes.push(format!("{path} is not converted: none of its settings needs to be copied")),
        }
    }
    if let Some((path, _)) = read("user.conf")?.filter(|(_, text)| RiakConf::parse(text).is_ok()) {
        let riak_conf = riak_conf.display();
        faults.push(format!(
            "{path} overrides it in Basho's image. Run `cat {riak_conf} {path} | ombak config convert -`"
        ));
    }
    if faults.is_empty() { Ok(notes) } else { Err(faults.join(". Also, ")) }
}
