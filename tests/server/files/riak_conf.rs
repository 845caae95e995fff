//! `ombak config convert`

use super::{FORMS, Folder, expect_cause};
use crate::support::{ombak, text};

const RIAK_CONF: &str = include_str!("../../fixtures/riak.conf");

/// The printed file and the warnings, or the error. The file must be one that the server takes.
fn convert(riak_conf: impl AsRef<[u8]>) -> Result<(String, String), String> {
    let folder = Folder::new();
    folder.write("riak.conf", riak_conf);
    folder.write("ombak.toml", "this is not read");
    let output = ombak().current_dir(&folder.0).args(["config", "convert", "riak.conf"]).output().unwrap();
    let is_incomplete = text(&output.stderr).contains("not converted: ");
    if output.status.code() != Some(if is_incomplete { 3 } else { 0 }) {
        assert!(output.status.code() == Some(1) && output.stdout.is_empty(), "{output:?}");
        return Err(text(&output.stderr));
    }
    folder.write("ombak.toml", &output.stdout);
    folder.run("config show", &[]).unwrap();
    Ok((text(&output.stdout), text(&output.stderr)))
}

fn settings(toml: &str) -> Vec<&str> {
    toml.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

#[test]
fn each_setting_is_converted_or_named_in_every_form_of_the_file() {
    let clean = convert(RIAK_CONF);
    for (name, form) in FORMS {
        assert!(convert(form(RIAK_CONF)) == clean, "{name}");
    }
    let (toml, warnings) = clean.unwrap();
    let expected = r#"
        store = "embedded"
        pbc_listen = ["127.0.0.1:8087", "[::1]:8087"]
        http_listen = "127.0.0.1:8098"
        tls_ca_file = "./etc/ca.pem"
        node_name = "riak@10.0.0.7"
        map_op_layout = "released"
        ring_size = 128
        list_buckets_enabled = false
        object_size_bytes_max = "500MB"
        object_size_bytes_warn = "5MB"
        siblings_max = 20
        store_memory_bytes_max = "2GB"
        log = "warning"
        worker_threads = 2
        expire_after_ms_default = "2w8d9h"
        [bucket_defaults]
        allow_mult = true
        r = "1"
        w = "all""#;
    assert_eq!(settings(&toml), expected.trim().lines().map(str::trim).collect::<Vec<_>>());
    let named: Vec<_> =
        toml.lines().filter(|line| line.starts_with('#')).flat_map(|line| line.split([' ', ',', ':'])).collect();
    for key in settings(RIAK_CONF).iter().map(|line| line.split(' ').next().unwrap()) {
        assert!(named.contains(&key), "{key}");
    }
    assert!(!toml.contains("hush") && !warnings.contains("hush"));
    assert!(warnings.contains("11 settings have no counterpart") && warnings.contains("expire"), "{warnings}");
    assert!(!warnings.contains("not converted"), "{warnings}");
}

#[test]
fn a_server_starts_on_the_result() {
    let folder = Folder::new();
    let (toml, _) = convert(RIAK_CONF.replace("ssl.", "# ").replace("warning\n", "info\n")).unwrap();
    let server = folder.serve(&toml);
    assert!(server.printed(&["props", "get", "b"]).contains(r#""allow_mult": true"#));
}

#[test]
fn only_the_expiry_that_riak_applies_is_converted() {
    let leveldb = "storage_backend = leveldb\nleveldb.expiration.retention_time";
    for (riak_conf, age) in [
        ("bitcask.expiry = 1d".to_owned(), Some("1d")),
        ("bitcask.expiry = 1.5f30m".to_owned(), Some("3w30m")),
        ("bitcask.expiry = off".to_owned(), None),
        ("memory_backend.ttl = 10s".to_owned(), None),
        ("memory_backend.ttl = 10s\nbitcask.expiry = 1d\nstorage_backend = memory".to_owned(), Some("10s")),
        (format!("{leveldb} = 5h"), None),
        (format!("{leveldb} = 5h\nleveldb.expiration = off"), None),
        (format!("{leveldb} = 5h\nleveldb.expiration = on"), Some("5h")),
        (format!("{leveldb} = unlimited\nleveldb.expiration = on"), None),
    ] {
        let (toml, warnings) = convert(&riak_conf).unwrap();
        let found = settings(&toml).into_iter().find_map(|line| line.strip_prefix("expire_after_ms_default = "));
        assert_eq!(found.map(|age| age.trim_matches('"')), age, "{riak_conf}");
        assert_eq!(warnings.is_empty(), age.is_none(), "{riak_conf}: {warnings}");
    }
}

#[test]
fn what_cannot_be_converted_is_left_out_with_its_reason() {
    for (before, line, reason) in [
        ("", "ring_size = 2048", "not a power of two from 8 to 1024"),
        ("", "object.size.maximum = much", "is not a valid size"),
        ("object.siblings.maximum = 5", "object.siblings.warning_threshold = 6", "siblings_warn"),
        ("listener.http.a = 127.0.0.1:2", "listener.https.a = 127.0.0.1:1", "needs tls_certificate_file"),
        ("listener.http.a = 127.0.0.1:1", "listener.http.b = 127.0.0.1:2", "takes one value"),
        ("", "ssl.certfile = $(platform_etc_dir)/cert.pem", "which the file does not set"),
        ("a = $(b)\nb = $(a)$(a)", "ssl.certfile = $(a)", "circular"),
        ("", "nodename = a\u{1b}[2J\u{202e}", "the character \\u{1b}"),
        ("", "buckets.default.allow_mult = perhaps", "neither on"),
        ("", "bitcask.expiry = 86400", "lacks a unit"),
        ("storage_backend = multi", "bitcask.expiry = 1d", "set the property expire_after_ms"),
        ("storage_backend = multi", "multi_backend.cache.memory_backend.ttl = 1h", "set the property expire_after_ms"),
        ("", "secure_referer_check = off", "http_allowed_origins"),
        ("", "include conf.d/*.conf", "other files are not read"),
    ] {
        let before = format!("erlang.smp = enable\n{before}\n");
        let (toml, warnings) = convert(format!("{before}{line}")).unwrap();
        assert_eq!(settings(&toml), settings(&convert(before).unwrap().0), "{line}");
        let key = format!("{}: ", line.split(' ').next().unwrap());
        for told in [toml, warnings] {
            assert!(told.lines().any(|line| line.contains(&key) && line.contains(reason)), "{line}: {told}");
        }
    }
}

#[test]
fn no_meaning_changes_without_a_warning() {
    let https =
        "listener.https.a = 127.0.0.1:1\nssl.certfile = c.pem\nssl.keyfile = k.pem\nlistener.protobuf.a = 127.0.0.1:2";
    for (riak_conf, setting, warning) in [
        (
            "buckets.default.precommit = checks:json",
            r#"precommit = "checks:json""#,
            "writes to the default bucket type fail",
        ),
        ("buckets.default.postcommit = feed:send", r#"postcommit = "feed:send""#, "are skipped"),
        (https, r#"http_listen = "off""#, ""),
        ("listener.http.a = 127.0.0.1:1", r#"http_listen = "127.0.0.1:1""#, "no listener.protobuf"),
        ("object.size.maximum = 1GB", "object_size_bytes_max = 1073741821", "lowered to 1073741821 bytes"),
        ("listener.https.a = 127.0.0.1:1", r#"http_listen = "off""#, "not converted: listener.https.a"),
        ("platform_data_dir = /var/lib/riak", r#"data_dir = "/var/lib/ombak/data""#, ""),
        ("platform_data_dir = /mnt/riak", r#"data_dir = "/var/lib/ombak/data""#, "ReadWritePaths"),
        ("javascript.map_pool_size = 8", "mapreduce_javascript = true", "JavaScript jobs"),
        ("javascript.maximum_heap_size = 8MB\njavascript.hook_pool_size = 0", "mapreduce_javascript = true", "jobs"),
        ("javascript.map_pool_size = 0\njavascript.reduce_pool_size = 0", "mapreduce_javascript = false", ""),
        (
            "javascript.map_pool_size = 8\ncluster.job.riak_kv.map_reduce_js = disabled",
            "mapreduce_javascript = false",
            "",
        ),
        ("tictacaae_active = active", r#"map_op_layout = "released""#, "501"),
        ("ring_size = 8\nbitcask.expiry = 0s", "ring_size = 8", ""),
        ("delete_mode = keep", r#"delete_mode = "keep""#, ""),
        ("delete_mode = 500", "delete_mode = 500", ""),
        ("ring_size = 8\nsearch = off", "search = false", ""),
        ("secondary_index_timeout = 20000", "index_timeout_ms = 20000", ""),
        ("cluster.job.riak_kv.list_keys = disabled", "list_keys_enabled = false", ""),
        ("ring_size = 8\nstrong_consistency = on\nconditional_put_mode = prefer_token", "ring_size = 8", ""),
    ] {
        let (toml, warnings) = convert(riak_conf).unwrap();
        assert!(settings(&toml).contains(&setting), "{toml}");
        assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{riak_conf}: {warnings}");
    }
}

#[test]
fn another_kind_of_file_is_refused() {
    for (file, reason) in [
        ("## nothing\n", "riak.conf: the file has no settings"),
        ("%% advanced.config\n[{riak_kv, []}].", "riak.conf: this is a file of Erlang terms"),
        ("[ {riak_kv, [{delete_mode, hush}]}].", "delete_mode as delete_mode"),
        ("ring_size = 8\ndistributed_cookie: hush", "line 2 is neither"),
        ("\nring_size = # 8", "line 2: `ring_size` has no value"),
    ] {
        let error = convert(file).unwrap_err();
        assert!(error.contains(reason) && !error.contains("hush"), "{error}");
    }
    assert!(Folder::new().run("config convert none", &[]).unwrap_err().contains("cannot read none"));
}

#[test]
fn files_that_override_riak_conf_are_not_passed_over() {
    let allow_mult = "[{riak_core, [{default_bucket_props, [{allow_mult, true}]}]}].";
    let beside = |name: &str, content: &str| {
        let folder = Folder::new();
        folder.write("riak/riak.conf", "ring_size = 8");
        folder.write(&format!("riak/{name}"), content);
        folder.run("config convert riak/riak.conf", &[])
    };
    for (name, content, cause) in [
        ("advanced.config", allow_mult, "default_bucket_props as buckets.default.NAME"),
        (
            "advanced.config",
            "[{bitcask, [{data_root, \"100%\"}, { 'expiry_secs'\n, 9}]}].",
            "expiry_secs as bitcask.expiry",
        ),
        ("app.config", "[].", "Riak ignores it, because riak/app.config exists"),
        ("app.config", allow_mult, "default_bucket_props as buckets.default.NAME"),
        ("user.conf", "buckets.default.allow_mult = true", "cat riak/riak.conf riak/user.conf"),
    ] {
        expect_cause(beside(name, content), cause);
    }
    let harmless = "% {delete_mode, keep}\n[{riak_repl, [{data_root, \"/var/lib/riak/riak_repl/\"}]}].";
    assert!(beside("advanced.config", harmless).unwrap().contains("ring_size = 8"));
}
