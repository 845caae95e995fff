//! Describes a server's failover role for `ombak status`, the console and the metrics.

use super::failover::{Local, Server, Status};
use super::problem::LeftArchive;
use super::replica::Replica;
use super::shipper::lag_max;
use super::storage::Storage;
use super::time::Moment;
use crate::store::FenceReason;
use crate::support::sorting::DynSort;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

const NOT_EXCLUSIVE: &str =
    "; the archive does not support create-if-absent, so never run `ombak promote` on two standbys concurrently";

pub(super) fn staleness(server: &Server<Replica>) -> Option<String> {
    let status = server.status();
    match server.local.fence().cause()? {
        FenceReason::Standby if status.obstacle.is_some() => status.obstacle.as_ref().map(ToString::to_string),
        FenceReason::Standby if !status.has_checked => Some("the standby is catching up with the archive".to_owned()),
        FenceReason::Standby => (status.complete_at.age() > lag_max(server.options.interval))
            .then(|| format!("the standby is {} behind the archive", status.complete_at.age_text())),
        replaced => Some(replaced.error().to_string()),
    }
}

pub(super) fn measures(server: &Server<Replica>) -> Vec<Measure> {
    let has_left = !server.departures().is_empty();
    if server.written.is_none() && server.followed.is_none() {
        return Vec::from_iter(has_left.then(|| Measure::new(&metrics::ARCHIVE_CONFLICT, true)));
    }
    let status = server.status();
    let mut measures = vec![Measure::new(&metrics::ARCHIVE_STALE, staleness(server).is_some())];
    if status.followed.is_some() {
        let silence = status.sign_of_life.map(|sign| sign.time.age().as_secs_f64());
        measures.extend(silence.map(|seconds| Measure::new(&metrics::ARCHIVE_PRIMARY_SILENCE, seconds)));
        measures.extend([
            Measure::new(&metrics::ARCHIVE_STANDBY_LAG, status.complete_at.age().as_secs_f64()),
            Measure::new(&metrics::ARCHIVE_STANDBY_WRITE_AGE, status.applied.age().as_secs_f64()),
            Measure::new(&metrics::ARCHIVE_FAILING, status.obstacle.is_some()),
        ]);
    } else {
        measures.extend(server.local.shipper.iter().flat_map(|shipper| shipper.measures()));
        measures.extend([
            Measure::new(&metrics::ARCHIVE_STRANDED_WRITES, status.stranded.values().map(|it| it.count).sum::<u64>()),
            Measure::new(&metrics::ARCHIVE_CONFLICT, status.conflict.is_some() || has_left),
        ]);
    }
    measures
}

pub(super) fn notices(server: &Server<Replica>) -> Vec<Notice> {
    let status = server.status();
    let mut notices = role_notices(server, &status);
    if let Some(sign) = status.sign_of_life {
        let advice = "it has stopped or cannot reach the archive. Start it, or promote a standby if it is lost";
        let problem = (Moment::now() > sign.deadline).then(|| advice.to_owned());
        notices.push(Notice {
            name: "primary".to_owned(),
            text: format!("silent for {}", sign.time.age_text()),
            problem,
        });
    }
    for departure in server.departures() {
        let state = status.left_archives.get(&departure.name()).cloned();
        let state = state.unwrap_or_else(|| LeftArchive::Unreachable("no response".to_owned()));
        let advice = match departure.has_new_primary {
            true => "and then recover this server's stranded writes",
            false => "or confirm the change with `ombak archive leave`",
        };
        let problem = format!(
            "this server no longer writes to that archive. {state}. Restore archive_url and its endpoint, {advice}"
        );
        notices.push(Notice { name: "former archive".to_owned(), text: departure.name(), problem: Some(problem) });
    }
    notices
}

fn role_notices(server: &Server<Replica>, status: &Status) -> Vec<Notice> {
    let Some(url) = server.followed.as_ref().or(server.written.as_ref()).map(Storage::url) else { return Vec::new() };
    let archive = server.local.shipper.iter().map(|shipper| shipper.notice());
    let caveat = if status.lacks_exclusive_create { NOT_EXCLUSIVE } else { "" };
    let Some(history) = status.followed else {
        let (role, problem) = match server.local.fence().cause() {
            Some(_) if server.followed.is_none() => {
                ("is a former primary; restart it with standby_of_archive to make it a standby", None)
            }
            Some(_) => ("is a former primary", status.obstacle.as_ref().map(ToString::to_string)),
            None => {
                let role =
                    if server.is_current_primary() { "is the primary" } else { "accepts writes, but fails /writez" };
                (role, primary_problem(status, server.written.is_some()))
            }
        };
        let text = format!("this server {role}{caveat}");
        return archive.chain([Notice { name: "failover".to_owned(), text, problem }]).collect();
    };
    let (lag, time, age) = (status.complete_at.age().as_secs_f64(), status.applied, status.applied.age_text());
    let text = format!(
        "follows {url}, history {history:016x}, with a lag of {lag:.1} s, and takes no writes; it has those up to {time}, \
         {age} ago{caveat}"
    );
    [Notice { name: "standby".to_owned(), text, problem: staleness(server) }].into_iter().chain(archive).collect()
}

fn primary_problem(status: &Status, has_archive: bool) -> Option<String> {
    let unverified = (has_archive && !status.is_verified).then(|| {
        "this server accepts writes, but has not been able to tell its standbys so, or to check whether one of them was \
         promoted. Do not promote a standby until you have stopped this server or it reaches the archive"
            .to_owned()
    });
    // Older histories must be merged first.
    let mut stranded = Vec::from_iter(&status.stranded);
    stranded.dyn_sort_by_key(|(_, stranded)| stranded.since);
    let stranded = stranded.into_iter().map(|(id, stranded)| {
        let advice = match stranded.is_skipped {
            true => format!(
                "List them with `ombak archive merge --history {id:016x} --dry-run`, \
                repeat those that you need, and"
            ),
            false => format!("Run `ombak archive merge --history {id:016x}`, or"),
        };
        let stranded = stranded.describe(&format!("history {id:016x}"), "this server");
        format!("{stranded}. {advice} give them up with `ombak archive dismiss --history {id:016x}`")
    });
    status
        .conflict
        .iter()
        .map(ToString::to_string)
        .chain(stranded)
        .chain(unverified)
        .reduce(|all, next| format!("{all}; {next}"))
}
