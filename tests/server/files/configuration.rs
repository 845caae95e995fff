//! The configuration in its file, the environment and flags.

use super::{FORMS, Folder, expect_cause};
use crate::support::{Env, Server};

fn show(file: impl AsRef<[u8]>, env: Env) -> Result<String, String> {
    let folder = Folder::new();
    folder.write("a.toml", file);
    folder.run("--config a.toml config show", &[&[("HOME", "/home/a")], env].concat())
}

#[track_caller]
fn expect_line(shown: Result<String, String>, line: &str) {
    let (shown, key) = (shown.unwrap(), &line[..=line.find('=').unwrap()]);
    assert_eq!(shown.lines().find(|line| line.starts_with(key)), Some(line));
}

#[test]
fn every_form_of_the_file_gives_the_same_values() {
    let file = "node_name = 'é@h' # café\npbc_listen = [\n'a:1',\n]\n[bucket_defaults]\nr = 1\n";
    let clean = show(file, &[]);
    for (name, form) in FORMS {
        assert!(show(form(file), &[]) == clean, "{name}");
    }
    expect_line(clean, "node_name = \"é@h\"");
}

#[test]
fn values_have_units_and_words_in_the_file_and_the_environment() {
    for (key, written, meant) in [
        ("store_memory_bytes_max", "512MB", "536870912"),
        ("store_memory_bytes_max", "512Mi", "536870912"),
        ("cache_size_bytes", "1.5 gib", "1610612736"),
        ("object_size_bytes_warn", "64k", "65536"),
        ("key_size_bytes_max", "1_000", "1000"),
        ("idle_timeout_ms", "30s", "30000"),
        ("idle_timeout_ms", "5M", "300000"),
        ("idle_timeout_ms", "0", "0"),
        ("mapreduce_timeout_ms_max", "1h 30m", "5400000"),
        ("request_timeout_ms_default", "1.5 seconds", "1500"),
        ("drain_timeout_ms", "250\r", "250"),
        ("delete_mode", "5s", "5000"),
        ("delete_mode", "Keep", "\"keep\""),
        ("durability", "relaxed:2s", "\"relaxed:2000\""),
        ("connections_max", " 20_000", "20000"),
        ("access_log", "on", "true"),
        ("access_log", "True", "true"),
        ("access_log", "1", "true"),
        ("mapreduce_enabled", "OFF", "false"),
        ("mapreduce_enabled", "no", "false"),
        ("http_listen", "False", "\"off\""),
        ("log_format", "JSON", "\"json\""),
        ("log", "warning", "\"warn\""),
        ("log", "Notice, ombak::http=critical", "\"info,ombak::http=error\""),
        (
            "log",
            "ombak::session",
            concat!(
                "\"info,fjall=warn,lsm_tree=warn,lsm_tree::compaction=off,lsm_tree::tree=error,scylla=warn,",
                "scylla::client::session_builder=error,scylla::cluster::metadata=off,ombak::session\""
            ),
        ),
        ("log", "info,hyper", "\"info,hyper\""),
        ("grpc_protocols", "", "[]"),
        ("tls_crl_files", " ", "[]"),
        ("data_dir", "~/d", "\"/home/a/d\""),
        ("security_file", "/s\r", "\"/s\""),
    ] {
        let line = format!("{key} = {meant}");
        expect_line(show(format!("{key} = {written:?}"), &[]), &line);
        expect_line(show("", &[(&format!("OMBAK_{}", key.to_uppercase()), written)]), &line);
    }
    expect_line(show("access_log = 1", &[]), "access_log = true");
    expect_line(show("grpc_listen = false", &[]), "grpc_listen = \"off\"");
    expect_line(show("tls_ca_file = 'c'\ntls_crl_files = ['a, ~/b']", &[]), r#"tls_crl_files = ["a", "/home/a/b"]"#);
    expect_line(show("access_log = 'overridden'", &[("OMBAK_ACCESS_LOG", "on")]), "access_log = true");
}

#[test]
fn flags_have_units() {
    let server = Server::start();
    server.printed(&["bench", "put", "--keys", "1", "--connections", "1", "--each-once", "--value-bytes", "2KB"]);
    for (flag, cause) in
        [("--value-bytes 17MB", "17825792"), ("--seconds 2d", "172800"), ("--warm-up-ms 2h", "7200000")]
    {
        let error = Folder::new().run(&format!("bench ping --host {} {flag}", server.address), &[]).unwrap_err();
        assert!(error.contains(&format!("{cause} is not between")), "{error}");
    }
}

#[test]
fn a_directory_that_is_named_tilde_stays_in_use() {
    let folder = Folder::new();
    let shown = || folder.run("--data-dir=~/d config show", &[("HOME", "/home/a")]);
    expect_line(shown(), "data_dir = \"/home/a/d\"");
    folder.write("~/d/FORMAT", "");
    expect_line(shown(), "data_dir = \"~/d\"");
}

#[test]
fn defaults_follow_the_keys_that_are_set() {
    for (set, follows) in [
        ("siblings_max = 10", "siblings_warn = 10"),
        ("siblings_max = 1000", "siblings_warn = 25"),
        ("object_size_bytes_max = 1000000", "object_size_bytes_warn = 1000000"),
        ("object_size_bytes_max = 100000000", "frame_size_bytes_max = 200000000"),
        ("frame_size_bytes_max = 10000", "object_size_bytes_max = 5000"),
        ("frame_size_bytes_max = 10000", "key_size_bytes_max = 5000"),
        ("map_value_size_bytes_max = 10000000", "grpc_message_size_bytes_max = 10082176"),
        ("grpc_message_size_bytes_max = 1082176", "map_value_size_bytes_max = 1000000"),
    ] {
        expect_line(show(set, &[]), follows);
    }
    expect_cause(show("siblings_max = 10\nsiblings_warn = 25", &[]), "`siblings_warn` (file a.toml)");
    expect_cause(show("object_size_bytes_max = '2GB'", &[]), "`object_size_bytes_max` (file a.toml)");
}

#[test]
fn mistakes_are_named() {
    for (file, cause) in [
        ("log = 'verbose'", "\"verbose\" is not a log level"),
        ("cache_size_bytes = '30s'", "is not a valid size"),
        ("cache_size_bytes = '1,5GB'", "is not a valid size"),
        ("cache_size_bytes = '-1GB'", "is not a valid size"),
        ("cache_size_bytes = '99999999999TB'", "is not a valid size"),
        ("idle_timeout_ms = '1MB'", "is not a valid duration"),
        ("idle_timeout_ms = '30.000'", "a fraction but no unit"),
        ("idle_timeout_ms = '500us'", "not a multiple of 1ms"),
        ("idle_timeout_ms = '50d'", "4320000000 ms is more than"),
        ("metrics_listen = 9180", "HOST:PORT"),
        ("access_log = 2", "neither on"),
        ("data_dir = '~bob/d'", "use the full path"),
        ("data_dir = '$HOME/d'", "use the full path"),
        ("datadir = 'x'", "nearest known key is `data_dir`"),
        ("DATA-DIR = 'x'", "`data_dir`"),
        ("max_connections = 1", "`connections_max`"),
        ("idle_timeout = 1", "`idle_timeout_ms`"),
        ("log_level = 'info'", "is `log`"),
        ("[tls]\nkey_file = 'x'", "`tls_key_file`"),
        ("[bucket_defaults]\nlog = 'info'", "`log` belongs above the line [bucket_defaults]"),
        ("\"a\\nb\" = 1", "unknown key `a\\nb`"),
        ("object.siblings.maximum = 5", "a riak.conf key; the Ombak equivalent is `siblings_max`"),
        ("## Riak\nlog.console = file\nnodename = riak@h", "looks like a riak.conf"),
        (
            "listener.http.internal = 127.0.0.1:1\nbuckets.default.r = one",
            "`http_listen` for `listener.http.internal`, `bucket_defaults_r` for",
        ),
        ("ring_size = 8\ncache_size_bytes = 512MB", "line 2: the value needs quotes: cache_size_bytes = \"512MB\""),
        ("log = “info”", "ASCII quotes"),
        ("log\u{a0}= 'info'", "\\u{a0}"),
        ("log: info", "must be TOML"),
    ] {
        expect_cause(show(file, &[]), cause);
    }
    expect_cause(show(b"\n# caf\xe9", &[]), "line 2 is not UTF-8");
}

#[test]
fn the_environment_names_the_file_unless_a_flag_does() {
    let folder = Folder::new();
    for (name, size) in [("ombak.toml", 8), ("env.toml", 16), ("flag.toml", 32)] {
        folder.write(name, format!("ring_size = {size}"));
    }
    let shown = |flag, file| folder.run(&format!("{flag} config show"), &[("OMBAK_CONFIG", file)]);
    expect_line(shown("", ""), "ring_size = 8");
    expect_line(shown("", "env.toml"), "ring_size = 16");
    expect_line(shown("--config flag.toml", "env.toml"), "ring_size = 32");
    expect_cause(shown("", "missing.toml"), "cannot read config file missing.toml");
}

#[test]
fn config_check_reads_the_files_and_disturbs_no_server() {
    let folder = Folder::new();
    let server = folder.serve("");
    let running = format!("data_dir = {:?}\npbc_listen = '{}'", server.data_dir, server.address);
    for config in ["", &running] {
        assert_eq!(folder.check(config).unwrap(), "The configuration is valid\n");
    }
    assert!(!folder.0.path().join("ombak-data").exists());
    let cluster =
        format!("store = 'cassandra'\ncassandra_contact_points = '{}'\ncassandra_datacenter = 'd'", server.address);
    for config in [
        "tls_certificate_file = 'missing'\ntls_key_file = 'missing'",
        "tls_ca_file = 'missing'",
        "metrics_token_file = 'missing'",
        "security_file = 'missing'",
        &format!("{cluster}\ncassandra_username = 'u'\ncassandra_password_file = 'missing'"),
        &format!("{cluster}\ncassandra_tls_ca_file = 'missing'"),
    ] {
        expect_cause(folder.check(config), "missing");
    }
    folder.write("commands", "grant");
    expect_cause(folder.check(&format!("{cluster}\nsecurity_file = 'commands'")), "line 1");
    expect_cause(folder.check("data_dir = 'commands'"), "Not a directory");
    expect_cause(folder.check("ring_size = 7"), "ring_size");
}

#[test]
fn every_form_of_bucket_types_gives_the_same_table() {
    let clean = show("bucket_types = { a = 'set', b = {} }", &[]).unwrap();
    for form in ["'a = set, b,'", "['a=set', 'b']", r#"'["a=set", "b"]'"#, r#"'{"a": "set", "b": {}}'"#] {
        assert!(show(format!("bucket_types = {form}"), &[]).unwrap() == clean, "{form}");
    }
    expect_line(show("bucket_types.a.allow_mult = 'off'", &[]), "bucket_types = { a = { allow_mult = false } }");
}

#[test]
fn the_check_refuses_mistaken_types_and_shared_addresses() {
    let check = |file: &str| {
        let folder = Folder::new();
        folder.write("a.toml", file);
        folder.run("--config a.toml config check", &[])
    };
    for (file, cause) in [
        ("bucket_types = 'a=set,a=map'", "declared twice"),
        (r#"bucket_types = '{"a": "set", "a": "map"}'"#, "duplicate key"),
        ("bucket_types = 'a:set'", "neither NAME nor"),
        ("bucket_types = 'a b'", "neither NAME nor"),
        ("bucket_types = '[a, b]'", "invalid JSON"),
        ("bucket_types = [1]", "a list of strings"),
        ("[bucket_types]\na = { data_type = 'set' }", "unknown properties: \"data_type\""),
        ("[bucket_types]\nmy.type = 'set'", "unknown properties: \"type\""),
        ("[bucket_types.a]\ntls_required = true", "unknown properties: \"tls_required\""),
        ("pbc_listen = '127.0.0.1:1'\nhttp_listen = '127.0.0.1:1'", "both `pbc_listen` and `http_listen`"),
    ] {
        expect_cause(check(file), cause);
    }
    check("pbc_listen = '127.0.0.1:0, 127.0.0.1:0, 127.0.0.1:8098'").unwrap();
}

#[test]
fn mistakes_in_the_keys_of_a_group_are_named() {
    let folder = Folder::new();
    let names = "group_name = 'g'\ngroup_member = 'a'";
    let member = format!("group_etcd_endpoints = 'http://a:2379, https://b:2379/'\n{names}");
    folder.check(&format!("{member}\ngroup_lease_ms = '5s'\ngroup_local_objects = 'on'")).unwrap();
    for partitions in ["3", "'1-4'", "' 1, 3 - 5,8'"] {
        folder.check(&format!("{member}\ngroup_cluster = 'c'\ngroup_partitions = {partitions}")).unwrap();
    }
    for lone in [names, "group_cluster = 'c'", "group_partitions = '1'"] {
        expect_cause(folder.check(lone), "needs group_etcd_endpoints");
    }
    expect_cause(folder.check("group_etcd_endpoints = ['http://a:2379']"), "key `group_name`");
    expect_cause(folder.check(&format!("group_etcd_endpoints = ['a:2379']\n{names}")), "`a:2379` is not a URL");
    expect_cause(folder.check(&member.replace("'a'", "'a/b'")), "key `group_member`");
    for (line, cause) in [
        ("grpc_listen = 'off'", "needs an address for gRPC"),
        ("grpc_listen = '0.0.0.0:5678'", "needs grpc_advertised"),
        ("durability = 'relaxed:10'", "relies on durable writes"),
        ("group_lease_ms = 2500", "whole number of seconds"),
        ("group_lease_ms = 1000", "not between 2000"),
        ("group_partitions = '1-4'", "needs group_cluster"),
        ("group_partitions = '0-4'", "there is no partition 0"),
        ("group_partitions = '5-9'", "from 1 to 8 (map_partitions)"),
        ("group_partitions = '4-1'", "runs backwards"),
        ("group_partitions = '1,,2'", "such as 1-4,7"),
        ("group_cluster = 'a/b'", "key `group_cluster`"),
        ("group_in_sync_min = 6", "not between 0 and 5"),
        ("group_etcd_username = 'u'", "set together"),
        ("group_etcd_username = 'u'\ngroup_etcd_password_file = 'none'", "cannot read group_etcd_password_file"),
        ("group_etcd_tls_ca_file = 'ca.pem'", "require https URLs"),
    ] {
        expect_cause(folder.check(&format!("{member}\n{line}")), cause);
    }
}
