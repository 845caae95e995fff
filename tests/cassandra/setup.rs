//! Setting up a cluster: the tables, the errors that stop a server at its start, and changes that reach other servers.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};

use ombak::internals::message::{Reply, Request};
use ombak::internals::store::cassandra::session::connect;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use crate::cluster::cluster_options;
use crate::contract::CLUSTER;
use crate::dumps::done;
use crate::examples::{blocks, expect_output};
use crate::requests::{get, put};
use crate::support::{Server, cluster_env, hex, ombak, serve, text, wait_until};

const DOCUMENT: &str = "docs/operating/cassandra.md";

/// A keyspace for servers that do not create tables themselves.
struct Keyspace {
    name: String,
    dir: TempDir,
}

impl Keyspace {
    fn new(name: &str) -> Self {
        Self { name: format!("{name}_{}", std::process::id()), dir: tempfile::tempdir().unwrap() }
    }

    fn env<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [&[("OMBAK_CASSANDRA_KEYSPACE", &self.name[..]), ("OMBAK_CASSANDRA_REPLICATION", "")], more].concat()
    }

    /// Runs a command of `ombak cassandra`.
    fn command(&self, arguments: &[&str]) -> Output {
        let mut command = ombak();
        command.envs(cluster_env()).env("OMBAK_CASSANDRA_KEYSPACE", &self.name);
        command.arg("cassandra").args(arguments).output().unwrap()
    }

    fn schema(&self, arguments: &[&str]) -> Output {
        self.command(&[&["schema"], arguments].concat())
    }

    fn start(&self) -> Server {
        Server::start_with(&self.env(&[]))
    }

    /// The error of a server that does not start.
    fn refused(&self, more: &[(&str, &str)]) -> String {
        let data_dir = self.dir.path().join("refused");
        let mut command = serve(&data_dir);
        command.envs(self.env(more));
        let log = data_dir.with_extension("log");
        let _ = std::fs::remove_file(&log);
        match Server::try_spawn(command, &data_dir, &log) {
            Ok(_) => panic!("it starts with {more:?}"),
            Err(why) => why,
        }
    }
}

/// Sends statements to the cluster.
fn execute(statements: &[&str]) {
    CLUSTER.runtime.block_on(async {
        let session = connect(&cluster_options("")).await.unwrap();
        for statement in statements {
            session.query_unpaged(*statement, ()).await.unwrap();
        }
    });
}

#[test]
fn several_servers_start_for_the_first_time_at_once() {
    let keyspace = Keyspace::new("starts");
    assert!(keyspace.refused(&[]).contains("run `ombak cassandra schema --apply`"));
    assert_eq!(text(&keyspace.schema(&["--apply"]).stdout), "The tables have been created\n");
    assert_eq!(text(&keyspace.schema(&["--apply"]).stdout), "The tables exist already\n");
    let servers: Vec<Server> = std::thread::scope(|scope| {
        let start = || Server::start_with(&keyspace.env(&[("OMBAK_BUCKET_TYPES", "carts=set,plain")]));
        let starts: Vec<_> = (0..6).map(|_| scope.spawn(start)).collect();
        starts.into_iter().map(|start| start.join().unwrap()).collect()
    });
    for server in &servers {
        assert_eq!(server.printed(&["bucket-type", "list"]).matches("(active)").count(), 8);
    }
    servers[0].printed(&["bucket-type", "create", "maps", r#"{"props":{"datatype":"map","r":1}}"#]);
    servers[1].printed(&["bucket-type", "activate", "maps"]);
    let status = servers[1].printed(&["bucket-type", "status", "maps"]);
    assert!(status.starts_with("maps is active\n") && status.contains("\nr: 1\n"), "{status}");
}

#[test]
fn no_tables_are_created_for_more_replicas_than_the_nodes_can_have() {
    let (keyspace, datacenter) = (Keyspace::new("replicas"), cluster_options("").datacenter);
    let refused =
        |replicas| keyspace.refused(&[("OMBAK_CASSANDRA_REPLICATION", &format!("'{datacenter}': {replicas}"))]);
    let why = refused(99);
    assert!(why.contains("cannot have 99 replicas") && why.contains("reduce cassandra_replication"), "{why}");
    // This fails if the keyspace exists.
    let replication = format!("{{'class': 'NetworkTopologyStrategy', '{datacenter}': 99}}");
    execute(&[&format!("CREATE KEYSPACE {} WITH replication = {replication}", keyspace.name)]);
    let why = refused(1);
    assert!(why.contains("alter or drop the keyspace"), "{why}");
}

#[test]
fn the_document_works() {
    let keyspace = Keyspace::new("document");
    let blocks = blocks(Path::new(DOCUMENT));
    let configuration = blocks.iter().find(|block| block.language == "toml").unwrap();
    let file = keyspace.dir.path().join("ombak.toml");
    // The environment names the test cluster instead.
    std::fs::write(&file, &configuration.text).unwrap();
    let program = Path::new(env!("CARGO_BIN_EXE_ombak")).parent().unwrap();
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap());
    let commands: Vec<_> = blocks.iter().filter(|block| block.language == "sh").collect();
    for block in &commands {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &block.text]).current_dir(keyspace.dir.path()).env("PATH", &path);
        shell.envs(cluster_env()).env("OMBAK_CASSANDRA_KEYSPACE", &keyspace.name);
        expect_output(Path::new(DOCUMENT), block, &shell.output().unwrap());
    }
    assert!(!commands.is_empty());
    let (first, second) = (keyspace.start(), keyspace.start());
    first.printed(&["put", "b", "k", "value"]);
    assert!(second.printed(&["get", "b", "k"]).contains("value"));
}

#[test]
fn a_server_does_not_start_with_unsafe_tables() {
    let keyspace = Keyspace::new("printed");
    let is_fourth = std::env::var("CASSANDRA_VERSION").is_ok_and(|version| version.starts_with("4."));
    let print: &[&str] = if is_fourth { &["--print", "--for", "cassandra-4"] } else { &["--print"] };
    let printed = text(&keyspace.schema(print).stdout);
    let statements: Vec<&str> = printed.split(";\n").map(str::trim).filter(|text| !text.is_empty()).collect();
    execute(&statements);
    drop(keyspace.start());

    assert!(keyspace.refused(&[("OMBAK_CASSANDRA_DATACENTER", "dc9")]).contains("no datacenter dc9"));
    assert!(
        keyspace
            .refused(&[("OMBAK_CASSANDRA_LEASE_MS", "9000")])
            .contains("lease_ms is 9000 here, but the cluster was set up with 15000")
    );
    for (table, options, fault) in [
        ("objects", "gc_grace_seconds = 0", "its gc_grace_seconds is 0"),
        ("names", "default_time_to_live = 60", "it has a default_time_to_live"),
        ("terms", "read_repair = 'NONE'", "its read_repair is not BLOCKING"),
    ] {
        let name = &keyspace.name;
        execute(&[&format!("ALTER TABLE {name}.{table} WITH {options}")]);
        let why = keyspace.refused(&[]);
        assert!(why.contains(&format!(".{table} cannot be used: {fault}")), "{why}");
        execute(&[&format!(
            "ALTER TABLE {name}.{table} WITH gc_grace_seconds = 864000 AND default_time_to_live = 0 AND read_repair = 'BLOCKING'"
        )]);
    }
    execute(&[&format!("ALTER TABLE {}.objects WITH gc_grace_seconds = 3600", keyspace.name)]);
    let log = std::fs::read_to_string(keyspace.start().data_dir.with_extension("log")).unwrap();
    assert_eq!(log.matches("tombstones are kept for less than seven days").count(), 1, "{log}");
    execute(&[&format!("ALTER TABLE {}.buckets ADD more text", keyspace.name)]);
    assert!(keyspace.refused(&[]).contains(".buckets cannot be used: its columns differ"));
}

/// A proxy in front of the first node. It never answers the first connection. The driver expects the node's own address, so
/// there is no proxy if the node is on another machine.
fn slow_node() -> Option<SocketAddr> {
    let node = cluster_options("").contact_points[0].clone();
    let (host, _) = node.rsplit_once(':').unwrap();
    let listener = TcpListener::bind((host, 0)).ok()?;
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let silent = listener.accept().unwrap();
        for client in listener.incoming() {
            let (client, server) = (client.unwrap(), TcpStream::connect(&node).unwrap());
            for (mut from, mut to) in [(client.try_clone().unwrap(), server.try_clone().unwrap()), (server, client)] {
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
        drop(silent);
    });
    Some(address)
}

#[test]
fn a_server_starts_although_a_node_does_not_answer_at_once() {
    let Some(node) = slow_node() else {
        println!("skipped: a start with a slow node, since the node is on another machine");
        return;
    };
    let keyspace = Keyspace::new("slow");
    assert!(keyspace.schema(&["--apply"]).status.success());
    let env = [("OMBAK_CASSANDRA_CONTACT_POINTS", &node.to_string()[..]), ("OMBAK_LOG", "off")];
    let server = Server::start_with(&keyspace.env(&env));
    server.printed(&["put", "b", "k", "value"]);
}

#[test]
fn a_retired_slot_is_not_taken_again() {
    let keyspace = Keyspace::new("slots");
    assert!(keyspace.schema(&["--apply"]).status.success());
    // It logs the requests that it refuses without a slot.
    let server = Server::start_with(&keyspace.env(&[("OMBAK_LOG", "off")]));
    server.printed(&["put", "b", "k", "value"]);
    let slots = || text(&keyspace.command(&["slots"]).stdout);
    assert!(slots().contains(" 0: held by "), "{}", slots());
    assert_eq!(text(&keyspace.command(&["slots", "--retire", "0"]).stdout), "Slot 0 is retired\n");
    assert!(!keyspace.command(&["slots", "--retire", "9"]).status.success());
    // The server takes another slot when it wants to renew its lease. It writes nothing until it has that slot.
    wait_until("the server writes with another slot", || {
        slots().contains(" 1: held by ") && server.ombak(&["put", "b", "k", "new"]).status.success()
    });
    assert!(slots().contains(" 0: retired\n") && slots().contains(" 1: held by "), "{}", slots());
    assert!(server.printed(&["get", "b", "k"]).contains("new"));
    drop(server);
    let status = keyspace.start().printed(&["status"]);
    assert!(status.contains("\n1 nodes of the cluster that answer this server\n"), "{status}");
    assert!(slots().contains(" 0: retired\n"), "{}", slots());
}

#[test]
fn the_list_of_slots_tells_servers_with_one_name_apart() {
    let keyspace = Keyspace::new("names");
    assert!(keyspace.schema(&["--apply"]).status.success());
    let servers =
        [keyspace.start(), keyspace.start(), Server::start_with(&keyspace.env(&[("OMBAK_NODE_NAME", "own@name")]))];
    let slots: serde_json::Value = serde_json::from_slice(&keyspace.command(&["slots", "--json"]).stdout).unwrap();
    for (number, server) in servers[..2].iter().enumerate() {
        let name = slots[number]["server"].as_str().unwrap();
        assert!(name.starts_with("riak@127.0.0.1 on ") && name.contains(server.data_dir.to_str().unwrap()), "{name}");
    }
    assert_eq!(slots[2]["server"], "own@name");
}

#[test]
fn servers_must_agree_on_datacenters_and_keyspaces() {
    let keyspace = Keyspace::new("choices");
    let further = format!("1={}_n1", keyspace.name);
    let (each, more) = (("OMBAK_CASSANDRA_DATACENTERS", "each"), ("OMBAK_CASSANDRA_KEYSPACES_BY_N_VAL", &further[..]));
    // A server that creates tables changes no choice.
    let replication = format!("'{}': 1", cluster_options("").datacenter);
    let creating = ("OMBAK_CASSANDRA_REPLICATION", &replication[..]);
    drop(Server::start_with(&keyspace.env(&[creating])));
    let why = keyspace.refused(&[creating, each]);
    assert!(why.contains(r#"cassandra_datacenters is "each" here, but "single""#), "{why}");
    let why = keyspace.refused(&[creating, more]);
    assert!(why.contains(&format!(r#"cassandra_keyspaces_by_n_val is "{further}" here, but """#)), "{why}");

    let mut apply = ombak();
    apply.envs(cluster_env()).envs(keyspace.env(&[each, more])).args(["cassandra", "schema", "--apply"]);
    assert!(apply.output().unwrap().status.success());
    // Keys that the configuration omits keep their stored values.
    assert!(apply.env_remove(each.0).env_remove(more.0).output().unwrap().status.success());
    keyspace.start().create_type("one", r#"{"n_val":1}"#);
    assert!(keyspace.refused(&[("OMBAK_CASSANDRA_DATACENTERS", "single")]).contains("cassandra_datacenters"));
}

/// Whether the server claims an object for a conditional put: it waits for one that somebody else has claimed.
fn claims_objects(keyspace: &Keyspace, server: &Server) -> bool {
    let name = format!("key-{}", server.pid());
    let parts = ["default", "b", &name].map(|part| [&(part.len() as u64).to_be_bytes(), part.as_bytes()].concat());
    let id = hex(&Sha256::digest(parts.concat()));
    execute(&[&format!("INSERT INTO {}.claims (id, holder) VALUES (0x{id}, 0x01) IF NOT EXISTS", keyspace.name)]);
    let Request::Put(mut request) = put("default", "b", &name, "v") else { panic!() };
    let mut connection = server.connect();
    connection.ask(&put("default", "b", "warm", "v"));
    (request.if_none_match, request.timeout) = (Some(true), Some(2_000));
    matches!(connection.ask(&Request::Put(request)), Reply::Error(_))
}

#[test]
fn a_new_keyspace_has_conditions_for_the_cluster_and_an_old_one_keeps_its_behaviour() {
    let keyspace = Keyspace::new("conditional");
    let [server, cluster] = ["server", "cluster"].map(|scope| [("OMBAK_CASSANDRA_CONDITIONAL", scope)]);
    let claims = |env: &[(&str, &str)]| {
        let mut server = Server::start_with(&keyspace.env(env));
        // The put that waits is slow.
        server.warnings();
        claims_objects(&keyspace, &server)
    };
    let apply = |env: &[(&str, &str)]| {
        let mut command = ombak();
        command.envs(cluster_env()).env("OMBAK_CASSANDRA_KEYSPACE", &keyspace.name).envs(env.iter().copied());
        assert!(command.args(["cassandra", "schema", "--apply"]).output().unwrap().status.success());
    };
    apply(&[]);
    assert!(claims(&[]));
    assert!(keyspace.refused(&server).contains(r#"cassandra_conditional is "server" here, but "cluster""#));
    apply(&server);
    assert!(keyspace.refused(&cluster).contains(r#"cassandra_conditional is "cluster" here, but "server""#));
    // 0.2.0 has stored nothing.
    execute(&[&format!("DELETE FROM {}.settings WHERE name = 'claims' IF EXISTS", keyspace.name)]);
    apply(&[]);
    assert!(!claims(&[]) && claims(&cluster));
}

#[test]
fn an_omitted_key_adopts_the_stored_setting_and_only_the_schema_command_changes_it() {
    let keyspace = Keyspace::new("defaults");
    let run = |env: &[(&str, &str)], arguments: &[&str]| {
        let data_dir = TempDir::new().unwrap();
        let mut command = ombak();
        command.envs(cluster_env()).envs(keyspace.env(env)).arg("--data-dir").arg(data_dir.path());
        let output = command.args(arguments).output().unwrap();
        (output.status.success(), text(&output.stderr))
    };
    let (apply, export) = (["cassandra", "schema", "--apply"], ["export", "--to", "-"]);
    let replication = format!("'{}': 1", cluster_options("").datacenter);
    let creating = ("OMBAK_CASSANDRA_REPLICATION", &replication[..]);
    let keys = [("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "100d"), ("OMBAK_BUCKET_DEFAULTS_ALLOW_MULT", "true")];
    assert!(run(&[creating, keys[0], keys[1], ("OMBAK_CASSANDRA_LEASE_MS", "20s")], &apply).0);
    // The first server omits the keys, and a second one runs alone after it.
    for value in ["one", "two"] {
        let mut server = keyspace.start();
        done(&mut server.connect(), &put("default", "b", "k", value));
        server.signal("TERM");
        assert!(server.wait().success());
    }
    let Reply::Get(found) = done(&mut keyspace.start().connect(), &get("default", "b", "k")) else { panic!() };
    assert_eq!(found.content.len(), 2);
    for key in [("OMBAK_BUCKET_DEFAULTS_ALLOW_MULT", "false"), ("OMBAK_CASSANDRA_QUORUM_FLOOR", "false")] {
        let why = keyspace.refused(&[key]);
        assert!(why.contains(&format!("{} is \"{}\" here", key.0[6..].to_lowercase(), key.1)), "{why}");
    }

    assert_eq!(run(&[creating], &apply), (true, String::new()));
    assert!(run(&[], &export).0 && run(&keys, &export).0);
    let (_, told) =
        run(&[creating, ("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "2s"), ("OMBAK_CASSANDRA_LEASE_MS", "15s")], &apply);
    assert!(told.contains(r#"expire_after_ms_default was "8640000000", and is "2000" now"#), "{told}");
    assert!(told.contains("cassandra_lease_ms stays 20000"), "{told}");
    assert!(matches!(run(&keys, &export), (false, why) if why.contains("must use the same value")));
}

#[test]
fn a_check_counts_the_objects() {
    let keyspace = Keyspace::new("check");
    assert!(keyspace.schema(&["--apply"]).status.success());
    let server = keyspace.start();
    for key in ["k1", "k2"] {
        server.printed(&["put", "b", key, "value", "--index", "n_int=5"]);
    }
    let checked = keyspace.command(&["check", "--json"]);
    let counts: serde_json::Value = serde_json::from_slice(&checked.stdout).unwrap_or_else(|_| panic!("{checked:?}"));
    assert_eq!((&counts["objects"], &counts["index_entries"]), (&2.into(), &2.into()), "{counts}");
    assert_eq!(counts["index_entries_were_missing"], 0);
}

#[test]
fn changes_of_types_and_users_reach_the_other_servers() {
    let keyspace = Keyspace::new("learning");
    assert!(keyspace.schema(&["--apply"]).status.success());
    let (one, other) = (keyspace.start(), keyspace.start());
    // Waits until the other server prints a text.
    let learns = |arguments: &[&str], what: &str| {
        wait_until(&format!("{arguments:?} prints {what}"), || text(&other.ombak(arguments).stdout).contains(what));
    };
    one.create_type("carts", r#"{"datatype":"set"}"#);
    learns(&["bucket-type", "list"], "carts (active)");
    one.printed(&["security", "add-user", "bob", "password=secret"]);
    one.printed(&["security", "add-source", "bob", "127.0.0.1/32", "password"]);
    one.printed(&["security", "grant", "riak_kv.get", "on", "default", "b", "to", "bob"]);
    assert!(one.printed(&["security", "print-grants", "bob"]).contains("riak_kv.get"));
    learns(&["security", "print-grants", "bob"], "riak_kv.get");
    learns(&["security", "print-sources"], "127.0.0.1/32");
    // Both servers change the users at the same time. No change is lost.
    std::thread::scope(|scope| {
        for (server, name) in [(&one, "eve"), (&other, "ann")] {
            scope.spawn(move || server.printed(&["security", "add-user", name]));
        }
    });
    for (server, name) in [(&one, "eve"), (&other, "ann")] {
        assert!(server.printed(&["security", "print-user", name]).contains(name));
    }
    learns(&["security", "print-user", "eve"], "eve");
    one.printed(&["security", "revoke", "riak_kv.get", "on", "default", "b", "from", "bob"]);
    wait_until("the other server has revoked the grant", || {
        !text(&other.ombak(&["security", "print-grants", "bob"]).stdout).contains("riak_kv.get")
    });
}
