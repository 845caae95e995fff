//! Serves the control socket: reads requests line by line, and writes the replies.

use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::admin::Admin;
use super::answer::{Answer, answer};
use super::connection::{Connection, Served, while_there};
use super::error::ControlError;
use super::message::{CallReply, ControlReply, decode};
use super::socket::{IDLE_TIMEOUT, Line, SOCKET_NAME, bind, connect, exists, read_request, write_reply};
use crate::door::{Accept, Accepted, Accepting, Caller, Door, accept};
use crate::engine::atomix::MapError;
use crate::group::Group;

/// The server of the control socket, which is bound already.
#[derive(Debug)]
pub struct ControlServer {
    socket: Socket,
    path: PathBuf,
    pub(crate) connections_max: usize,
    /// The wrapper keeps a trait that this type was released with.
    pub(crate) group: AssertUnwindSafe<Option<Group>>,
    /// Whether the process belongs to another program.
    pub(crate) is_embedded: bool,
}

#[derive(Debug)]
struct Socket(UnixListener);

impl Accept for Socket {
    type Stream = UnixStream;

    fn door(&self) -> Door {
        Door::Control
    }

    async fn accept(&self) -> io::Result<(UnixStream, Caller)> {
        let (stream, _) = self.0.accept().await?;
        Ok((stream, Caller { door: Door::Control, peer: None }))
    }
}

impl ControlServer {
    /// The largest number of connections. Administrators are few; further connections wait.
    pub(crate) const CONNECTIONS_MAX: usize = 32;

    /// Whether a server listens on the socket of a data directory.
    ///
    /// # Errors
    /// When another file is in the place of the socket.
    pub(crate) async fn is_served(data_dir: &Path) -> Result<bool, ControlError> {
        Ok(exists(data_dir)? && connect(data_dir).await.is_ok())
    }

    /// Binds the socket in a data directory. The caller must hold the lock of the directory.
    ///
    /// # Errors
    /// When the socket cannot be created.
    pub fn bind(data_dir: &Path) -> Result<Self, ControlError> {
        let socket = Socket(bind(data_dir)?);
        let (path, connections_max) = (data_dir.join(SOCKET_NAME), Self::CONNECTIONS_MAX);
        Ok(Self { socket, path, connections_max, group: AssertUnwindSafe(None), is_embedded: false })
    }

    /// Answers requests until `shutdown` is cancelled. Then it finishes the requests in progress and removes the
    /// socket.
    pub async fn serve(self, admin: Arc<Admin>, shutdown: CancellationToken) {
        let data_dir = self.path.with_file_name("");
        let served = Arc::new(Served { admin, group: self.group.0, data_dir, is_embedded: self.is_embedded });
        let accepting =
            Accepting { permits: Arc::new(Semaphore::new(self.connections_max)), drain_timeout: IDLE_TIMEOUT };
        let stopping = shutdown.clone();
        let serve = |Accepted { stream, permit, .. }| {
            let (served, shutdown) = (served.clone(), shutdown.clone());
            async move {
                if let Err(error) = converse(stream, &served, &shutdown).await {
                    tracing::debug!(%error, "control connection ended");
                }
                drop(permit);
            }
        };
        accept(self.socket, accepting, stopping, serve).await;
        if let Err(error) = std::fs::remove_file(&self.path) {
            tracing::debug!(%error, "cannot remove the control socket");
        }
    }
}

/// Serves one connection: answers each line, until the client closes it or sends a line that is too long.
async fn converse(stream: UnixStream, served: &Served, shutdown: &CancellationToken) -> io::Result<()> {
    let uid = stream.peer_cred()?.uid();
    let (reader, mut writer) = stream.into_split();
    if !is_administrator(uid) {
        let reason = "only the server's own user and root may use the control socket";
        return write_reply(&mut writer, &ControlReply::failed(reason)).await;
    }
    let mut connection = Connection { reader: BufReader::new(reader), writer };
    let bytes_max = served.admin.maps.as_ref().map_or(0, |admin| admin.maps.value_size_bytes_max());
    let last = loop {
        let line = tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            line = tokio::time::timeout(IDLE_TIMEOUT, read_request(&mut connection.reader, bytes_max)) => line??,
        };
        let answer = match line {
            Line::Closed => return Ok(()),
            Line::TooLong => break ControlReply::failed(ControlError::LineTooLong),
            Line::ValueTooLong => break ControlReply::failed(MapError::ValueTooLarge { bytes_max }),
            Line::Whole(line) => match decode(&line) {
                Ok(request) => while_there(&mut connection.reader, answer(served, uid, request)).await,
                Err(reason) => Some(Answer::failed(format!("request not understood: {reason}"))),
            },
        };
        match answer {
            None => return Ok(()),
            Some(Answer::Replies(replies)) => {
                for reply in replies {
                    write_reply(&mut connection.writer, &reply).await?;
                }
            }
            Some(Answer::Done(result)) => write_reply(&mut connection.writer, &CallReply::Done { result }).await?,
            Some(Answer::Stopping) => {
                write_reply(&mut connection.writer, &CallReply::Done { result: () }).await?;
                // The connection closes with the process. So the command knows when the directory is free.
                std::mem::forget(connection.writer);
                return Ok(());
            }
            Some(Answer::Progress(job)) => match shutdown.run_until_cancelled(job(served, &mut connection)).await {
                Some(ended) => return ended,
                None => break ControlReply::failed("the server is stopping"),
            },
            Some(Answer::Stream(job)) => {
                return shutdown.run_until_cancelled(job(served, &mut connection)).await.unwrap_or(Ok(()));
            }
        }
    };
    write_reply(&mut connection.writer, &last).await
}

/// Whether a user may use the socket. The file mode of the socket should ensure this already, but somebody may change
/// it.
fn is_administrator(uid: u32) -> bool {
    uid == 0 || uid == rustix::process::geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::pin::Pin;
    use std::time::{Duration, Instant};

    use tokio::io::AsyncWriteExt;
    use tokio::task::JoinHandle;

    use super::*;
    use crate::config::Config;
    use crate::control::admin::types::bucket_type::{BucketTypeEntry, BucketTypeState};
    use crate::control::admin::types::map::StandbyProgress;
    use crate::control::admin::{MapAdmin, StandbyFeeder};
    use crate::control::message::{LINE_SIZE_BYTES_MAX, encode};
    use crate::control::socket::read_reply;
    use crate::control::{ControlRequest, StandbyRequest, request, request_stream};
    use crate::domain::dot::ActorId;
    use crate::engine::atomix::Maps;
    use crate::engine::{Engine, EngineOptions};
    use crate::riak::PropsProblem;
    use crate::security::{Algorithm, Security};
    use crate::server::options::{engine_options, map_options};
    use crate::store::memory::MemoryStore;
    use crate::telemetry::report::Report;

    /// Reports its progress once, and ends.
    struct ShortFeed;

    impl StandbyFeeder for ShortFeed {
        fn feed<'a>(
            &'a self,
            standby: StandbyRequest,
            tell: Box<dyn Fn(StandbyProgress) + Send + Sync + 'a>,
        ) -> Pin<Box<dyn Future<Output = String> + Send + 'a>> {
            Box::pin(async move {
                tell(StandbyProgress { keys: 7, ..StandbyProgress::default() });
                tokio::time::sleep(Duration::from_millis(50)).await;
                format!("no way to {}", standby.to)
            })
        }
    }

    /// Serves a store in memory that has no bucket types but `default`.
    async fn start(data_dir: &Path) -> (JoinHandle<()>, CancellationToken) {
        let config = Config::default();
        let store = Arc::new(MemoryStore::new(ActorId(1)));
        let options = EngineOptions { create_default_types: false, ..engine_options(&config) };
        let engine = Engine::start(store.clone(), options).await.unwrap();
        let security = Security::load(store.clone(), Algorithm::PBKDF2).await.unwrap();
        let maps = Maps::start(store, map_options(&config)).await.unwrap();
        let maps = Some(MapAdmin { maps, standbys: Box::new(ShortFeed) });
        let (node_name, started) = ("n".into(), Instant::now());
        let admin = Admin { engine, maps, security, node_name, started, doors: Vec::new(), report: Report::default() };
        let shutdown = CancellationToken::new();
        let served = ControlServer::bind(data_dir).unwrap().serve(Arc::new(admin), shutdown.clone());
        (tokio::spawn(served), shutdown)
    }

    async fn raw(data_dir: &Path, bytes: &[u8]) -> Result<ControlReply, String> {
        let mut stream = super::super::socket::connect(data_dir).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        decode(&read_reply(&mut BufReader::new(stream)).await.unwrap().expect("a reply"))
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
            format!("No Ombak server is running on data directory {} (no control socket)", data_dir.display())
        );
    }

    #[tokio::test]
    async fn a_feed_is_told_about_until_it_ends() {
        let dir = tempfile::tempdir().unwrap();
        let (_served, _shutdown) = start(dir.path()).await;
        let standby = StandbyRequest { to: "h:1".to_owned(), ..StandbyRequest::default() };
        let mut replies = request_stream(dir.path(), &ControlRequest::MapBackup { standby }).await.unwrap();
        let progress = StandbyProgress { keys: 7, ..StandbyProgress::default() };
        assert_eq!(replies.next().await.unwrap(), ControlReply::MapBackup { progress });
        assert_eq!(replies.next().await.unwrap(), ControlReply::Failed { reason: "no way to h:1".to_owned() });
        assert!(replies.next().await.is_err());
    }

    #[tokio::test]
    async fn garbage_is_answered_and_the_connection_goes_on() {
        let dir = tempfile::tempdir().unwrap();
        let (_served, _shutdown) = start(dir.path()).await;
        let mut stream = super::super::socket::connect(dir.path()).await.unwrap();
        stream.write_all(b"\xff\x00garbage\n\n").await.unwrap();
        stream.write_all(&encode(&ControlRequest::BucketTypeList).unwrap()).await.unwrap();
        stream.write_all(b"\n").await.unwrap();
        let mut reader = BufReader::new(stream);
        for _ in 0..2 {
            let Some(line) = read_reply(&mut reader).await.unwrap() else {
                panic!("no reply to garbage");
            };
            let Ok(ControlReply::Failed { reason }) = decode(&line) else {
                panic!("garbage was understood");
            };
            assert!(reason.starts_with("request not understood: "), "{reason}");
        }
        assert!(read_reply(&mut reader).await.unwrap().is_some());
    }

    #[tokio::test]
    async fn an_oversized_line_ends_its_connection_only() {
        let dir = tempfile::tempdir().unwrap();
        let (_served, _shutdown) = start(dir.path()).await;
        let reply = raw(dir.path(), &vec![b'x'; LINE_SIZE_BYTES_MAX + 1]).await;
        let reason = ControlError::LineTooLong.to_string();
        assert_eq!(reply, Ok(ControlReply::Failed { reason }));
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
}
