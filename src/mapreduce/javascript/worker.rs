//! Runs interpreters in child processes, which can be killed. A thread cannot be stopped while it is in a built-in
//! function of QuickJS, and such a call can take hours.
//!
//! A worker is this program with a socket as its input and output. It sends an empty line when it is ready. Then it
//! answers each line with a [`Batch`] by a line with an [`ScriptOutcome`], both in JSON.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;

use super::interpreter::{self, Batch, STACK_BYTES_MAX, ScriptOutcome};

/// The argument that makes the program a worker.
const ARGUMENT: &str = "--javascript-worker";
/// How often the server checks whether it should go on waiting for a worker.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Whether this program can be started as a worker.
static IS_HOST: AtomicBool = AtomicBool::new(false);

/// Lets JavaScript phases run in child processes of this program. Call it first in `main`. In such a child it does the
/// work, and returns the code with which `main` must end.
///
/// Without this call, phases run on threads, where built-in functions can overrun the time limit.
pub(crate) fn host_javascript_workers() -> Option<ExitCode> {
    IS_HOST.store(true, Ordering::Relaxed);
    let is_worker = std::env::args_os().skip(1).eq([ARGUMENT]);
    is_worker.then(|| if serve().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The life of a worker. This thread only reads, so the process ends with the server even in the middle of a batch.
fn serve() -> io::Result<()> {
    let (sender, batches) = mpsc::channel::<Batch>();
    std::thread::Builder::new().stack_size(4 * STACK_BYTES_MAX).spawn(move || {
        io::stdout().write_all(b"\n")?;
        batches.iter().try_for_each(|batch| io::stdout().write_all(&line(&interpreter::run(&batch, || false))?))
    })?;
    io::stdin().lines().try_for_each(|line| sender.send(serde_json::from_str(&line?)?).map_err(io::Error::other))
}

fn line(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// The idle workers. There are at most as many as have run at the same time.
#[derive(Clone, Debug)]
pub(super) struct Workers(Arc<Mutex<Vec<Worker>>>);

impl Workers {
    /// `None` if this program cannot be a worker.
    pub(super) fn new() -> Option<Self> {
        IS_HOST.load(Ordering::Relaxed).then(|| Self(Arc::default()))
    }

    /// Runs a batch, and blocks meanwhile. `None` if its time is over, or nobody waits for it.
    pub(super) fn run(
        &self,
        batch: &Batch,
        timeout: Duration,
        is_abandoned: impl Fn() -> bool,
    ) -> Option<ScriptOutcome> {
        match self.try_run(batch, timeout, is_abandoned) {
            Ok(outcome) => Some(outcome),
            Err(error) if error.kind() == ErrorKind::TimedOut => None,
            Err(error) => {
                tracing::warn!(%error, "a JavaScript worker failed");
                Some(ScriptOutcome {
                    results: Vec::new(),
                    failure: Some(format!("the JavaScript worker failed: {error}")),
                })
            }
        }
    }

    fn try_run(&self, batch: &Batch, timeout: Duration, is_abandoned: impl Fn() -> bool) -> io::Result<ScriptOutcome> {
        let idle = self.0.lock().pop();
        let alive = idle.and_then(|mut worker| matches!(worker.process.try_wait(), Ok(None)).then_some(worker));
        let mut worker = alive.map_or_else(|| Worker::start(&is_abandoned), Ok)?;
        worker.send(&line(batch)?, &is_abandoned)?;
        let began = Instant::now();
        let outcome = serde_json::from_slice(&worker.receive(|| is_abandoned() || began.elapsed() >= timeout)?)?;
        self.0.lock().push(worker);
        Ok(outcome)
    }
}

/// A child process. It is killed when this is dropped.
#[derive(Debug)]
struct Worker {
    process: Child,
    socket: BufReader<UnixStream>,
}

impl Worker {
    fn start(ends: impl Fn() -> bool) -> io::Result<Self> {
        let (near, far) = UnixStream::pair()?;
        near.set_read_timeout(Some(POLL_INTERVAL))?;
        near.set_write_timeout(Some(POLL_INTERVAL))?;
        // This path still names the running program after an upgrade has replaced its file.
        let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
        let process = Command::new(program)
            .arg0("ombak")
            .arg(ARGUMENT)
            .stdin(OwnedFd::from(far.try_clone()?))
            .stdout(OwnedFd::from(far))
            // Ctrl-C is for the server, which lets running jobs finish.
            .process_group(0)
            .spawn()?;
        let mut worker = Self { process, socket: BufReader::new(near) };
        worker.receive(ends)?;
        Ok(worker)
    }

    fn send(&mut self, mut bytes: &[u8], ends: impl Fn() -> bool) -> io::Result<()> {
        while !bytes.is_empty() {
            bytes = bytes.get(retry(|| self.socket.get_mut().write(bytes), &ends)?..).unwrap_or_default();
        }
        Ok(())
    }

    fn receive(&mut self, ends: impl Fn() -> bool) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        retry(|| self.socket.read_until(b'\n', &mut line), ends)?;
        if line.ends_with(b"\n") { Ok(line) } else { Err(io::Error::other("the worker process has ended")) }
    }
}

/// Repeats a read or write that finds the worker busy, until `ends` says so.
fn retry(mut transfer: impl FnMut() -> io::Result<usize>, ends: impl Fn() -> bool) -> io::Result<usize> {
    loop {
        match transfer() {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            done => return done,
        }
        if ends() {
            return Err(ErrorKind::TimedOut.into());
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // These fail only if the process is gone.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
