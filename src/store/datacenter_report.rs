//! Describes the state of other datacenters for `ombak status`, metrics and backups.

use std::time::{Duration, UNIX_EPOCH};

use super::{DatacenterStatus, Scan};
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

impl DatacenterStatus {
    /// One notice for each other datacenter.
    pub(crate) fn notices(&self) -> Vec<Notice> {
        let notice = |other: &String| {
            let (name, state) = (format!("datacenter {other}"), self.state_of(other));
            match self.is_behind {
                true => Notice { name, text: self.completeness(), problem: Some(state) },
                false => Notice { name, text: state, problem: None },
            }
        };
        self.others.iter().map(notice).collect()
    }

    pub(crate) fn measures(&self) -> [Measure; 2] {
        let lag_seconds = if self.others.is_empty() { 0 } else { self.lag.as_secs() };
        [
            Measure::new(&metrics::CASSANDRA_DATACENTERS_UNREACHABLE, self.unreachable.len()),
            Measure::new(&metrics::CASSANDRA_DATACENTER_LAG, lag_seconds),
        ]
    }

    /// Why a backup or an export may be incomplete, if the lag is not normal.
    pub(crate) fn staleness(&self) -> Option<String> {
        let others: Vec<_> = self.others.iter().map(|other| format!("{other} ({})", self.state_of(other))).collect();
        let (others, completeness) = (others.join(" and "), self.completeness());
        self.is_behind.then(|| format!("this datacenter may lack writes from {others}; {completeness}"))
    }

    fn state_of(&self, other: &String) -> String {
        let reachability = if self.unreachable.contains(other) { "unreachable" } else { "reachable" };
        let scan = match self.scan {
            Some(Scan::WaitsForUpgrade) => ", waiting for all servers to be upgraded and to use \"local\"",
            Some(Scan::WaitsForClocks) => ", waiting for the clocks of the datacenters to be synchronized",
            Some(Scan::Running) => ", comparing all objects",
            None => "",
        };
        let failures = self.failures.iter().fold(String::new(), |text, failure| text + "; cannot copy " + failure);
        format!("{reachability}, {} s behind{scan}{failures}", self.lag.as_secs())
    }

    fn completeness(&self) -> String {
        let Some(time) = self.complete_until else { return "the first catch-up has not finished".to_owned() };
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_micros(time.0));
        format!("all writes up to {time} have arrived")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dot::Time;

    fn healthy() -> DatacenterStatus {
        let (others, complete_until) = (vec!["west".to_owned()], Some(Time(60_000_000)));
        DatacenterStatus { others, complete_until, lag: Duration::from_secs(7), ..DatacenterStatus::default() }
    }

    #[test]
    fn the_normal_lag_is_not_a_problem() {
        let Notice { name, text, problem } = healthy().notices().remove(0);
        assert_eq!((&name[..], &text[..], problem), ("datacenter west", "reachable, 7 s behind", None));
        assert_eq!(healthy().staleness(), None);
    }

    #[test]
    fn an_unreachable_datacenter_is_a_problem_and_makes_backups_warn() {
        let status = DatacenterStatus { unreachable: healthy().others, is_behind: true, ..healthy() };
        assert_eq!(status.notices().remove(0).problem.unwrap(), "unreachable, 7 s behind");
        assert_eq!(
            status.staleness().unwrap(),
            "this datacenter may lack writes from west (unreachable, 7 s behind); all writes up to \
             1970-01-01T00:01:00Z have arrived"
        );
    }
}
