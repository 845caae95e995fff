//! Counts requests and their durations, by their names.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use parking_lot::Mutex;

use super::histogram::{Distribution, Histogram};
use super::measure::Measure;
use super::operation::Operation;
use super::work::Work;
use super::{metrics, tally};

/// The greatest number of request names. The names come from the program, never from clients.
const KINDS_MAX: usize = 256;

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestOutcome {
    /// The request got an answer.
    Ok,
    /// The request got an error.
    Error,
    /// The request got a stream of answers.
    Stream,
}

impl RequestOutcome {
    const ALL: [Self; 3] = [Self::Ok, Self::Error, Self::Stream];

    /// The name of the outcome in metrics and spans.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Error => "error",
            Self::Stream => "stream",
        }
    }

    /// `Ok` or `Error`.
    pub(crate) fn of(is_ok: bool) -> Self {
        if is_ok { Self::Ok } else { Self::Error }
    }
}

/// The front end and the name of each kind of request. The index is the number of the kind.
static NAMES: Mutex<Vec<(&'static str, String)>> = Mutex::new(Vec::new());
static TIMES: Histogram<{ KINDS_MAX * RequestOutcome::ALL.len() }> = Histogram::new();
static DURABILITY_WAITS: Histogram = Histogram::new();

/// The number of a kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestKind(pub(super) u16);

impl RequestKind {
    /// The kind with this front end and name. Front ends should call this once for each kind.
    pub(crate) fn new(protocol: &'static str, name: impl Into<String>) -> Self {
        let (mut names, name) = (NAMES.lock(), name.into());
        let known = names.iter().position(|known| known.0 == protocol && known.1 == name);
        let number = known.unwrap_or_else(|| {
            // If there were more names, they would share the last kind.
            if names.len() < KINDS_MAX {
                names.push((protocol, name));
            }
            names.len() - 1
        });
        Self(number as u16)
    }

    pub(super) fn name(self) -> String {
        let names = NAMES.lock();
        names.get(usize::from(self.0)).map(|(_, name)| name.clone()).unwrap_or_default()
    }
}

/// The kinds of requests of a front end.
pub(crate) struct RequestKinds {
    kinds: HashMap<&'static str, RequestKind>,
    other: RequestKind,
}

impl RequestKinds {
    /// The kinds with these names.
    pub(crate) fn new(protocol: &'static str, names: impl IntoIterator<Item = &'static str>) -> Self {
        let kinds = names.into_iter().map(|name| (name, RequestKind::new(protocol, name))).collect();
        Self { kinds, other: RequestKind::new(protocol, "unknown") }
    }

    /// The kind with this name. All unknown names share one kind.
    pub(crate) fn named(&self, name: &str) -> RequestKind {
        self.kinds.get(name).copied().unwrap_or(self.other)
    }
}

/// Measures the duration of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meter {
    kind: RequestKind,
    began: Instant,
}

impl Meter {
    /// Measures a request that `began` then.
    pub(crate) fn begin(kind: RequestKind, began: Instant) -> Self {
        Self { kind, began }
    }

    /// Notes that the request has had its answer since `at`. The caller keeps the result until the answer may leave.
    pub(crate) fn answered(self, at: Instant, outcome: RequestOutcome, work: &Work) -> Answered {
        let write = work.write.filter(|_| outcome == RequestOutcome::Ok);
        Answered { meter: self, outcome, write, at, left: Some(at) }
    }
}

/// A request with an answer. The request is counted when this is dropped.
#[derive(Debug)]
pub(crate) struct Answered {
    meter: Meter,
    outcome: RequestOutcome,
    write: Option<Operation>,
    at: Instant,
    /// The time since which the answer may leave. `None` while it waits.
    left: Option<Instant>,
}

impl Answered {
    /// Notes that the answer has to wait for the disk. Other answers leave at once.
    pub(crate) fn wait(&mut self) {
        self.left = None;
    }

    /// Notes that the answer may leave since `at`. Without this, the clock is read when this is dropped, which is not
    /// cheap compared with a small request.
    pub(crate) fn leave(mut self, at: Instant) {
        self.left = Some(at);
    }
}

impl Drop for Answered {
    fn drop(&mut self) {
        let left = self.left.unwrap_or_else(Instant::now);
        let took = left.saturating_duration_since(self.meter.began);
        TIMES.add_time(usize::from(self.meter.kind.0) * RequestOutcome::ALL.len() + self.outcome as usize, took);
        if let Some(write) = self.write {
            tally::note_answered(write, took);
        }
        if left > self.at {
            DURABILITY_WAITS.add_time(0, left.saturating_duration_since(self.at));
        }
    }
}

/// The requests since the start.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// The number of all requests to each front end, and that of those with an error.
    pub(crate) protocols: BTreeMap<&'static str, (u64, u64)>,
    pub(crate) times: Distribution,
}

/// Adds up the requests to some front ends, except those of some kinds.
pub(crate) fn totals(counted: &[&str], except: &[RequestKind]) -> Totals {
    let protocols: Vec<_> = NAMES.lock().iter().map(|(protocol, _)| *protocol).collect();
    let mut totals = Totals::default();
    let is_counted =
        |(kind, protocol): &(usize, &str)| counted.contains(protocol) && !except.contains(&RequestKind(*kind as u16));
    for (kind, protocol) in protocols.into_iter().enumerate().filter(is_counted) {
        let (all, errors) = totals.protocols.entry(protocol).or_default();
        for outcome in RequestOutcome::ALL {
            let times = TIMES.read(kind * RequestOutcome::ALL.len() + outcome as usize);
            *all += times.count();
            *errors += if outcome == RequestOutcome::Error { times.count() } else { 0 };
            totals.times.join(&times);
        }
    }
    totals
}

/// The metrics of all requests that have come.
pub(super) fn measures() -> Vec<Measure> {
    let names = NAMES.lock().clone();
    let mut measures = vec![Measure::new(&metrics::DURABILITY_WAIT, DURABILITY_WAITS.read(0))];
    for (kind, (protocol, name)) in names.into_iter().enumerate() {
        for outcome in RequestOutcome::ALL {
            let times = TIMES.read(kind * RequestOutcome::ALL.len() + outcome as usize);
            if times.count() > 0 {
                let labels = vec![protocol.into(), name.clone().into(), outcome.name().into()];
                measures.push(Measure { metric: &metrics::REQUEST_DURATION, labels, value: times.into() });
            }
        }
    }
    measures
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::support::telemetry::measure::Value;

    #[test]
    fn requests_are_counted_by_protocol_name_and_outcome() {
        let kinds = RequestKinds::new("a protocol", ["first", "second"]);
        assert_eq!(kinds.named("first"), RequestKind::new("a protocol", "first"));
        assert_eq!(kinds.named("what a client sends"), kinds.named("what another one sends"));
        let began = Instant::now().checked_sub(Duration::from_secs(2)).unwrap();
        let meter = Meter::begin(kinds.named("second"), began);
        let mut answered = meter.answered(Instant::now(), RequestOutcome::Error, &Work::default());
        answered.wait();
        drop(answered);
        let measured = measures();
        let of_protocol: Vec<_> = measured
            .iter()
            .filter(|measure| measure.labels.first().is_some_and(|protocol| protocol == "a protocol"))
            .collect();
        let [Measure { labels, value: Value::Distribution(times), .. }] = of_protocol[..] else {
            panic!("{of_protocol:?}")
        };
        assert_eq!(labels[1..], ["second", "error"]);
        assert!(times.count() == 1 && times.seconds() >= 2.0);
        assert!(matches!(&measured[0].value, Value::Distribution(waits) if waits.count() >= 1));
    }
}
