//! Writes the log, and sets up the export of spans.

use std::error::Error;
use std::io::{self, IsTerminal, Write};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::admin::cli::escaped;
use crate::admin::config::{Config, LogFormat};
use tracing::Metadata;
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
    let lines = tracing_subscriber::fmt::layer().with_writer((|| Lossy(io::stderr())).with_filter(is_written));
    // By default, the library reports its own errors on standard error. If nobody reads that, it panics.
    let lines = lines.log_internal_errors(false);
    let lines: Listener = match config.log_format {
        LogFormat::Text => {
            lines.fmt_fields(EscapedFields).with_ansi(io::stderr().is_terminal()).with_filter(filter).boxed()
        }
        LogFormat::Json => {
            let writer = (|| EscapedJson(Lossy(io::stderr()))).with_filter(is_written);
            lines.json().with_writer(writer).with_filter(filter).boxed()
        }
    };
    let mut listeners = vec![lines];
    let traces = Traces::begin(config, &mut listeners)?;
    tracing_subscriber::registry().with(listeners).init();
    Ok(traces)
}

/// Whether an event gets its line. Cassandra adds warnings to its answers, and one read of a set with many deletions can
/// cause hundreds. So only one of them is written in a minute. The library for S3 tells of each retry, but an archive
/// logs its failures itself.
fn is_written(event: &Metadata<'_>) -> bool {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    if event.target().starts_with("object_store") && *event.level() == tracing::Level::INFO {
        return false;
    }
    if !event.target().starts_with("scylla") || event.fields().field("warning").is_none() {
        return true;
    }
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let is_due = last.is_none_or(|last| last.elapsed() >= Duration::from_secs(60));
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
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

/// Escapes the control characters that JSON allows in strings. Each write is a whole event.
struct EscapedJson<W>(W);

impl<W: Write> Write for EscapedJson<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        self.0.write_all((escaped(event.trim_ascii_end()) + "\n").as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// A writer that ignores all errors. If the reader of the output ends, as `tee` does on a full disk, the server must go
/// on.
struct Lossy<W>(W);

impl<W: Write> Write for Lossy<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let _ = self.0.write_all(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        let _ = self.0.flush();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts a number of bytes, and then no more.
    struct Filling(Vec<u8>, usize);

    impl Write for Filling {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let room = self.1 - self.0.len();
            if room == 0 {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            let taken = &bytes[..room.min(bytes.len())];
            self.0.extend_from_slice(taken);
            Ok(taken.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    }

    #[test]
    fn what_cannot_be_written_is_dropped() {
        let mut lines = Lossy(Filling(Vec::new(), 6));
        for line in ["one\n", "two\n", "three\n"] {
            assert_eq!(lines.write(line.as_bytes()).unwrap(), line.len());
            lines.write_all(line.as_bytes()).unwrap();
            lines.flush().unwrap();
        }
        assert_eq!(lines.0.0, b"one\non");
    }
}
