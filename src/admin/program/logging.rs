//! Writes the log, and sets up the export of spans.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::error::Error;
use std::io::{self, IsTerminal, Write};
use std::panic::PanicHookInfo;

use crate::admin::cli::escaped;
use crate::admin::config::{Config, LogFormat};
use crate::support::telemetry::log_queue::{self, Stream};
use crate::support::telemetry::rate_limit::{LINES_MAX, admit_statement};
use tracing::{Level, Metadata};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// A listener for events or spans of the server.
type Listener = Box<dyn Layer<Registry> + Send + Sync>;

/// Lines go to standard error, because standard output is for the results of commands.
pub(super) fn set_up(config: &Config) -> Result<Traces, Box<dyn Error>> {
    let filter = EnvFilter::try_new(&config.log).map_err(|error| format!("invalid log filter: {error}"))?;
    log_queue::start().map_err(|error| format!("cannot start the log's thread: {error}"))?;
    std::panic::set_hook(Box::new(log_panic));
    let format = config.log_format;
    let lines = tracing_subscriber::fmt::layer().with_writer((move || Queued(format)).with_filter(is_written));
    // By default, the library reports its own errors directly on standard error, which may block or panic.
    let lines = lines.log_internal_errors(false);
    let lines: Listener = match config.log_format {
        LogFormat::Text => {
            lines.fmt_fields(EscapedFields).with_ansi(io::stderr().is_terminal()).with_filter(filter).boxed()
        }
        LogFormat::Json => lines.json().with_filter(filter).boxed(),
    };
    let mut listeners = vec![lines];
    let traces = Traces::begin(config, &mut listeners)?;
    tracing_subscriber::registry().with(listeners).init();
    Ok(traces)
}

/// Replaces the default hook, which blocks if standard error does.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let place = panic.location().map(ToString::to_string).unwrap_or_default();
    let message = escaped(panic.payload_as_str().unwrap_or_default().as_bytes());
    let mut text = format!("thread '{}' panicked at {place}: {message}\n", thread.name().unwrap_or_default());
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        text += &backtrace.to_string();
    }
    log_queue::write(Stream::Stderr, text.as_bytes());
    // The panic may end the process.
    log_queue::flush();
}

/// Whether an event is logged. Each statement may log only a limited number of warnings or errors per minute.
fn is_written(event: &Metadata<'_>) -> bool {
    // Cassandra adds warnings to its responses, and one read of a set with many deletions can cause hundreds.
    let is_from_cassandra = event.target().starts_with("scylla") && event.fields().field("warning").is_some();
    let lines_max = match *event.level() {
        _ if is_from_cassandra => 1,
        Level::WARN | Level::ERROR => LINES_MAX,
        // The S3 library reports each retry, but an archive logs its failures itself.
        Level::INFO => return !event.target().starts_with("object_store"),
        _ => return true,
    };
    admit_statement(event.callsite(), lines_max)
}

/// The export of spans. There is none unless `otlp_endpoint` is set.
#[cfg(feature = "otlp")]
pub(super) struct Traces(Option<crate::support::otlp::Sending>);

#[cfg(feature = "otlp")]
impl Traces {
    fn begin(config: &Config, listeners: &mut Vec<Listener>) -> Result<Self, Box<dyn Error>> {
        if config.otlp_endpoint.is_empty() {
            return Ok(Self(None));
        }
        let authorities = &config.tls_ca_file;
        let (spans, sending) = crate::support::otlp::start(crate::support::otlp::OtlpOptions {
            endpoint: config.otlp_endpoint.clone(),
            authorities: (!authorities.as_os_str().is_empty()).then(|| authorities.clone()),
            sample_one_in: config.otlp_sample_one_in,
            server_name: config.node_name.clone(),
        })?;
        listeners.push(spans.boxed());
        Ok(Self(Some(sending)))
    }

    /// Sends the last spans.
    pub(super) async fn end(self) {
        if let Some(sending) = self.0 {
            sending.end().await;
        }
    }
}

/// This program was built without the export of spans.
#[cfg(not(feature = "otlp"))]
pub(super) struct Traces;

#[cfg(not(feature = "otlp"))]
impl Traces {
    fn begin(config: &Config, _: &mut Vec<Listener>) -> Result<Self, Box<dyn Error>> {
        let refusal = "otlp_endpoint is set, but this program was built without the `otlp` feature";
        if config.otlp_endpoint.is_empty() { Ok(Self) } else { Err(refusal.into()) }
    }

    pub(super) async fn end(self) {}
}

/// Writes the message and the fields of an event with escapes for control characters. Any of them may have a client's text.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escaped(text.as_bytes()))
    }
}

/// Passes events to the log queue. Each write is a whole event.
struct Queued(LogFormat);

impl Write for Queued {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        match self.0 {
            LogFormat::Text => log_queue::write(Stream::Stderr, event),
            // JSON allows some control characters in strings.
            LogFormat::Json => log_queue::write(Stream::Stderr, (escaped(event.trim_ascii_end()) + "\n").as_bytes()),
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The log is global, so this test starts itself again as a child process.
    #[test]
    fn repeated_warnings_are_limited_and_the_last_lines_survive_a_panic() {
        const CHILD: &str = "LOGGING_TEST_CHILD";
        if std::env::var_os(CHILD).is_some() {
            set_up(&Config::default()).unwrap();
            for _ in 0..3000 {
                tracing::warn!("a frequent warning");
                tracing::info!("an ordinary line");
            }
            tracing::warn!("a rare warning");
            drop(std::panic::catch_unwind(|| panic!("first\nsecond")));
            // Like an abort, this ends the process without waiting for the queue.
            std::process::exit(0);
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", std::thread::current().name().unwrap()]).env(CHILD, "1");
        let log = String::from_utf8(child.output().unwrap().stderr).unwrap();
        let counts = ["a frequent warning", "an ordinary line", "a rare warning", "first\\nsecond"];
        assert_eq!(counts.map(|text| log.matches(text).count()), [LINES_MAX as usize, 3000, 1, 1]);
    }
}
