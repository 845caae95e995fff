use std::ffi::OsStr;
use std::path::PathBuf;

use super::layers::is_injected;
use super::*;

fn sources(file: Option<&str>, env: &[(&str, &str)]) -> (tempfile::TempDir, Sources) {
    let dir = tempfile::tempdir().unwrap();
    if let Some(text) = file {
        std::fs::write(dir.path().join(FILE_NAME_DEFAULT), text).unwrap();
    }
    let sources = Sources {
        current_dir: dir.path().to_owned(),
        env: env.iter().map(|(name, value)| (name.into(), value.into())).collect(),
        ..Sources::default()
    };
    (dir, sources)
}

fn loaded(file: Option<&str>, env: &[(&str, &str)]) -> Config {
    let (_dir, sources) = sources(file, env);
    Settings::load(&sources).unwrap().config
}

/// The error line, with the directory of the test taken out.
fn refused(file: Option<&str>, env: &[(&str, &str)]) -> String {
    let (dir, sources) = sources(file, env);
    let line = Settings::load(&sources).unwrap_err().to_string();
    assert!(!line.contains('\n'), "more than one line: {line}");
    line.replace(&format!("{}/", dir.path().display()), "")
}

#[test]
fn defaults_stand_alone() {
    assert_eq!(loaded(None, &[]), Config::default());
}

#[test]
fn every_key_is_documented_and_nothing_else_is() {
    let serialized = toml::Table::try_from(Config::default()).unwrap();
    let mut documented: Vec<_> = key_docs().map(|(key, _)| key).collect();
    documented.sort_unstable();
    assert_eq!(documented, serialized.keys().collect::<Vec<_>>());
    for (key, doc) in key_docs() {
        assert!(doc.ends_with('.') && !doc.contains('\n'), "{key}: {doc}");
    }
}

#[test]
fn later_layers_win_and_the_layer_is_remembered() {
    let file = "ring_size = 128\nn_val_default = 2\nnode_name = 'a@file'\nlog = 'warn'";
    let (dir, mut sources) =
        sources(Some(file), &[("OMBAK_N_VAL_DEFAULT", "1"), ("OMBAK_NODE_NAME", "a@env"), ("OMBAK_LOG", "error")]);
    sources.flags.node_name = Some("a@flag".to_owned());
    let settings = Settings::load(&sources).unwrap();
    assert_eq!(settings.config.ring_size, 128);
    assert_eq!(settings.config.n_val_default, 1);
    assert_eq!(settings.config.node_name, "a@flag");
    assert_eq!(settings.config.log, "error");
    let origin = |key| origin_of(&settings.origins, key);
    assert_eq!(origin("ring_size"), Origin::File(dir.path().join(FILE_NAME_DEFAULT)));
    assert_eq!(origin("n_val_default"), Origin::Env("OMBAK_N_VAL_DEFAULT".to_owned()));
    assert_eq!(origin("node_name"), Origin::Flag);
    assert_eq!(origin("siblings_max"), Origin::Default);
}

#[test]
fn environment_texts_take_the_type_of_their_key() {
    let config = loaded(
        None,
        &[
            ("OMBAK_NODE_NAME", "12"),
            ("OMBAK_DATA_DIR", "7"),
            ("OMBAK_CREATE_DEFAULT_TYPES", "false"),
            ("OMBAK_PBC_LISTEN", "[::1]:0, localhost:8087"),
            ("OMBAK_DELETE_MODE", "keep"),
            ("OMBAK_LOG_FORMAT", "json"),
            ("OMBAK_MAP_OP_LAYOUT", "preview"),
            ("OMBAK_VECTORS", "/elsewhere"),
            ("OMBAK_TEST_SEED", "1"),
            ("HOME", "/root"),
        ],
    );
    assert_eq!(config.node_name, "12");
    assert_eq!(config.data_dir, PathBuf::from("7"));
    assert!(!config.create_default_types);
    assert_eq!(config.pbc_listen, ["[::1]:0", "localhost:8087"]);
    assert_eq!(config.delete_mode, DeleteMode::Keep);
    assert_eq!(config.log_format, LogFormat::Json);
    assert_eq!(config.map_op_layout, MapOpLayout::Preview);
}

#[test]
fn what_kubernetes_sets_for_its_services_is_ignored() {
    for (name, value) in [
        ("OMBAK_SERVICE_HOST", "10.0.0.1"),
        ("OMBAK_SERVICE_PORT", "8087"),
        ("OMBAK_SERVICE_PORT_PBC", "8087"),
        ("OMBAK_PORT", "tcp://10.0.0.1:8087"),
        ("OMBAK_PORT", "udp://10.0.0.1:8087"),
        ("OMBAK_PORT", "sctp://10.0.0.1:8087"),
        ("OMBAK_PORT_8087_TCP", "tcp://10.0.0.1:8087"),
        ("OMBAK_PORT_8087_TCP_PROTO", "tcp"),
        ("OMBAK_PORT_8087_TCP_PORT", "8087"),
        ("OMBAK_PORT_8087_UDP_ADDR", "10.0.0.1"),
        ("OMBAK_PORT_1_SCTP", "sctp://10.0.0.1:1"),
        ("OMBAK_STANDBY_2_SERVICE_HOST", "10.0.0.1"),
        ("OMBAK_STANDBY_SERVICE_PORT_GRPC_TLS", "5678"),
        ("OMBAK_STANDBY_PORT", "tcp://10.0.0.1:8087"),
        ("OMBAK_STANDBY_PORT_8087_TCP_ADDR", "10.0.0.1"),
    ] {
        assert_eq!(loaded(None, &[(name, value)]), Config::default(), "{name}={value}");
    }
    for (name, value) in [
        ("OMBAK_PORT", "8087"),
        ("OMBAK_PORT", ""),
        ("OMBAK_STANDBY_PORT", "8087"),
        ("OMBAK_PBC_LISTN", "127.0.0.1:8087"),
        ("OMBAK_SERVICE", "10.0.0.1"),
        ("OMBAK_SERVICE_HOSTS", "10.0.0.1"),
        ("OMBAK_MICROSERVICE_HOST", "10.0.0.1"),
        ("OMBAK_PORT_TCP", "8087"),
        ("OMBAK_PORT_8087_HTTP", "8087"),
        ("OMBAK_PORT_8087_TCP_NAME", "pbc"),
    ] {
        assert!(refused(None, &[(name, value)]).starts_with("unknown key `"), "{name}={value}");
    }
}

#[test]
fn no_key_is_called_as_kubernetes_calls_its_services() {
    for (key, _) in key_docs() {
        assert!(!is_injected(&key.to_uppercase(), OsStr::new("tcp://10.0.0.1:8087")), "{key}");
    }
}

#[test]
fn bucket_defaults_are_a_section_with_riaks_names() {
    let file = "[bucket_defaults]\nallow_mult = true\nr = 'one'\nw = 2\nprecommit = 'm:f  g'";
    let config = loaded(Some(file), &[("OMBAK_BUCKET_DEFAULTS_W", "all"), ("OMBAK_BUCKET_DEFAULTS_PR", "1")]);
    assert!(config.bucket_defaults_allow_mult);
    assert_eq!((config.bucket_defaults_r, config.bucket_defaults_w), (Replicas::One, Replicas::All));
    assert_eq!(config.bucket_defaults_pr, Replicas::Number(1));
    let refused = |line: &str| refused(Some(&format!("[bucket_defaults]\n{line}")), &[]);
    assert!(refused("merge = 1").starts_with("unknown key `bucket_defaults_merge` in file ombak.toml"));
    for line in ["n_val = 65", "r = 0", "w = 'some'", "pw = -1", "allow_mult = 2", "precommit = 'a:b:c'"] {
        let key = line.split(' ').next().unwrap();
        let reason = refused(line);
        assert!(reason.starts_with(&format!("key `bucket_defaults_{key}` (file ombak.toml): ")), "{reason}");
    }
}

#[test]
fn delete_mode_is_a_number_or_a_word() {
    let mode = |text: &str| loaded(Some(&format!("delete_mode = {text}")), &[]).delete_mode;
    assert_eq!(mode("0"), DeleteMode::After { delay_ms: 0 });
    assert_eq!(mode("'250'"), DeleteMode::After { delay_ms: 250 });
    assert_eq!(mode("'immediate'"), DeleteMode::Immediate);
    let line = refused(Some("delete_mode = -1"), &[]);
    assert!(line.starts_with("key `delete_mode` (file ombak.toml): "), "{line}");
    let line = refused(None, &[("OMBAK_DELETE_MODE", "never")]);
    assert!(line.contains("OMBAK_DELETE_MODE") && line.contains("\"immediate\""), "{line}");
}

#[test]
fn what_is_shown_can_be_loaded_again() {
    let (_dir, sources) =
        sources(Some("delete_mode = 'keep'\npbc_listen = ['a:1', 'b:2']\nbucket_defaults.r = 'all'"), &[]);
    let shown = Settings::load(&sources).unwrap();
    let text = shown.to_toml(false);
    assert!(text.contains("# Set by: default\nring_size = 64\n"), "{text}");
    assert_eq!(loaded(Some(&text), &[]), shown.config);
}

#[test]
fn plain_http_is_refused_beside_what_takes_tls_alone() {
    let file = "tls_required = true\ntls_certificate_file = 'a'\ntls_key_file = 'b'\n";
    for listen in ["", "http_listen = 'off'", "https_listen = '0.0.0.0:8098'"] {
        loaded(Some(&format!("{file}{listen}")), &[]);
    }
    let line = refused(Some(file), &[("OMBAK_HTTP_LISTEN", "0.0.0.0:8098")]);
    assert!(line.contains("OMBAK_HTTP_LISTEN") && line.contains("tls_required"), "{line}");
}

#[test]
fn a_certificate_does_not_limit_frames() {
    let file = "frame_size_bytes_max = 0x16000000\n";
    loaded(Some(file), &[]);
    let file = format!("{file}tls_certificate_file = 'a'\ntls_key_file = 'b'\n");
    loaded(Some(&file), &[]);
    loaded(Some(&file.replace("0x16000000", "0x15ffffff")), &[]);
}

#[test]
fn unknown_keys_name_their_layer() {
    assert_eq!(
        refused(Some("ring_sise = 8"), &[]),
        "unknown key `ring_sise` in file ombak.toml: the nearest known key is `ring_size`"
    );
    assert_eq!(
        refused(Some("[limits]\nsiblings_max = 8"), &[]),
        "unknown key `limits.siblings_max` in file ombak.toml: `siblings_max` belongs above the line [limits]"
    );
    assert_eq!(
        refused(None, &[("OMBAK_RING", "8")]),
        "unknown key `ring` in environment variable OMBAK_RING: the nearest known key is `ring_size`"
    );
}

#[test]
fn the_keys_of_riak_conf_are_documented_and_lead_to_known_keys() {
    let page = include_str!("../../../docs/reference/riak-admin.md");
    let (_, table) = page.split_once("## Setting equivalents").unwrap();
    let rows = table.lines().filter(|line| line.starts_with("| `"));
    let documented: Vec<_> = rows.filter_map(|row| row.split('`').nth(1).zip(row.split('`').nth(3))).collect();
    assert_eq!(documented, riak::keys::RIAK_KEYS.iter().map(|(riak, ours, _)| (*riak, *ours)).collect::<Vec<_>>());
    for (riak, ours) in documented {
        assert_eq!(riak::keys::counterpart(&riak.replace("NAME", "r")).unwrap().0, ours.replace("NAME", "r"));
    }
}

#[test]
fn a_level_for_one_module_does_not_silence_the_others() {
    let log = |given: &str| loaded(None, &[("OMBAK_LOG", given)]).log;
    assert_eq!(log("ombak::session=debug"), Config::default().log + ",ombak::session=debug");
    assert_eq!(log("scylla=debug,lsm_tree=info"), "info,fjall=warn,scylla=debug,lsm_tree=info");
    assert_eq!(log("off,ombak=debug"), "off,ombak=debug");
}

#[test]
fn wrong_types_name_key_and_layer() {
    assert_eq!(
        refused(Some("ring_size = 'many'"), &[]),
        "key `ring_size` (file ombak.toml): invalid type: found string \"many\", expected u32"
    );
    assert_eq!(
        refused(None, &[("OMBAK_RING_SIZE", "many")]),
        "key `ring_size` (environment variable OMBAK_RING_SIZE): invalid type: found string \"many\", expected u32"
    );
    for file in ["siblings_max = -1", "log_format = 'xml'", "pbc_listen = 8087", "ring_size = 1.5"] {
        let key = file.split(' ').next().unwrap();
        let line = refused(Some(file), &[]);
        assert!(line.starts_with(&format!("key `{key}` (file ombak.toml): ")), "{line}");
    }
}

#[test]
fn ranges_and_limits_are_checked() {
    for (key, value) in [
        ("pbc_listen", "[]"),
        ("pbc_listen", "'8087'"),
        ("pbc_listen", "'::1:8087'"),
        ("pbc_listen", "'localhost:65536'"),
        ("pbc_listen", "'a:1,'"),
        ("data_dir", "''"),
        ("watch_interval_ms", "49"),
        ("node_name", "''"),
        ("node_name", "'a b'"),
        ("server_version", "'3.2'"),
        ("server_version", "'3.2.0.1'"),
        ("server_version", "'3.2.0-rc1'"),
        ("server_version", "'0.2.0'"),
        ("server_version", "'3..0'"),
        ("server_version", "'+3.2.0'"),
        ("ring_size", "63"),
        ("ring_size", "4"),
        ("ring_size", "2048"),
        ("n_val_default", "0"),
        ("n_val_default", "65"),
        ("list_keys_chunk", "0"),
        ("list_buckets_chunk", "0"),
        ("frame_size_bytes_max", "104857599\nobject_size_bytes_max = 52428800"),
        ("frame_size_bytes_max", "2147483644"),
        ("connections_max", "0"),
        ("object_size_bytes_max", "0"),
        ("object_size_bytes_warn", "52428801"),
        ("key_size_bytes_max", "0"),
        ("siblings_max", "0"),
        ("siblings_warn", "101"),
        ("map_depth_max", "0"),
        ("map_depth_max", "49"),
        ("request_timeout_ms_default", "0"),
        ("store_memory_bytes_max", "1000"),
        ("cache_size_bytes", "1"),
        ("worker_threads", "5000"),
        ("log", "'ombak=loud'"),
        ("otlp_endpoint", "'127.0.0.1:4317'"),
        ("otlp_endpoint", "'http://'"),
        ("otlp_sample_one_in", "0"),
    ] {
        let line = refused(Some(&format!("{key} = {value}")), &[]);
        assert!(line.starts_with(&format!("key `{key}` (file ombak.toml): ")), "{line}");
    }
    assert_eq!(
        refused(Some("object_size_bytes_max = 100_000_000\nframe_size_bytes_max = 134217728"), &[]),
        "key `frame_size_bytes_max` (file ombak.toml): 134217728 is less than twice object_size_bytes_max (100000000)"
    );
}

#[test]
fn a_cluster_needs_its_keys_and_none_of_the_embedded_store() {
    let file = "store = 'cassandra'\ncassandra_contact_points = 'a:1,b:2'\ncassandra_datacenter = 'dc1'\n";
    let config = loaded(Some(file), &[]);
    assert_eq!(
        (&config.cassandra_contact_points[..], &config.grpc_listen[..]),
        (&["a:1", "b:2"].map(String::from)[..], OFF)
    );
    for (key, lines) in [
        ("cassandra_contact_points", "cassandra_contact_points = []"),
        ("cassandra_contact_points", "cassandra_contact_points = 'a'"),
        ("cassandra_datacenter", "cassandra_datacenter = ''"),
        ("cassandra_keyspace", "cassandra_keyspace = 'a; b'"),
        ("cassandra_password_file", "cassandra_username = 'bob'"),
        ("cassandra_tls_key_file", "cassandra_tls_certificate_file = 'a'"),
        ("cassandra_tls_certificate_file", "cassandra_tls_certificate_file = 'a'\ncassandra_tls_key_file = 'b'"),
        ("cassandra_lease_ms", "cassandra_lease_ms = 1"),
        ("cassandra_replication", "cassandra_replication = 'dc1: 3'"),
        ("grpc_listen", "grpc_listen = '127.0.0.1:5678'"),
        ("durability", "durability = 'relaxed:10'"),
        ("cache_size_bytes", "cache_size_bytes = 10000000"),
    ] {
        let name = lines.split(' ').next().unwrap();
        let others = file.lines().filter(|line| !line.starts_with(name)).collect::<Vec<_>>().join("\n");
        let line = refused(Some(&format!("{others}\n{lines}")), &[]);
        assert!(line.starts_with(&format!("key `{key}` (")), "{line}");
    }
    assert!(refused(Some(&file.replace("store = 'cassandra'", "")), &[]).contains("needs store = "));
    loaded(Some(&file.replace("'cassandra'", "'embedded'")), &[]);
}

#[test]
fn keyspaces_are_given_with_their_n_val() {
    let file = "store = 'cassandra'\ncassandra_contact_points = 'a:1'\ncassandra_datacenter = 'dc1'\n";
    let config = loaded(Some(&format!("{file}cassandra_keyspaces_by_n_val = '1=ombak_n1, 5=ombak_n5'")), &[]);
    let keyspaces: Vec<_> = config.cassandra_keyspaces_by_n_val.iter().map(|entry| keyspace_by_n_val(entry)).collect();
    assert_eq!(keyspaces, [Some((1, "ombak_n1")), Some((5, "ombak_n5"))]);
    for entry in ["ombak_n1", "0=ombak", "x=ombak", "1=", "1=a; b"] {
        let line = refused(Some(&format!("{file}cassandra_keyspaces_by_n_val = '{entry}'")), &[]);
        assert!(line.starts_with("key `cassandra_keyspaces_by_n_val` ("), "{line}");
    }
}

#[test]
fn the_file_must_be_readable_toml() {
    assert!(refused(Some("a = 1\nb = ["), &[]).starts_with("config file ombak.toml, line 2: "));
    let (dir, mut sources) = sources(None, &[]);
    sources.file = Some(dir.path().join("missing.toml"));
    let line = Settings::load(&sources).unwrap_err().to_string();
    assert!(line.starts_with("cannot read config file "), "{line}");
    assert!(line.contains("missing.toml"), "{line}");
}
