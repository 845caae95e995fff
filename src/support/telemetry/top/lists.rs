//! Builds the lists of a snapshot from metrics, counts and connections.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::busiest::{Origin, Target};
use super::sketch::Sketch;
use super::snapshot::{
    BackgroundWork, Busy, ClientGroup, NamedRate, ROWS_MAX, Rate, RequestRate, RunningRequest, name_text,
};
use crate::support::sorting::DynSort;
use crate::support::telemetry::histogram::Distribution;
use crate::support::telemetry::measure::{Measure, Value};
use crate::support::telemetry::metrics::{self, Metric};
use crate::support::telemetry::{clients, registry};

/// The gauges of pending background work.
static BACKLOGS: [(&Metric, &str); 7] = [
    (&metrics::STORE_NEW_RUNS, "runs of new tables awaiting compaction"),
    (&metrics::STORE_SWEEPS_PENDING, "large removals"),
    (&metrics::STORE_CLEANUPS_PENDING, "objects awaiting a tombstone cleanup"),
    (&metrics::TOMBSTONES_WAITING, "tombstones awaiting removal"),
    (&metrics::ARCHIVE_BACKLOG_BYTES, "bytes awaiting upload to the archive"),
    (&metrics::STANDBY_BEHIND, "Atomix map changes awaiting a standby"),
    (&metrics::MAPREDUCE_JOBS_RUNNING, "MapReduce jobs"),
];

/// The metrics at the start and at the end of a sample.
pub(super) struct Interval {
    pub(super) before: Vec<Measure>,
    pub(super) after: Vec<Measure>,
    pub(super) seconds: f64,
}

impl Interval {
    pub(super) fn per_second(&self, count: u64) -> f64 {
        (count as f64 / self.seconds * 10.0).round() / 10.0
    }

    /// What each series of a histogram has gained.
    fn gains<'a>(&'a self, metric: &'a Metric) -> impl Iterator<Item = (&'a Measure, Distribution)> {
        self.after.iter().filter(move |after| after.metric == metric).filter_map(move |after| {
            let Value::Distribution(now) = &after.value else { return None };
            let before = self.before.iter().find(|before| before.metric == metric && before.labels == after.labels);
            match before.map(|before| &before.value) {
                Some(Value::Distribution(before)) => Some((after, now.since(before))),
                _ => Some((after, now.clone())),
            }
        })
    }

    /// The last value of each series of a gauge.
    pub(super) fn gauges<'a>(&'a self, metric: &'a Metric) -> impl Iterator<Item = u64> {
        let series = self.after.iter().filter(move |measure| measure.metric == metric);
        series.filter_map(|measure| if let Value::Number(number) = measure.value { Some(number) } else { None })
    }

    fn rate(&self, times: &Distribution) -> Rate {
        let percentile = |percent| (times.count() > 0).then(|| times.us_of(percent));
        Rate { per_second: self.per_second(times.count()), p50_us: percentile(50), p99_us: percentile(99) }
    }

    pub(super) fn syncs(&self) -> Option<Rate> {
        self.gains(&metrics::STORE_SYNC_DURATION).next().map(|(_, times)| self.rate(&times))
    }

    /// The rate of all client requests, and those of the most frequent kinds.
    pub(super) fn requests(&self) -> (RequestRate, Vec<NamedRate>) {
        let mut total = (Distribution::default(), 0);
        let mut kinds = BTreeMap::<_, (Distribution, u64)>::new();
        for (measure, gained) in self.gains(&metrics::REQUEST_DURATION) {
            let [protocol, request, outcome] = &measure.labels[..] else { continue };
            if protocol == "control" || gained.count() == 0 {
                continue;
            }
            for (times, errors) in [&mut total, kinds.entry((protocol, request)).or_default()] {
                times.join(&gained);
                *errors += if outcome == "error" { gained.count() } else { 0 };
            }
        }
        let rate = |(times, errors): &(Distribution, u64)| RequestRate {
            rate: self.rate(times),
            errors_per_second: self.per_second(*errors),
        };
        let mut kinds: Vec<_> = kinds.into_iter().collect();
        kinds.dyn_sort_by_key(|(_, (times, _))| Reverse(times.count()));
        let kinds = kinds.iter().take(ROWS_MAX).map(|((protocol, request), counted)| NamedRate {
            protocol: protocol.to_string(),
            request: request.to_string(),
            rate: rate(counted),
        });
        (rate(&total), kinds.collect())
    }

    pub(super) fn busiest(&self, counted: Sketch<Target>) -> Vec<Busy> {
        let busy = |(Target { bucket, key, is_atomix }, count)| Busy {
            bucket,
            key,
            atomix: is_atomix,
            per_second: self.per_second(count),
        };
        counted.into_sorted().into_iter().take(ROWS_MAX).map(busy).collect()
    }

    /// The number of connections, and the clients with the most requests. A client may have disconnected since.
    pub(super) fn clients(&self, counted: Sketch<Origin>) -> (u64, Vec<ClientGroup>) {
        let mut groups = BTreeMap::<Origin, (u64, u64)>::new();
        for (origin, requests) in counted.into_sorted() {
            groups.entry(origin).or_default().0 += requests;
        }
        let mut total = 0;
        for client in clients::connected() {
            groups.entry(Origin::of(client.protocol, client.peer, client.user().as_deref())).or_default().1 += 1;
            total += 1;
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.dyn_sort_by_key(|(_, counts)| Reverse(*counts));
        let group = |(Origin { address, user, protocol }, (requests, connections))| ClientGroup {
            address: address.map(|address| address.to_string()),
            user,
            protocol: protocol.to_owned(),
            connections,
            per_second: self.per_second(requests),
        };
        (total, groups.into_iter().take(ROWS_MAX).map(group).collect())
    }

    pub(super) fn background(&self) -> Vec<BackgroundWork> {
        let jobs = registry::entries::<registry::Job>().into_iter().map(|registry::Job(name, began)| BackgroundWork {
            name: name.to_owned(),
            seconds: Some(began.elapsed().as_secs_f64()),
            count: None,
        });
        let unready = self.gauges(&metrics::SEARCH_READY).filter(|is_ready| *is_ready == 0).count() as u64;
        let backlogs = BACKLOGS.iter().map(|(metric, name)| (*name, self.gauges(metric).sum()));
        let backlogs = [("search indexes building or failed", unready)].into_iter().chain(backlogs);
        let backlog = |(name, count): (&str, u64)| {
            (count > 0).then(|| BackgroundWork { name: name.to_owned(), seconds: None, count: Some(count) })
        };
        jobs.chain(backlogs.filter_map(backlog)).collect()
    }
}

/// The oldest requests that are running.
pub(super) fn running() -> Vec<RunningRequest> {
    let mut oldest = Vec::new();
    for client in clients::connected() {
        for request in client.requests() {
            let at = oldest.partition_point(|(_, other): &(_, clients::ActiveRequest)| other.began <= request.began);
            oldest.insert(at, (client.clone(), request));
            oldest.truncate(ROWS_MAX);
        }
    }
    let oldest = oldest.into_iter().map(|(client, request)| RunningRequest {
        seconds: request.began.elapsed().as_secs_f64(),
        protocol: client.protocol.to_owned(),
        request: request.kind.name(),
        client: client.peer.map(|peer| peer.to_string()),
        user: request.user.or_else(|| client.user()).map(|user| name_text(user.as_bytes())),
        bucket: request.bucket,
        waits_for_durability: request.waits_for_durability,
    });
    oldest.collect()
}
