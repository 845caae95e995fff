//! Job: the command line. Each command has a file. It talks to a server through its client port or its control socket, and returns
//! what to print.
//! Knows: the client, the control messages, data types with their JSON, and the configuration.
//! Must not know: the engine, stores.

mod advice;
pub(crate) mod bench;
pub(crate) mod bucket_type;
mod call;
mod cassandra;
pub(crate) mod completions;
mod config_convert;
pub(crate) mod config_show;
mod connection;
pub(crate) mod del;
mod error;
pub(crate) mod fetch;
pub(crate) mod get;
mod group;
pub(crate) mod help;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod map;
pub(crate) mod node;
mod outcome;
mod output;
pub(crate) mod props;
pub(crate) mod put;
mod riak_names;
pub(crate) mod security;
mod serve;
pub(crate) mod status;
mod target;
pub(crate) mod update;
pub(crate) mod watch;

pub use self::cassandra::{CassandraCommand, DatabaseArg, SchemaArgs, SlotLine, print_check, print_slots};
pub use self::config_show::ConfigCommand;
pub(crate) use self::connection::SecurityArgs;
pub use self::error::CliError;
pub use self::outcome::Outcome;
pub use self::output::{escaped, print, warn};
pub use self::riak_names::translate_arguments;
pub use self::serve::ServeArgs;
pub(crate) use self::target::{parse_bucket, parse_quorum, parse_timeout};
pub use crate::compat::cli::*;
pub use crate::json::error::OperationError;

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use clap::Parser;
    use serde_json::json;

    use super::*;
    use crate::client::test_server::*;
    use crate::config::{Effective, Origin};

    fn parse(line: &[&str]) -> Result<Cli, clap::Error> {
        Cli::try_parse_from([&["ombak"], line].concat())
    }

    fn effective(cli: &Cli, env: &[(&str, &str)]) -> Effective {
        let env = env.iter().map(|(name, value)| (name.into(), value.into())).collect();
        let current_dir = tempfile::tempdir().unwrap();
        crate::config::load(&cli.sources(current_dir.path().to_owned(), env)).unwrap()
    }

    /// Runs a command against a server that gives these replies, each to a request of its own.
    async fn against(replies: Vec<Reply>, line: &[&str]) -> (Result<Outcome, String>, Vec<Request>) {
        let answers = replies.iter().map(|reply| frames(std::slice::from_ref(reply))).collect();
        let (address, served) = serve(answers).await;
        let cli = parse(line).unwrap();
        let effective = effective(&cli, &[("OMBAK_PBC_LISTEN", &address)]);
        let Command::Ask(command) = &cli.command else { panic!("{line:?} asks nothing") };
        let outcome = run(command, &effective).await.map_err(|error| error.to_string());
        (outcome, served.await.unwrap())
    }

    fn printed(outcome: Result<Outcome, String>) -> serde_json::Value {
        serde_json::from_str(&outcome.unwrap().text).unwrap()
    }

    fn error_reply(text: &'static str) -> Reply {
        Reply::Error(RpbErrorResp { errmsg: text.into(), errcode: 0 })
    }

    #[test]
    fn the_arguments_are_consistent() {
        program(|program| program).debug_assert();
        crate::program::definition().debug_assert();
    }

    #[test]
    fn flags_win_over_the_environment() {
        let line =
            ["serve", "--pbc", "a:1", "--pbc", "b:2,c:3", "--node-name", "n@h", "--data-dir", "/d", "--log", "warn"];
        let cli = parse(&line).unwrap();
        let effective = effective(&cli, &[("OMBAK_DATA_DIR", "/e"), ("OMBAK_PBC_LISTEN", "e:1")]);
        assert_eq!(effective.config.pbc_listen, ["a:1", "b:2", "c:3"]);
        assert_eq!(effective.config.node_name, "n@h");
        assert_eq!(effective.config.data_dir, PathBuf::from("/d"));
        assert_eq!(effective.config.log, "warn");
        assert!(effective.origins.contains(&("data_dir", Origin::Flag)));
    }

    #[test]
    fn wrong_arguments_are_usage_errors() {
        for line in [
            &["get", "b"][..],
            &["get", "b", "k", "--r", "most"],
            &["put", "b", "k"],
            &["put", "b", "k", "v", "--vclock", "?"],
            &["put", "b", "k", "v", "--meta", "x"],
            &["put", "b", "k", "v", "--link", "x"],
            &["update", "b", "k", "1", "--as", "register"],
            &["bucket-type", "create"],
            &["bucket-type", "update", "T"],
            &["bucket-type", "activate"],
            &["bucket-type", "status"],
            &["config"],
            &["cassandra", "schema"],
            &["cassandra", "schema", "--print", "--apply"],
            &["cassandra", "schema", "--apply", "--for", "scylla"],
            &["cassandra", "slots", "--retire", "x"],
            &["inspect", "sets/b", "k"],
            &["inspect", "sets/b", "k", "is-member"],
            &["inspect", "sets/b", "k", "members", "--limit", "0"],
            &["map", "get", "m"],
            &["map", "put", "m", "k"],
            &["map", "backup"],
            &["security"],
            &["security", "add-user"],
            &["security", "alter-user", "bob"],
            &["security", "alter-group", "staff"],
            &["security", "del-user", "a", "b"],
            &["security", "del-source", "all", "10.0.0.0/8", "trust"],
            &["security", "grant"],
            &["security", "ciphers", "a", "b"],
            &["get", "b", "k", "--password-file", "f"],
            &["get", "b", "k", "--tls-cert", "f"],
            &["frobnicate"],
        ] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line:?}");
        }
        let create = parse(&["bucket-type", "create"]).unwrap_err().to_string();
        assert!(create.contains("Usage: ombak bucket-type create NAME ["), "{create}");
    }

    #[tokio::test]
    async fn get_prints_siblings() {
        let content = |value: &'static str| RpbContent { value: value.into(), ..RpbContent::default() };
        let reply = RpbGetResp { content: vec![content("a"), content("b")], vclock: Some("c".into()), unchanged: None };
        let line = ["get", "plain/users", "alice", "--r", "all"];
        let (outcome, requests) = against(vec![Reply::Get(reply)], &line).await;
        assert_eq!(printed(outcome), json!({"siblings": [{"value": "a"}, {"value": "b"}], "vclock": "Yw=="}));
        let [Request::Get(request)] = requests.as_slice() else { panic!("{requests:?}") };
        assert_eq!((request.r#type(), request.bucket(), request.key()), (&b"plain"[..], &b"users"[..], &b"alice"[..]));
        assert_eq!(request.r(), 4_294_967_292);

        let (outcome, _) = against(vec![Reply::Get(RpbGetResp::default())], &["get", "users", "bob"]).await;
        assert_eq!(outcome, Err("not found".to_owned()));
    }

    #[tokio::test]
    async fn put_sends_all_that_was_given() {
        let line = [
            "put",
            "users",
            "alice",
            "v",
            "--content-type",
            "a/b",
            "--vclock",
            "Yw==",
            "--meta",
            "m=1",
            "--index",
            "i_int=2",
            "--link",
            "b/k/t",
            "--w",
            "2",
            "--if-none-match",
        ];
        let (outcome, requests) = against(vec![Reply::Put(RpbPutResp::default())], &line).await;
        assert_eq!(outcome, Ok(Outcome::default()));
        let [Request::Put(request)] = requests.as_slice() else { panic!("{requests:?}") };
        let content = request.content.as_ref().unwrap();
        assert_eq!((request.vclock(), request.w(), request.if_none_match()), (&b"c"[..], 2, true));
        assert_eq!((&content.value[..], content.content_type()), (&b"v"[..], &b"a/b"[..]));
        assert_eq!(content.usermeta[0].value(), b"1");
        assert_eq!(content.indexes[0].key(), b"i_int");
        assert_eq!(content.links[0].tag(), b"t");

        let content = RpbContent { value: "v".into(), ..RpbContent::default() };
        let reply = RpbPutResp { content: vec![content], ..RpbPutResp::default() };
        let (outcome, _) = against(vec![Reply::Put(reply)], &["put", "b", "k", "v", "--return-body"]).await;
        assert_eq!(printed(outcome), json!({"siblings": [{"value": "v"}], "vclock": null}));
    }

    #[tokio::test]
    async fn del_sends_the_context() {
        let (outcome, requests) = against(vec![Reply::Delete], &["del", "b", "k", "--vclock", "Yw=="]).await;
        assert_eq!(outcome, Ok(Outcome::default()));
        let [Request::Delete(request)] = requests.as_slice() else { panic!("{requests:?}") };
        assert_eq!(request.vclock(), b"c");
    }

    #[tokio::test]
    async fn fetch_prints_value_and_context() {
        let value = DtValue { set_value: vec!["a".into()], ..DtValue::default() };
        let reply = DtFetchResp { context: Some("c".into()), r#type: 2, value: Some(value) };
        let (outcome, _) = against(vec![Reply::DtFetch(reply.into())], &["fetch", "sets/b", "k"]).await;
        assert_eq!(printed(outcome), json!({"type": "set", "value": ["a"], "context": "Yw=="}));

        let missing = DtFetchResp { context: None, r#type: 2, value: None };
        let (outcome, requests) =
            against(vec![Reply::DtFetch(missing.into())], &["fetch", "sets/b", "k", "--no-context"]).await;
        assert_eq!(outcome, Err("not found".to_owned()));
        let [Request::DtFetch(request)] = requests.as_slice() else { panic!("{requests:?}") };
        assert!(!request.include_context());
    }

    #[tokio::test]
    async fn update_asks_for_the_data_type_unless_told() {
        let found = |number| Reply::DtFetch(DtFetchResp { context: None, r#type: number, value: None }.into());
        let done = || Reply::DtUpdate(Box::default());
        let (outcome, requests) = against(vec![found(5), done()], &["update", "t/b", "k", r#"{"add": "a"}"#]).await;
        assert_eq!(outcome, Ok(Outcome::default()));
        let [Request::DtFetch(_), Request::DtUpdate(request)] = requests.as_slice() else { panic!("{requests:?}") };
        assert_eq!(request.op.as_ref().unwrap().gset_op.as_ref().unwrap().adds, ["a"]);

        let five = Reply::DtUpdate(DtUpdateResp { counter_value: Some(5), ..DtUpdateResp::default() }.into());
        let line = ["update", "t/b", "k", "-3", "--as", "counter", "--return-body", "--context", "Yw=="];
        let (outcome, requests) = against(vec![five], &line).await;
        assert_eq!(printed(outcome), json!({"type": "counter", "value": 5}));
        let [Request::DtUpdate(request)] = requests.as_slice() else { panic!("{requests:?}") };
        assert_eq!(request.op.as_ref().unwrap().counter_op.as_ref().unwrap().increment(), -3);
        assert_eq!(request.context(), b"c");

        let (outcome, requests) = against(vec![found(1)], &["update", "t/b", "k", r#"{"add": "a"}"#]).await;
        assert!(outcome.unwrap_err().starts_with("operation: a counter takes "));
        assert_eq!(requests.len(), 1);
    }

    #[tokio::test]
    async fn refusals_are_the_servers_own_words() {
        let (outcome, _) = against(vec![error_reply("no such type")], &["update", "t/b", "k", "1"]).await;
        assert_eq!(outcome, Err("no such type".to_owned()));
        let (outcome, _) = against(vec![Reply::Ping], &["del", "b", "k"]).await;
        assert_eq!(outcome, Err("the server's reply RpbPingResp does not fit the request".to_owned()));
    }
}
