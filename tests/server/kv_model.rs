//! Compares the program's answers about plain objects with the model of `src/tests/kv_model`.

#[path = "../../src/tests/kv_model/history.rs"]
mod history;
#[path = "../../src/tests/kv_model/rules.rs"]
mod rules;
#[path = "../../src/tests/kv_model/workload.rs"]
mod workload;

use ombak::internals::message::{Reply, Request};
use tempfile::TempDir;

use self::history::{Reaping, Subject, run, seeds};
use self::rules::{KEY_SIZE_BYTES_MAX, OBJECT_SIZE_BYTES_MAX, SIBLINGS_MAX};
use crate::support::{Connection, Server, sized};

/// The program, behind a socket. Each restart is a crash.
pub struct Wire {
    // This is dropped first, and the directory afterwards.
    open: Option<(Server, Connection)>,
    reaping: Reaping,
    dir: TempDir,
}

impl Wire {
    pub async fn start(reaping: Reaping) -> Self {
        let mut wire = Self { dir: tempfile::tempdir().unwrap(), reaping, open: None };
        wire.restart().await;
        let (server, _) = wire.open.as_ref().expect("started");
        server.create_type("plain", "{}");
        server.create_type("single", r#"{"allow_mult":false}"#);
        server.create_type("once", r#"{"write_once":true}"#);
        wire
    }
}

impl Subject for Wire {
    async fn ask(&mut self, request: &Request) -> Vec<Reply> {
        let (_, connection) = self.open.as_mut().expect("open but for a restart");
        connection.send_frame(request.code().number(), &request.encode());
        let mut replies = Vec::new();
        loop {
            let (code, payload) = connection.receive();
            let reply = Reply::decode(code, payload.into()).unwrap();
            let goes_on = match &reply {
                Reply::ListKeys(part) => part.done != Some(true),
                Reply::ListBuckets(part) => {
                    let streams = matches!(request, Request::ListBuckets(list) if list.stream == Some(true));
                    streams && part.done != Some(true)
                }
                Reply::Index(part) => {
                    let streams = matches!(request, Request::Index(query) if query.stream == Some(true));
                    streams && part.done != Some(true)
                }
                _ => false,
            };
            replies.push(reply);
            if !goes_on {
                return replies;
            }
        }
    }

    async fn restart(&mut self) {
        if let Some((mut server, _)) = self.open.take() {
            server.kill();
        }
        let (siblings, size) = (SIBLINGS_MAX.to_string(), OBJECT_SIZE_BYTES_MAX.to_string());
        let key = KEY_SIZE_BYTES_MAX.to_string();
        let env = [
            ("OMBAK_DELETE_MODE", if self.reaping == Reaping::Never { "keep" } else { "immediate" }),
            ("OMBAK_SIBLINGS_MAX", &siblings),
            ("OMBAK_SIBLINGS_WARN", &siblings),
            ("OMBAK_OBJECT_SIZE_BYTES_MAX", &size),
            ("OMBAK_OBJECT_SIZE_BYTES_WARN", &size),
            ("OMBAK_KEY_SIZE_BYTES_MAX", &key),
            ("OMBAK_LIST_KEYS_CHUNK", "2"),
            ("OMBAK_LIST_BUCKETS_CHUNK", "2"),
        ];
        let server = Server::start_on(&self.dir.path().join("data"), &env);
        let connection = server.connect();
        self.open = Some((server, connection));
    }
}

#[tokio::test]
async fn histories_through_the_wire() {
    for seed in seeds(2000, 2) {
        let reaping = if seed.is_multiple_of(2) { Reaping::Never } else { Reaping::AtOnce };
        run(seed, sized(400, 800), reaping, &mut Wire::start(reaping).await).await;
    }
}
