//! Runs the program as a server for a test, and sends raw frames to it.
#![allow(dead_code, reason = "each test binary uses its part")]

mod host;
mod sizes;
mod wait;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Instant;

use ombak::internals::message::{Reply, Request};
use tempfile::TempDir;

#[allow(unused_imports, reason = "each test binary uses its part")]
pub use self::{host::*, sizes::*, wait::*};

pub const AMBIGUOUS: &str = "ambiguous MapOp";
pub const FEW_FILES: &str = "fewer connections are served";
/// Warnings that fail no test.
const IGNORED_WARNINGS: [&str; 4] = [
    // The client gets this error too.
    AMBIGUOUS,
    // The machine may be busy.
    "a request was slow",
    "a disk sync is slow",
    // A test cluster may have a single node.
    "ombak::store::cassandra::setup",
];

pub type Env<'a> = &'a [(&'a str, &'a str)];

/// A number from the environment. Longer test runs use it to raise a number of rounds.
pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// The seed for a test's random choices. Only the nightly run varies it.
pub fn seed() -> u64 {
    setting("OMBAK_TEST_SEED", 1)
}

/// The command `ombak`, without configuration from the environment. `OMBAK_TEST_PROGRAM` can name another build of it.
pub fn ombak() -> Command {
    let program = std::env::var_os("OMBAK_TEST_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_ombak").into());
    let mut command = unconfigured(std::path::absolute(program).unwrap());
    // There is no `ombak.toml` in this directory.
    command.current_dir("/");
    // Tests need none of the system's CA certificates, and parsing them is slow.
    command.env("SSL_CERT_FILE", "/dev/null");
    command
}

/// A command for which `ombak` reads no configuration from the environment or from `/etc/ombak`.
pub fn unconfigured(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("OMBAK_") || name.to_string_lossy().starts_with("AWS_") {
            command.env_remove(name);
        }
    }
    command.env("OMBAK_CONFIG", "");
    command
}

/// A running server. It is killed when this is dropped, and the test fails if the server has logged a warning.
pub struct Server {
    child: Child,
    pub address: SocketAddr,
    /// The address for HTTP; `None` if that is off.
    pub http: Option<SocketAddr>,
    /// The address for HTTPS; `None` if that is off.
    pub https: Option<SocketAddr>,
    /// The address that serves only health and metrics; `None` if that is off.
    pub report: Option<SocketAddr>,
    /// The address for gRPC; `None` if that is off.
    pub grpc: Option<SocketAddr>,
    pub data_dir: PathBuf,
    log: PathBuf,
    dir: Option<TempDir>,
    /// Whether the server may log warnings.
    warns: bool,
}

impl Server {
    /// Starts a server on a new data directory.
    pub fn start() -> Server {
        Server::start_with(&[])
    }

    /// Starts a server on a new data directory, with configuration in environment variables.
    pub fn start_with(env: Env) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let mut server = Server::start_on(&dir.path().join("data"), env);
        server.dir = Some(dir);
        server
    }

    /// Starts a server on a data directory that outlives it.
    pub fn start_on(data_dir: &Path, env: Env) -> Server {
        let mut command = serve(data_dir);
        command.envs(env.iter().copied());
        Server::spawn(command, data_dir, log_file(data_dir).into())
    }

    /// Starts a server that can write no file beyond a size, as if its disk were full. It may log warnings.
    pub fn start_on_small_disk(data_dir: &Path, file_size_bytes_max: u64) -> Server {
        let log = log_file(data_dir).into();
        Server::start_on_small_disk_logging_to(data_dir, file_size_bytes_max, log)
    }

    /// Does the same, but with another place for the log.
    pub fn start_on_small_disk_logging_to(data_dir: &Path, file_size_bytes_max: u64, log: Stdio) -> Server {
        // The limit is in units of 512 bytes. The signal is ignored, so that writes return an error.
        let limit = format!("trap '' XFSZ; ulimit -S -f {}", file_size_bytes_max / 512);
        let command = after_shell(&limit, &serve(data_dir));
        let mut server = Server::spawn(command, data_dir, log);
        server.warns = true;
        server
    }

    /// Runs a command of [`serve`] with another destination for its log.
    #[track_caller]
    pub fn spawn(command: Command, data_dir: &Path, stderr: Stdio) -> Server {
        let log = data_dir.with_extension("log");
        Server::try_spawn_telling(command, data_dir, &log, stderr).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Runs a command of [`serve`] that logs to a file, and waits until the server listens.
    ///
    /// # Errors
    /// The log, if the server ends before that.
    pub fn try_spawn(command: Command, data_dir: &Path, log: &Path) -> Result<Server, String> {
        let stderr = std::fs::File::options().create(true).append(true).open(log).unwrap();
        Server::try_spawn_telling(command, data_dir, log, stderr.into())
    }

    fn try_spawn_telling(mut command: Command, data_dir: &Path, log: &Path, stderr: Stdio) -> Result<Server, String> {
        let mut child = command.stdout(Stdio::piped()).stderr(stderr).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let (tell, told) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                // This is the last line of a start.
                let is_last = line.starts_with("data in ");
                if tell.send(line).is_err() || is_last {
                    return;
                }
            }
        });
        let (mut began, mut progress) = (Instant::now(), None);
        let (mut address, mut http, mut https, mut report, mut grpc, mut listens) =
            (None, None, None, None, None, false);
        let ended = loop {
            match told.recv_timeout(PATIENCE.saturating_sub(began.elapsed())) {
                Ok(line) => {
                    if let Some((_, bound)) = line.split_once(" serves Riak clients on ") {
                        address = Some(bound.parse().unwrap());
                    }
                    if let Some((_, bound)) = line.split_once(" serves Riak's HTTP API on ") {
                        http = Some(bound.parse().unwrap());
                    }
                    if let Some((_, bound)) = line.split_once(" serves Riak's HTTP API over TLS on ") {
                        https = Some(bound.parse().unwrap());
                    }
                    if let Some((_, bound)) = line.split_once(" serves health and metrics on ") {
                        report = Some(bound.parse().unwrap());
                    }
                    if let Some((_, bound)) = line.split_once(" serves maps over gRPC on ") {
                        grpc = Some(bound.parse().unwrap());
                    }
                    listens |= line.starts_with("data in ");
                }
                // Startup may include a long restore, so reset the timeout while the restore makes progress.
                Err(RecvTimeoutError::Timeout) if restore_progress(log) != progress => {
                    (began, progress) = (Instant::now(), restore_progress(log));
                }
                Err(end) => break end,
            }
        };
        match address.filter(|_| listens) {
            Some(address) => {
                let (data_dir, log) = (data_dir.to_owned(), log.to_owned());
                Ok(Server { child, address, http, https, report, grpc, data_dir, log, dir: None, warns: false })
            }
            None => {
                let _ = child.kill();
                let _ = child.wait();
                let log = std::fs::read_to_string(log).unwrap();
                Err(format!("the server did not start ({ended}):\n{log}"))
            }
        }
    }

    pub fn connect(&self) -> Connection {
        Connection::open(self.address)
    }

    /// Runs a command of `ombak` against this server.
    pub fn ombak(&self, arguments: &[&str]) -> Output {
        let mut command = ombak();
        command.arg("--data-dir").arg(&self.data_dir).env("OMBAK_PBC_LISTEN", self.address.to_string());
        command.envs(self.http.map(|address| ("OMBAK_HTTP_LISTEN", address.to_string())));
        command.args(arguments).output().unwrap()
    }

    /// Runs a command, which must succeed, and returns what it prints.
    #[track_caller]
    pub fn printed(&self, arguments: &[&str]) -> String {
        let output = self.ombak(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        text(&output.stdout)
    }

    /// The output of `ombak status`, which must exit with the code for a problem.
    #[track_caller]
    pub fn failing_status(&self) -> String {
        let output = self.ombak(&["status"]);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        text(&output.stdout)
    }

    #[track_caller]
    pub fn create_type(&self, name: &str, props: &str) {
        self.printed(&["bucket-type", "create", name, &format!(r#"{{"props":{props}}}"#)]);
        self.printed(&["bucket-type", "activate", name]);
    }

    /// The current value of a metric. `name` includes the labels, as `/metrics` prints them.
    #[track_caller]
    pub fn metric(&self, name: &str) -> f64 {
        let (_, metrics) = http_get(self.report.or(self.http).unwrap(), "/metrics", &[]);
        metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).expect(name)
    }

    /// The bytes that the server has read from its `pbc` or `http` clients. This asks the control socket, because a
    /// request for `/metrics` would be counted too.
    pub fn received_bytes(&self, protocol: &str) -> usize {
        let status: serde_json::Value = serde_json::from_str(&self.printed(&["status", "--json"])).unwrap();
        let mut samples = status["metrics"]["ombak_received_bytes_total"].as_array().unwrap().iter();
        samples.find(|sample| sample["door"] == protocol).unwrap()["value"].as_u64().unwrap() as usize
    }

    /// Whether a job has taken a JavaScript engine. The first job that does so starts a child process.
    pub fn has_javascript_worker(&self) -> bool {
        Command::new("pgrep").args(["-P", &self.pid().to_string()]).output().unwrap().status.success()
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, name: &str) {
        let pid = self.pid().to_string();
        assert!(Command::new("kill").args(["-s", name, &pid]).status().unwrap().success());
    }

    /// Everything that the server has logged so far.
    pub fn log(&self) -> String {
        wait_for_log(self.pid());
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Returns the warnings and errors in the server's log. From now on, they are allowed.
    pub fn warnings(&mut self) -> Vec<String> {
        self.warns = true;
        let log = self.log();
        let warnings = log.lines().filter(|line| line.contains(" WARN ") || line.contains(" ERROR "));
        let has_few_files = rlimit::Resource::NOFILE.get_hard().unwrap() < 16_384;
        let warnings = warnings.filter(|line| !(has_few_files && line.contains(FEW_FILES)));
        warnings.filter(|line| !IGNORED_WARNINGS.iter().any(|text| line.contains(text))).map(str::to_owned).collect()
    }

    /// The lines of the log that have this text.
    pub fn logged(&self, text: &str) -> Vec<String> {
        self.log().lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    /// Checks that the log has one warning, with this text.
    #[track_caller]
    pub fn expect_warning(&mut self, text: &str) {
        let warnings = self.warnings();
        assert!(matches!(&warnings[..], [only] if only.contains(text)), "{warnings:?}");
    }

    pub fn wait(&mut self) -> ExitStatus {
        self.child.wait().unwrap()
    }

    /// Kills the server, like `kill -9`.
    pub fn kill(&mut self) {
        wait_for_log(self.pid());
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// A number of `/proc/PID/status`, in bytes. Only Linux has this file.
    pub fn memory(&self, key: &str) -> Option<u64> {
        if !cfg!(target_os = "linux") {
            skip("the memory check needs /proc");
            return None;
        }
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find(|line| line.starts_with(key)).expect(key);
        Some(line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            wait_for_log(self.pid());
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        if !self.warns && !std::thread::panicking() {
            let warnings = self.warnings();
            assert!(warnings.is_empty(), "the server warned:\n{}", warnings.join("\n"));
        }
    }
}

/// Waits until a server has written the lines that it has queued. Its log thread sleeps only when it has nothing to write,
/// or cannot write. Only Linux shows the state of that thread.
pub fn wait_for_log(pid: u32) {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let state = |stat: &PathBuf| std::fs::read_to_string(stat).ok()?.split_once("(ombak-log) ")?.1.chars().next();
    if let Some(stat) = threads.map(|thread| thread.path().join("stat")).find(|stat| state(stat).is_some()) {
        // The thread is running, waiting for the disk, or held by strace.
        wait_until("the log is written", || !matches!(state(&stat), Some('R' | 'D' | 't')));
    }
}

/// The same command, which runs after a script has set up its process.
pub fn after_shell(script: &str, program: &Command) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{script}; exec \"$0\" \"$@\"")]).arg(program.get_program()).args(program.get_args());
    for (name, value) in program.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command.current_dir("/");
    command
}

/// Creates a directory with the authority `ca`, the certificates `server` and `alice` that it has signed, and
/// `selfsigned`. Each has the files `NAME.pem` and `NAME-key.pem`.
pub fn make_certificates(dir: &Path) {
    let script = r#"
        key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        for name in ca selfsigned; do
            openssl req -x509 $key -subj /CN=$name -keyout $name-key.pem -out $name.pem
        done
        echo subjectAltName=DNS:localhost,IP:127.0.0.1 >server.ext
        echo extendedKeyUsage=clientAuth >alice.ext
        for name in server alice; do
            openssl req $key -subj /CN=$name -keyout $name-key.pem |
                openssl x509 -req -CA ca.pem -CAkey ca-key.pem -CAcreateserial -extfile $name.ext -out $name.pem
        done"#;
    std::fs::create_dir(dir).unwrap();
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "this test needs openssl: {output:?}");
}

/// The remaining work that a restore from an archive last reported in a server's log.
fn restore_progress(log: &Path) -> Option<String> {
    let log = std::fs::read_to_string(log).unwrap();
    log.lines().rev().find_map(|line| Some(line.split_once("restoring from the archive")?.1.to_owned()))
}

/// The log file of the servers on a data directory.
fn log_file(data_dir: &Path) -> std::fs::File {
    std::fs::File::options().create(true).append(true).open(data_dir.with_extension("log")).unwrap()
}

/// A pipe without a reader, as after the end of a command like `tee`.
pub fn broken_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// The command `ombak serve` on a data directory and free ports. It does not run yet.
pub fn serve(data_dir: &Path) -> Command {
    // On macOS, the default of 256 is too low for the clients of concurrent tests.
    raise_open_files_limit();
    // Earlier releases warn if others can read the data directory, and this is often the case for a copy.
    if data_dir.is_dir() {
        std::fs::set_permissions(data_dir, std::fs::Permissions::from_mode(0o700)).unwrap();
    }
    let mut command = ombak();
    command.arg("--data-dir").arg(data_dir).args(["serve", "--pbc", "127.0.0.1:0"]);
    command.env("OMBAK_GRPC_LISTEN", "127.0.0.1:0");
    command.env("OMBAK_HTTP_LISTEN", "127.0.0.1:0");
    // The defaults of these limits are too short for a busy machine. Tests of the limits set their own values.
    for limit in ["SEARCH_WAIT_MS", "MAPREDUCE_JAVASCRIPT_TIMEOUT_MS_MAX"] {
        command.env(format!("OMBAK_{limit}"), PATIENCE.as_millis().to_string());
    }
    on_cluster(&mut command, data_dir);
    command
}

/// The status and the body of a GET over HTTP.
#[track_caller]
pub fn http_get(address: SocketAddr, path: &str, headers: &[&str]) -> (u16, String) {
    let mut stream = Connection::open(address).stream;
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a whole answer");
    (head[9..12].parse().unwrap(), body.to_owned())
}

/// Makes a server use the test cluster, if there is one. A keyspace takes the place of the data directory.
fn on_cluster(command: &mut Command, data_dir: &Path) {
    let cluster = cluster_env();
    if cluster.is_empty() {
        return;
    }
    let mut hasher = DefaultHasher::new();
    data_dir.hash(&mut hasher);
    command.envs(cluster).env("OMBAK_GRPC_LISTEN", "off");
    command.env("OMBAK_CASSANDRA_KEYSPACE", format!("test_{:x}", hasher.finish()));
}

/// The configuration of the test cluster. It is empty when the tests run without one.
pub fn cluster_env() -> Vec<(String, String)> {
    let is_about_it = |(name, _): &(String, String)| {
        ["OMBAK_STORE", "OMBAK_DURABILITY"].contains(&&name[..]) || name.starts_with("OMBAK_CASSANDRA_")
    };
    std::env::vars().filter(is_about_it).collect()
}

/// A connection that can send any bytes.
pub struct Connection {
    pub stream: TcpStream,
}

/// A message: its code and payload.
pub type RawFrame = (u8, Vec<u8>);

impl Connection {
    pub fn open(address: SocketAddr) -> Connection {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_write_timeout(Some(PATIENCE)).unwrap();
        Connection { stream }
    }

    #[track_caller]
    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    #[track_caller]
    pub fn send_frame(&mut self, code: u8, payload: &[u8]) {
        self.send(&frame(code, payload));
    }

    /// Closes the sending half.
    pub fn half_close(&mut self) {
        self.stream.shutdown(Shutdown::Write).unwrap();
    }

    /// Reads the next frame; `None` if the server has closed the connection.
    #[track_caller]
    pub fn receive_or_end(&mut self) -> Option<RawFrame> {
        let mut header = [0; 5];
        if self.stream.read(&mut header[..1]).expect("a frame, or an end that is no reset") == 0 {
            return None;
        }
        self.stream.read_exact(&mut header[1..]).expect("the rest of a frame's header");
        let length = u32::from_be_bytes(header[..4].try_into().unwrap()) as usize;
        let mut payload = vec![0; length - 1];
        self.stream.read_exact(&mut payload).expect("the rest of a frame");
        Some((header[4], payload))
    }

    #[track_caller]
    pub fn receive(&mut self) -> RawFrame {
        self.receive_or_end().expect("a reply instead of the end")
    }

    #[track_caller]
    pub fn expect_end(&mut self) {
        assert_eq!(self.receive_or_end(), None, "the connection should be closed");
    }

    /// Checks that the connection still works.
    #[track_caller]
    pub fn expect_alive(&mut self) {
        assert_eq!(self.call(1, b""), (2, vec![]));
    }

    #[track_caller]
    pub fn call(&mut self, code: u8, payload: &[u8]) -> RawFrame {
        self.send_frame(code, payload);
        self.receive()
    }

    /// Sends a code and payload in hex, and returns those of the reply in hex.
    #[track_caller]
    pub fn call_hex(&mut self, request: &str) -> String {
        let request = unhex(request);
        let (code, payload) = self.call(request[0], &request[1..]);
        hex(&[&[code], payload.as_slice()].concat())
    }

    #[track_caller]
    pub fn ask(&mut self, request: &Request) -> Reply {
        let (code, payload) = self.call(request.code().number(), &request.encode());
        Reply::decode(code, payload.into()).unwrap()
    }

    /// Sends a request that must fail, and returns the text of the error.
    #[track_caller]
    pub fn refused(&mut self, request: &Request) -> String {
        match self.ask(request) {
            Reply::Error(error) => {
                assert_eq!(error.errcode, 0);
                text(&error.errmsg)
            }
            reply => panic!("{request:?} was answered by {reply:?}"),
        }
    }
}

pub fn frame(code: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(1 + payload.len()).unwrap();
    [&length.to_be_bytes()[..], &[code], payload].concat()
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads hex. Blanks are ignored.
pub fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<_> = text.chars().filter(|c| !c.is_whitespace()).map(|c| c.to_digit(16).unwrap() as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// The frame of an error reply with this text.
pub fn error_frame(text: &str) -> RawFrame {
    let mut payload = vec![0x0a, u8::try_from(text.len()).unwrap()];
    assert!(text.len() < 128, "a longer text has a longer length");
    payload.extend_from_slice(text.as_bytes());
    payload.extend_from_slice(&[0x10, 0]);
    (0, payload)
}

pub fn stop(mut server: Server) {
    server.signal("TERM");
    assert!(server.wait().success());
}
