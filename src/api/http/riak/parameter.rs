//! The parameters of URLs for quorums, switches and times.

use std::time::Duration;

use bytes::Bytes;

use super::error::HttpRefusal;
use crate::api::http::request::Head;
use crate::domain::props::SyncOnWrite;
use crate::domain::quorum::Quorum;
use crate::engine::{ReadOptions, WriteOptions};
use crate::support::erlang::print::string;

/// The demands of a request on the replicas. The bucket's properties replace missing ones.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Replicas {
    pub(super) read: ReadOptions,
    pub(super) write: WriteOptions,
    pub(super) rw: Option<Quorum>,
    /// The number of distinct nodes that must confirm a read. It may depend on the number of replicas.
    read_confirms: Option<Quorum>,
    pub(super) sync_on_write: Option<SyncOnWrite>,
}

impl Replicas {
    /// The demands for a read of an object with `n_val` replicas.
    pub(super) fn of_read(&self, n_val: u32) -> ReadOptions {
        ReadOptions { node_confirms: self.read_confirms.and_then(|confirms| confirms.replicas(n_val)), ..self.read }
    }
}

/// Reads parameters, and collects their errors. Each error is a line.
pub(super) struct Reader<'a> {
    head: &'a Head,
    faults: String,
}

impl<'a> Reader<'a> {
    pub(super) fn new(head: &'a Head) -> Self {
        Self { head, faults: String::new() }
    }

    /// Reads the quorums and switches of requests for objects.
    pub(super) fn replicas(&mut self) -> Replicas {
        let mut replicas = Replicas::default();
        replicas.read.r = self.quorum("r");
        replicas.write.w = self.quorum("w");
        replicas.write.dw = self.quorum("dw");
        replicas.rw = self.quorum("rw");
        let pr = self.quorum("pr");
        replicas.read.pr = pr;
        replicas.write.pw = self.quorum("pw");
        replicas.read_confirms = self.quorum("node_confirms");
        replicas.write.node_confirms = replicas.read_confirms;
        // This has no effect, because there is only one store.
        self.boolean("basic_quorum");
        replicas.read.notfound_ok = self.boolean("notfound_ok");
        replicas
    }

    /// Reads a number of replicas, or a word for one.
    pub(super) fn quorum(&mut self, name: &str) -> Option<Quorum> {
        let value = self.head.parameter(name)?;
        let quorum = match &value[..] {
            b"one" => Some(Quorum::ONE),
            b"quorum" => Some(Quorum::QUORUM),
            b"all" => Some(Quorum::ALL),
            b"default" => Some(Quorum::DEFAULT),
            // Numbers below zero mean zero. The greatest numbers stand for the words.
            _ => integer(value).map(|number| Quorum(number.clamp(0, i64::from(Quorum::DEFAULT.0 - 1)) as u32)),
        };
        if quorum.is_none() {
            let words = "must be an integer or one of the following words: 'one', 'quorum' or 'all'";
            self.fault(format_args!("{name} query parameter {words}"));
        }
        quorum
    }

    /// Reads a switch. With `default`, it counts as missing.
    pub(super) fn boolean(&mut self, name: &str) -> Option<bool> {
        let value = self.head.parameter(name)?;
        match &value.to_ascii_lowercase()[..] {
            b"true" => Some(true),
            b"false" => Some(false),
            b"default" => None,
            _ => {
                self.fault(format_args!("{name} query parameter must be true or false"));
                None
            }
        }
    }

    /// Reads the timeout of a request for a data type. With zero, it counts as missing.
    pub(super) fn patience(&mut self) -> Option<Duration> {
        let value = self.head.parameter("timeout")?;
        let must = "timeout query parameter must be an integer greater than 0";
        let text = String::from_utf8_lossy(value);
        match integer(value).map(u64::try_from) {
            Some(Ok(ms)) => return Some(Duration::from_millis(ms)).filter(|patience| !patience.is_zero()),
            Some(Err(_)) => self.fault(format_args!("{must} (or 0 for disabled), {text} is invalid")),
            None => self.fault(format_args!("{must}, {text} is invalid")),
        }
        None
    }

    /// Reads whether a write must be on disk.
    pub(super) fn sync_on_write(&mut self) -> Option<SyncOnWrite> {
        let value = self.head.parameter("sync_on_write")?.to_ascii_lowercase();
        let found = SyncOnWrite::VALUES.into_iter().find(|when| when.name().as_bytes() == value);
        if found.is_none() && value != b"default" {
            let words = "must be one of the following words: [default,backend,one,all]";
            self.fault(format_args!("sync_on_write query parameter {words}"));
        }
        found
    }

    /// Adds an error.
    pub(super) fn fault(&mut self, text: std::fmt::Arguments<'_>) {
        self.faults.push_str(&text.to_string());
        self.faults.push('\n');
    }

    /// # Errors
    /// When any parameter was invalid.
    pub(super) fn finish(self) -> Result<(), HttpRefusal> {
        if self.faults.is_empty() { Ok(()) } else { Err(HttpRefusal::malformed(self.faults)) }
    }
}

/// The timeout of a request for an object, a listing or a query.
///
/// # Errors
/// When it is not a number. Each resource has its own `ending` for the text.
pub(super) fn timeout(head: &Head, ending: &str) -> Result<Option<Duration>, HttpRefusal> {
    let Some(value) = head.parameter("timeout") else { return Ok(None) };
    match integer(value).map(u64::try_from) {
        Some(Ok(ms)) => Ok(Some(Duration::from_millis(ms))),
        _ => Err(HttpRefusal::malformed(format!("Bad timeout value {}{ending}", printed(value)))),
    }
}

/// A whole number, which may have a sign. If it is out of range, the nearest possible number counts.
pub(super) fn integer(text: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(text).ok()?;
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(text.parse().unwrap_or(if text.starts_with('-') { i64::MIN } else { i64::MAX }))
}

/// The text in Erlang's notation. An empty text is printed as an empty list.
pub(super) fn printed(text: &Bytes) -> String {
    if text.is_empty() { "[]".into() } else { string(&String::from_utf8_lossy(text)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(query: &str) -> Head {
        Head::of("GET", &format!("/x?{query}"), &[])
    }

    #[test]
    fn quorums_are_words_or_numbers() {
        for (value, expected) in [
            ("one", Some(Quorum::ONE)),
            ("default", Some(Quorum::DEFAULT)),
            ("3", Some(Quorum(3))),
            ("-1", Some(Quorum(0))),
            ("99999999999999999999", Some(Quorum(Quorum::DEFAULT.0 - 1))),
            ("ALL", None),
            ("1.5", None),
            ("", None),
        ] {
            let head = head(&format!("r={value}"));
            let mut reader = Reader::new(&head);
            assert_eq!(reader.quorum("r"), expected, "{value}");
            assert_eq!(reader.finish().is_ok(), expected.is_some(), "{value}");
        }
    }

    #[test]
    fn every_fault_has_its_line() {
        let head = head("pr=x&r=y&notfound_ok=1&sync_on_write=x&node_confirms=all");
        let mut reader = Reader::new(&head);
        let replicas = reader.replicas();
        assert_eq!(replicas.of_read(3).node_confirms, Some(3));
        reader.sync_on_write();
        let text = reader.finish().unwrap_err().to_string();
        let names: Vec<_> = text.lines().map(|line| line.split(' ').next().unwrap()).collect();
        assert_eq!(names, ["r", "pr", "notfound_ok", "sync_on_write"]);
    }

    #[test]
    fn times_are_printed_back_where_they_are_none() {
        assert_eq!(timeout(&head("timeout=5"), "\n").unwrap(), Some(Duration::from_millis(5)));
        for (value, printed) in [("x", "\"x\""), ("", "[]"), ("1.5", "\"1.5\""), ("-1", "\"-1\"")] {
            let text = timeout(&head(&format!("timeout={value}")), "\n").unwrap_err().to_string();
            assert_eq!(text, format!("Bad timeout value {printed}\n"));
        }
    }
}
