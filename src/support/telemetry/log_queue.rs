//! Writes a server's standard error and standard output from a separate thread, so that a stalled reader or disk blocks
//! nothing else. Lines keep their order across both streams. Lines that do not fit into the queue are dropped.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use super::measure::Measure;
use super::metrics;

const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The memory that a queued line needs in addition to its text.
const LINE_OVERHEAD_BYTES: usize = 64;
/// How long an exit or a panic waits for the queued lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(1);
const STACK_BYTES: usize = 256 * 1024;

static WRITER: OnceLock<(Sender<Line>, Thread)> = OnceLock::new();
/// Includes the line that is being written.
static QUEUED_BYTES: AtomicUsize = AtomicUsize::new(0);
static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);
static REPEATED_LINES: AtomicU64 = AtomicU64::new(0);
/// Whether a flush has timed out, and no line has been written since.
static IS_BLOCKED: AtomicBool = AtomicBool::new(false);

type Line = (Stream, Box<[u8]>);

#[derive(Clone, Copy)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

/// Writes without the standard library's lock, which a blocked write would hold forever.
struct Unlocked(Stream);

impl Write for Unlocked {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(match self.0 {
            Stream::Stdout => rustix::io::write(io::stdout(), bytes),
            Stream::Stderr => rustix::io::write(io::stderr(), bytes),
        }?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the thread. Until then, [`write`] writes directly.
pub(crate) fn start() -> io::Result<()> {
    let (sender, lines) = mpsc::channel();
    let writer = thread::Builder::new().name("ombak-log".into()).stack_size(STACK_BYTES);
    let writer = writer.spawn(move || write_queued(&lines))?;
    WRITER.get_or_init(|| (sender, writer.thread().clone()));
    Ok(())
}

/// Writes a line, which includes its line break. Errors are ignored, because the server must outlive its log's reader.
pub(crate) fn write(stream: Stream, line: &[u8]) {
    let Some((sender, writer)) = WRITER.get() else { return drop(Unlocked(stream).write_all(line)) };
    let reserve = |queued| Some(queued + line.len() + LINE_OVERHEAD_BYTES).filter(|bytes| *bytes <= QUEUE_BYTES_MAX);
    if QUEUED_BYTES.try_update(SeqCst, SeqCst, reserve).is_ok() {
        drop(sender.send((stream, line.into())));
        writer.unpark();
    } else {
        DROPPED_LINES.fetch_add(1, SeqCst);
    }
}

/// Waits until the queue is empty, but only briefly. It does not wait again for an output that is still blocked.
pub(crate) fn flush() {
    let began = Instant::now();
    while QUEUED_BYTES.load(SeqCst) > 0 && !IS_BLOCKED.load(SeqCst) {
        if began.elapsed() >= FLUSH_TIMEOUT {
            return IS_BLOCKED.store(true, SeqCst);
        }
        thread::sleep(FLUSH_POLL_INTERVAL);
    }
}

fn write_queued(lines: &Receiver<Line>) {
    let mut reported = 0;
    loop {
        // The queue has no lock, so this thread sleeps only if the queue is empty or the output is blocked. The server tests
        // rely on that before they read the log.
        let Ok((stream, line)) = lines.try_recv() else {
            thread::park();
            continue;
        };
        if Unlocked(stream).write_all(&line).is_err() {
            DROPPED_LINES.fetch_add(1, SeqCst);
        } else if matches!(stream, Stream::Stderr) && QUEUED_BYTES.load(SeqCst) < QUEUE_BYTES_MAX / 2 {
            let lines = DROPPED_LINES.load(SeqCst) - reported;
            reported += lines;
            if lines > 0 {
                tracing::warn!(lines, "log lines were dropped because the output was blocked");
            }
        }
        IS_BLOCKED.store(false, SeqCst);
        QUEUED_BYTES.fetch_sub(line.len() + LINE_OVERHEAD_BYTES, SeqCst);
    }
}

/// Counts a warning that was left out because it is repeated too often.
pub(crate) fn note_repeated() {
    REPEATED_LINES.fetch_add(1, SeqCst);
}

pub(super) fn measures() -> [Measure; 2] {
    [("blocked", &DROPPED_LINES), ("repeated", &REPEATED_LINES)]
        .map(|(reason, lines)| Measure::labelled(&metrics::LOG_LINES_DROPPED, reason, lines.load(SeqCst)))
}
