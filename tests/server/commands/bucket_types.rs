//! Ready-made and declared bucket types.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::{Value as Json, json};

use super::{fails, json_of, printed, run};
use crate::support::{Server, ombak, serve, text};

/// The properties with which clients are served.
#[track_caller]
fn props(server: &Server, name: &str) -> Json {
    json_of(server, &format!("props get {name}/b"))["props"].take()
}

#[test]
fn each_ready_made_type_can_be_created_once() {
    let mut first = Server::start();
    let kinds = ["counter", "set", "gset", "hll", "map"];
    let create = |kind| format!(r#"bucket-type create {kind}s {{"props":{{"datatype":"{kind}","r":1}}}}"#);
    printed(&first, "update counters/b k 5");
    for kind in kinds {
        assert_eq!(printed(&first, &create(kind)), format!("{kind}s created\n"));
    }
    assert!(printed(&first, "bucket-type status maps").starts_with("maps has been created and may be activated\n"));
    assert!(printed(&first, "bucket-type list").contains("\nmaps (not active)\n"));
    assert_eq!(props(&first, "counters")["r"], "quorum");
    printed(&first, "update counters/b k 1");
    first.kill();

    let server = Server::start_on(&first.data_dir, &[]);
    for kind in kinds {
        assert_eq!(printed(&server, &format!("bucket-type activate {kind}s")), format!("{kind}s has been activated\n"));
        assert_eq!(props(&server, &format!("{kind}s"))["r"], 1);
        fails(&server, &create(kind), ":\nalready_active\n");
    }
    assert_eq!(json_of(&server, "fetch counters/b k")["value"], 6);
}

#[test]
fn a_ready_made_type_changes_its_meaning_only_while_it_is_empty() {
    let server = Server::start();
    server.create_type("maps", r#"{"datatype":"counter"}"#);
    assert_eq!(json_of(&server, "update maps/b k 2 --return-body")["value"], 2);

    printed(&server, r#"update hlls/b k {"add":"x"}"#);
    fails(&server, "bucket-type create hlls", "create_default_types = false");
    fails(
        &server,
        r#"bucket-type create hlls {"props":{"datatype":"hll","hll_precision":16}}"#,
        "hll_precision cannot",
    );
    printed(&server, r#"props set gsets/b {"props":{"r":1}}"#);
    fails(&server, "bucket-type create gsets", "datatype cannot change");

    printed(&server, "bucket-type create sets");
    printed(&server, r#"update sets/b k {"add":"x"}"#);
    fails(&server, "bucket-type activate sets", "datatype cannot change");
    server.create_type("sets", r#"{"datatype":"set"}"#);
    assert_eq!(json_of(&server, "fetch sets/b k")["value"], json!(["x"]));
}

#[test]
fn declared_types_are_created_and_follow_their_declarations() {
    let dir = tempfile::tempdir().unwrap();
    let (data, schemas, config) = (dir.path().join("data"), dir.path().join("schemas"), dir.path().join("config"));
    for (name, content) in [
        ("visits.dt", "\u{feff}counter \r\n\r\n"),
        ("..data/more/notes.dt", r#"{"props": {"allow_mult": false}}"#),
        ("..data/visits.dt", "counter"),
        ("maps.dt", "map"),
        ("table.sql", "CREATE TABLE"),
    ] {
        fs::create_dir_all(schemas.join(name).parent().unwrap()).unwrap();
        fs::write(schemas.join(name), content).unwrap();
    }
    symlink("..data/more", schemas.join("more")).unwrap();
    symlink(".", schemas.join("loop")).unwrap();
    let types = "[bucket_types]\ncarts = 'set'\n[bucket_types.users]\ndatatype = 'map'\nr = 1";
    fs::write(&config, format!("bucket_types_dir = {schemas:?}\n{types}")).unwrap();
    // What is shown must declare the same.
    fs::write(&config, ombak().arg("--config").arg(&config).args(["config", "show"]).output().unwrap().stdout).unwrap();
    let start = |types: Option<&str>| {
        let mut command = serve(&data);
        command.arg("--config").arg(&config).envs(types.map(|types| ("OMBAK_BUCKET_TYPES", types)));
        Server::try_spawn(command, &data, &dir.path().join("log"))
    };

    let server = start(None).unwrap();
    for (name, kind) in [("visits", "counter"), ("maps", "map"), ("carts", "set"), ("users", "map"), ("hlls", "hll")] {
        assert_eq!(props(&server, name)["datatype"], kind);
    }
    assert_eq!((&props(&server, "notes")["allow_mult"], &props(&server, "users")["r"]), (&json!(false), &json!(1)));
    printed(&server, r#"bucket-type update users {"props":{"w":1}}"#);
    printed(&server, r#"bucket-type update hlls {"props":{"hll_precision":10}}"#);
    printed(&server, "update counters/b k 1");
    drop(server);

    for types in ["aa=set,carts=map", "aa=set,counters=map"] {
        fs::remove_file(dir.path().join("log")).unwrap();
        let log = start(Some(types)).err().unwrap();
        assert!(log.contains("(key `bucket_types`)") && log.contains("datatype cannot change"), "{log}");
    }
    let server = start(Some(r#"{"users": {"datatype": "map", "r": 2}, "sets": "gset", "hlls": "hll"}"#)).unwrap();
    let users = props(&server, "users");
    assert_eq!([&users["r"], &users["w"]], [2, 1]);
    assert_eq!([&props(&server, "sets")["datatype"], &props(&server, "carts")["datatype"]], ["gset", "set"]);
    fails(&server, "bucket-type status aa --json", "no such bucket type");
    assert_eq!(props(&server, "hlls")["hll_precision"], 10);
}

#[test]
fn a_bad_declaration_is_named_before_the_store_is_opened() {
    for (name, content, cause) in [
        ("a.dt", "", "the file is empty"),
        ("a.dt", "list", "list not supported for bucket datatype property: use one of counter, set"),
        ("a.dt", "{", "invalid json: EOF while parsing an object at line 1"),
        ("a.dt", r#"{"props":{"data_type":"set"}}"#, "unknown properties: \"data_type\""),
        ("a.dt", r#"{"props":{"datatype":"set"},"n_val":1}"#, "outside of \"props\" have no effect: \"n_val\""),
        ("default.dt", "map", "this name is not allowed"),
        ("plain.dt", "map", "declared twice"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(name), content).unwrap();
        let data = dir.path().join("data");
        let env = [("OMBAK_BUCKET_TYPES_DIR", dir.path().to_str().unwrap()), ("OMBAK_BUCKET_TYPES", "b=set, plain")];
        let mut command = serve(&data);
        command.envs(env);
        let log = Server::try_spawn(command, &data, &dir.path().join("log")).err().unwrap();
        assert!(log.contains(name) && log.contains(cause) && !data.exists(), "{log}");
        let checked = ombak().envs(env).args(["config", "check"]).output().unwrap();
        assert!(!checked.status.success() && text(&checked.stderr).contains(cause), "{checked:?}");
    }
}

#[test]
fn unknown_properties_get_a_warning_and_types_are_shown_as_json() {
    let server = Server::start_with(&[("OMBAK_CREATE_DEFAULT_TYPES", "false")]);
    for (command, active) in [("create", false), ("update", true)] {
        let output = run(&server, &format!(r#"bucket-type {command} t {{"props":{{"data_type":"set","r":1}}}}"#), b"");
        assert!(output.status.success() && text(&output.stderr).ends_with("no effect: \"data_type\"\n"), "{output:?}");
        let types = json!([{"name": "default", "active": true}, {"name": "t", "active": active}]);
        assert_eq!(json_of(&server, "bucket-type list --json"), json!({ "types": types }));
        let status = json_of(&server, "bucket-type status t --json");
        assert!(status["active"] == active && status["props"]["r"] == 1, "{status}");
        printed(&server, "bucket-type activate t");
    }
    let output = run(&server, r#"bucket-type update t {"props":{},"w":1}"#, b"");
    assert!(output.status.success() && text(&output.stderr).ends_with("no effect: \"w\"\n"), "{output:?}");
    fails(&server, "bucket-type status u --json", "no such bucket type");
}

#[test]
fn creating_a_ready_made_type_keeps_its_updates() {
    let server = Server::start();
    printed(&server, r#"bucket-type update hlls {"props":{"n_val":5,"r":2,"hll_precision":10}}"#);
    let mut expected = props(&server, "hlls");
    expected["r"] = json!(1);
    server.create_type("hlls", r#"{"datatype":"hll","r":1}"#);
    assert_eq!(props(&server, "hlls"), expected);
}

#[test]
fn the_check_warns_of_files_that_declare_nothing() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.dt.txt"), "set").unwrap();
    let checked = ombak().env("OMBAK_BUCKET_TYPES_DIR", dir.path()).args(["config", "check"]).output().unwrap();
    let said = text(&checked.stderr);
    assert!(
        checked.status.success() && said.contains("a.dt.txt is skipped") && said.contains("contains no .dt files"),
        "{said}"
    );
}
