//! Describes a server's failover role for `ombak status`, the console and the metrics.

use super::failover::{Local, Server, Status};
use super::replica::Replica;
use super::shipper::lag_max;
use super::storage::Storage;
use crate::support::receipt::Cause;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

const NOT_EXCLUSIVE: &str =
    "; the archive does not support create-if-absent, so never run `ombak promote` on two standbys concurrently";

pub(super) fn staleness(server: &Server<Replica>) -> Option<String> {
    let status = server.status.borrow();
    match server.local.fence().cause()? {
        Cause::Standby if status.obstacle.is_some() => status.obstacle.clone(),
        Cause::Standby if !status.has_checked => Some("the standby is catching up with the archive".to_owned()),
        Cause::Standby => (status.complete_at.age() > lag_max(server.options.interval))
            .then(|| format!("the standby is {} behind the archive", status.complete_at.age_text())),
        replaced => Some(replaced.error().to_string()),
    }
}

pub(super) fn measures(server: &Server<Replica>) -> Vec<Measure> {
    if server.written.is_none() && server.followed.is_none() {
        return Vec::new();
    }
    let status = server.status.borrow().clone();
    let mut measures = vec![Measure::new(&metrics::ARCHIVE_STALE, staleness(server).is_some())];
    if status.followed.is_some() {
        measures.extend([
            Measure::new(&metrics::ARCHIVE_STANDBY_LAG, status.complete_at.age().as_secs_f64()),
            Measure::new(&metrics::ARCHIVE_STANDBY_WRITE_AGE, status.applied.age().as_secs_f64()),
            Measure::new(&metrics::ARCHIVE_FAILING, status.obstacle.is_some()),
        ]);
    } else {
        measures.extend(server.local.shipper.iter().flat_map(|shipper| shipper.measures()));
        measures.extend([
            Measure::new(&metrics::ARCHIVE_STRANDED_WRITES, status.stranded.values().map(|it| it.count).sum::<u64>()),
            Measure::new(&metrics::ARCHIVE_CONFLICT, status.conflict.is_some()),
        ]);
    }
    measures
}

pub(super) fn notices(server: &Server<Replica>) -> Vec<Notice> {
    let Some(url) = server.followed.as_ref().or(server.written.as_ref()).map(Storage::url) else { return Vec::new() };
    let status = server.status.borrow().clone();
    let archive = server.local.shipper.iter().map(|shipper| shipper.notice());
    let caveat = if status.lacks_exclusive_create { NOT_EXCLUSIVE } else { "" };
    let Some(history) = status.followed else {
        let (role, problem) = match server.local.fence().cause() {
            Some(_) if server.followed.is_none() => {
                ("is a former primary; restart it with standby_of_archive to make it a standby", None)
            }
            Some(_) => ("is a former primary", status.obstacle),
            None => ("is the primary", primary_problem(&status, url, server.written.is_some())),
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

fn primary_problem(status: &Status, url: &str, has_archive: bool) -> Option<String> {
    let unverified = (has_archive && !status.is_verified).then(|| {
        "this server accepts writes, but has not been able to tell its standbys so, or to check whether one of them was \
         promoted. Do not promote a standby until you have stopped this server or it reaches the archive"
            .to_owned()
    });
    let stranded = status.stranded.iter().map(|(id, stranded)| {
        let stranded = stranded.describe(&format!("history {id:016x}"), "this server");
        format!(
            "{stranded}. Restore that history with \
             `ombak --data-dir stranded restore --from-archive {url} --history {id:016x}`, export the missing \
             data from it, import that data here, and then run `ombak archive dismiss --history {id:016x}`. An export \
             omits users, permissions and Atomix maps: to read those, start a server without archive_url on the \
             restored directory"
        )
    });
    status.conflict.clone().into_iter().chain(stranded).chain(unverified).reduce(|all, next| format!("{all}; {next}"))
}
