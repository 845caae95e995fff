//! The control socket, served and asked through the released Rust items.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use crate::in_process::temporary_store;
use ombak::internals::config::Config;
use ombak::internals::control::{
    Admin, BucketTypeEntry, BucketTypeState, ControlError, ControlReply, ControlRequest, ControlServer,
    LINE_SIZE_BYTES_MAX, MapAdmin, SOCKET_NAME, StandbyFeeder, StandbyProgress, StandbyRequest, send,
};
use ombak::internals::engine::atomix::Maps;
use ombak::internals::engine::{Engine, EngineOptions};
use ombak::internals::riak::PropsProblem;
use ombak::internals::security::{Algorithm, Security};
use ombak::internals::server::options::{engine_options, map_options};
use ombak::internals::telemetry::report::Report;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::in_process::request;

static END_OF_FEED: Notify = Notify::const_new();

/// Reports its progress once, and ends at [`END_OF_FEED`].
struct ShortFeed;

impl StandbyFeeder for ShortFeed {
    fn feed<'a>(
        &'a self,
        standby: StandbyRequest,
        tell: Box<dyn Fn(StandbyProgress) + Send + Sync + 'a>,
    ) -> Pin<Box<dyn Future<Output = String> + Send + 'a>> {
        Box::pin(async move {
            tell(StandbyProgress { keys: 7, ..StandbyProgress::default() });
            END_OF_FEED.notified().await;
            format!("no way to {}", standby.to)
        })
    }
}

/// Serves a temporary store that has no bucket types but `default`.
async fn start(data_dir: &Path) -> (JoinHandle<()>, CancellationToken) {
    let config = Config::default();
    let store = temporary_store();
    let options = EngineOptions { create_default_types: false, ..engine_options(&config) };
    let engine = Engine::start(store.clone(), options).await.unwrap();
    let security =
        Security::load(store.clone(), Algorithm::PBKDF2, ombak::internals::security::TlsSupport::Mutual).await.unwrap();
    let maps = Maps::start(store, map_options(&config)).await.unwrap();
    let maps = Some(MapAdmin { maps, standbys: Box::new(ShortFeed) });
    let (node_name, started) = ("n".into(), Instant::now());
    let admin = Admin {
        engine,
        maps,
        security,
        node_name,
        started,
        listeners: Vec::new(),
        report: Report::default(),
        test_key: None.into(),
    };
    let shutdown = CancellationToken::new();
    let served = ControlServer::bind(data_dir).unwrap().serve(Arc::new(admin), shutdown.clone());
    (tokio::spawn(served), shutdown)
}

/// Sends bytes, and returns so many replies.
async fn raw(data_dir: &Path, bytes: &[u8], replies: usize) -> Vec<ControlReply> {
    let mut stream = UnixStream::connect(data_dir.join(SOCKET_NAME)).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let (mut lines, mut found) = (BufReader::new(stream).lines(), Vec::new());
    for _ in 0..replies {
        let line: serde_json::Value = lines.next_line().await.unwrap().expect("a reply").parse().unwrap();
        found.push(serde_json::from_value(line["body"].clone()).unwrap());
    }
    found
}

#[tokio::test]
async fn requests_are_answered_until_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    // The path of a socket may have up to 107 bytes, but that of a data directory may be longer.
    let data_dir = dir.path().join("x".repeat(100)).join("y".repeat(200));
    std::fs::create_dir_all(&data_dir).unwrap();
    let (served, shutdown) = start(&data_dir).await;
    let socket = data_dir.join(SOCKET_NAME);
    let mode = std::fs::metadata(&socket).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let ask = async |message: ControlRequest| request(&data_dir, &message).await.unwrap();
    let name = |name: &str| name.to_owned();
    let create = |name: &str, json: Option<&str>| ControlRequest::BucketTypeCreate {
        name: name.to_owned(),
        props_json: json.map(str::to_owned),
    };
    assert_eq!(
        ask(create("b", Some(r#"{"props":{"w":2,"n_val":1}}"#))).await,
        ControlReply::BucketTypeCreated { none_active: true }
    );
    let ControlReply::BucketTypeStatus { state: BucketTypeState::Ready, props } =
        ask(ControlRequest::BucketTypeStatus { name: name("b") }).await
    else {
        panic!("the type is not ready");
    };
    assert!(props.is_sorted() && props.contains(&(name("n_val"), name("1"))), "{props:?}");
    assert_eq!(
        ask(ControlRequest::BucketTypeActivate { name: name("b") }).await,
        ControlReply::BucketTypeActivated { none_active: true }
    );
    assert_eq!(ask(create("a", None)).await, ControlReply::BucketTypeCreated { none_active: false });
    assert_eq!(
        ask(ControlRequest::BucketTypeActivate { name: name("c") }).await,
        ControlReply::BucketTypeStatus { state: BucketTypeState::Undefined, props: vec![] }
    );
    let entry = |name: &str, active| BucketTypeEntry { name: name.to_owned(), active };
    assert_eq!(
        ask(ControlRequest::BucketTypeList).await,
        ControlReply::BucketTypeList { types: vec![entry("a", false), entry("b", true)] }
    );
    assert_eq!(
        ask(create("d", Some(r#"{"props":{"allow_mult":"x"}}"#))).await,
        ControlReply::BucketTypeRefused { reasons: vec![name("allow_mult should be \"true\" or \"false\"")] }
    );
    assert_eq!(
        ask(create("d", Some("{"))).await,
        ControlReply::BucketTypeBadProps { problem: PropsProblem::InvalidJson }
    );
    let update = |name: &str, json: &str| ControlRequest::BucketTypeUpdate {
        name: name.to_owned(),
        props_json: json.to_owned(),
    };
    let no_props = ControlReply::BucketTypeBadProps { problem: PropsProblem::NoPropsField };
    assert_eq!(ask(update("b", "{}")).await, no_props);
    assert_eq!(ask(update("b", r#"{"props":{"n_val":2}}"#)).await, ControlReply::BucketTypeUpdated);
    assert_eq!(
        ask(update("a", r#"{"props":{}}"#)).await,
        ControlReply::BucketTypeRefused { reasons: vec![name("not_active")] }
    );
    assert!(matches!(ask(ControlRequest::Status).await, ControlReply::Status { .. }));

    shutdown.cancel();
    served.await.unwrap();
    assert!(!socket.exists());
    let error = request(&data_dir, &ControlRequest::Status).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "No Ombak server is running on data directory {} (no control socket). Use --data-dir to select another directory",
            data_dir.display()
        )
    );
}

#[tokio::test]
async fn a_feed_is_told_about_until_it_ends() {
    let dir = tempfile::tempdir().unwrap();
    let (_served, _shutdown) = start(dir.path()).await;
    let standby = StandbyRequest { to: "h:1".to_owned(), ..StandbyRequest::default() };
    let mut replies = send(dir.path(), &ControlRequest::MapBackup { standby }).await.unwrap();
    let progress = StandbyProgress { keys: 7, ..StandbyProgress::default() };
    assert_eq!(replies.next().await.unwrap(), ControlReply::MapBackup { progress });
    END_OF_FEED.notify_one();
    assert_eq!(replies.next().await.unwrap(), ControlReply::Failed { reason: "no way to h:1".to_owned() });
    assert!(replies.next().await.is_err());
}

#[tokio::test]
async fn garbage_is_answered_and_the_connection_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let (_served, _shutdown) = start(dir.path()).await;
    let lines = b"\xff\x00garbage\n\n{\"version\":1,\"body\":{\"request\":\"bucket_type_list\"}}\n";
    let replies = raw(dir.path(), lines, 3).await;
    for reply in &replies[..2] {
        assert!(
            matches!(reply, ControlReply::Failed { reason } if reason.starts_with("request not understood: ")),
            "{reply:?}"
        );
    }
    assert_eq!(replies[2], ControlReply::BucketTypeList { types: Vec::new() });
}

#[tokio::test]
async fn an_oversized_line_ends_its_connection_only() {
    let dir = tempfile::tempdir().unwrap();
    let (_served, _shutdown) = start(dir.path()).await;
    let reply = raw(dir.path(), &vec![b'x'; LINE_SIZE_BYTES_MAX + 1], 1).await;
    let reason = ControlError::LineTooLong.to_string();
    assert_eq!(reply, [ControlReply::Failed { reason }]);
    let long = ControlRequest::BucketTypeStatus { name: "x".repeat(LINE_SIZE_BYTES_MAX) };
    let error = request(dir.path(), &long).await.unwrap_err();
    assert!(matches!(error, ControlError::LineTooLong));
    assert!(request(dir.path(), &ControlRequest::Status).await.is_ok());
}

#[tokio::test]
async fn the_socket_of_a_dead_server_is_replaced_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    drop(ControlServer::bind(dir.path()).unwrap());
    let error = request(dir.path(), &ControlRequest::Status).await.unwrap_err();
    assert!(matches!(error, ControlError::NoServer { .. }), "{error}");
    let (_served, _shutdown) = start(dir.path()).await;
    assert!(request(dir.path(), &ControlRequest::Status).await.is_ok());

    let other = tempfile::tempdir().unwrap();
    std::fs::write(other.path().join(SOCKET_NAME), "mine").unwrap();
    let error = ControlServer::bind(other.path()).unwrap_err();
    assert!(matches!(error, ControlError::NotASocket { .. }), "{error}");
    let missing = other.path().join("missing");
    assert!(matches!(ControlServer::bind(&missing), Err(ControlError::Bind { .. })));
    let error = request(&missing, &ControlRequest::Status).await.unwrap_err();
    assert!(matches!(error, ControlError::NoServer { .. }), "{error}");
}
