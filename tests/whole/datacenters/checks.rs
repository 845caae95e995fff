//! What must hold during a partition, and after it has healed.

use std::thread;
use std::time::{Duration, Instant};

use super::POLL_INTERVAL;
use super::cluster::Cluster;
use super::model::{Family, Read};
use super::servers::{SIDE_OF, Servers};
use super::views::{self, Backup, View, expect_equal};
use crate::clients::http::Http;
use crate::clients::{Failure, Outcome};
use crate::failover::trace;
use crate::jobs::health::Metrics;
use crate::program::Place;
use crate::support::text;

const UNREACHABLE: &str = "ombak_cassandra_datacenters_unreachable";
const LAG: &str = "ombak_cassandra_datacenter_lag_seconds";
/// Allows for the rounding of the lag.
const LAG_MARGIN_SECONDS: f64 = 1.0;
/// Servers clean up after a failed write within about two minutes.
const PATIENCE: Duration = Duration::from_secs(150);

/// Repeats a check until it succeeds, or until [`PATIENCE`] has passed since `began`.
pub fn eventually<T>(began: Instant, mut check: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    loop {
        match check() {
            Err(_) if began.elapsed() < PATIENCE => thread::sleep(POLL_INTERVAL),
            outcome => return outcome,
        }
    }
}

pub fn require(condition: bool, otherwise: impl Into<String>) -> Outcome {
    condition.then_some(()).ok_or_else(|| Failure::new(otherwise))
}

pub fn status_shows(servers: &Servers, server: usize, code: i32, words: &str) -> Outcome {
    let output = servers.output(server, &["status"]);
    let printed = text(&output.stdout);
    let is_expected = output.status.code() == Some(code) && printed.contains(words);
    require(is_expected, format!("server {server}: {}: {printed:?}", output.status))
}

fn metrics_show(place: &Place, unreachable: f64, is_expected_lag: impl Fn(f64) -> bool) -> Outcome {
    let metrics = Metrics::of(place)?;
    let (found, lag) = (metrics.find(UNREACHABLE), metrics.find(LAG));
    require(
        found == Some(unreachable) && lag.is_some_and(is_expected_lag),
        format!("unreachable {found:?}, lag {lag:?}"),
    )
}

/// Whether a server reports that it has all writes up to a time.
pub fn has_caught_up(place: &Place, time: Instant) -> Outcome {
    let lag_max = time.elapsed().as_secs_f64() - LAG_MARGIN_SECONDS;
    metrics_show(place, 0.0, |lag| lag < lag_max)
}

fn check_model(cluster: &Cluster, family: Family, read: Read, view: &View) {
    let model = cluster.load.model();
    for key in model.keys(family) {
        model.check((family, key), read, &view.get(&key).cloned().unwrap_or_default(), &cluster.load.violations);
    }
}

pub fn during_partition(cluster: &mut Cluster, began: Instant) {
    let (chosen, violations) = (cluster.choose_servers(), &cluster.load.violations);
    for (server, place) in cluster.servers.addresses.running() {
        let line = format!("datacenter {}: PROBLEM: unreachable", SIDE_OF[server].other());
        violations.add_failure("the status hides a partition", status_shows(&cluster.servers, server, 3, &line));
        let lag_min = began.elapsed().as_secs_f64() - LAG_MARGIN_SECONDS;
        violations.add_failure("the metrics hide a partition", metrics_show(&place, 1.0, |lag| lag >= lag_min));
        for path in ["/readyz", "/writez"] {
            violations.add_failure("a health check failed", Http::open(&place).and_then(|mut it| it.get(path)?.ok()));
        }
        violations.add_failure("a listing failed", views::listing(&place, Family::Siblings));
        violations.add_failure("an index query failed", views::index(&place, Family::Siblings));
        violations.add_failure("a search failed", views::search(&place, Family::Maps));
        let consistent = views::consistent_count(&place, "*:*");
        let is_refused = consistent.as_ref().is_err_and(|failure| failure.text.contains("datacenter is unreachable"));
        violations.add_failure("a consistent search hides a partition", require(is_refused, format!("{consistent:?}")));
    }
    for (server, _) in chosen {
        let read = cluster.load.model().begin_read(SIDE_OF[server]);
        if let Some(backup) = violations.add_failure("a backup failed", Backup::take(&cluster.servers, server)) {
            violations.add_failure("a backup hides a partition", require(backup.has_warning, "it has no warning"));
            cluster.families.iter().for_each(|family| check_model(cluster, *family, read, &backup.view(*family)));
        }
    }
}

/// Conditional writes may fail during a partition, but must work again afterwards.
pub fn clients_are_served(cluster: &Cluster) {
    let began = Instant::now();
    for (server, _) in cluster.servers.addresses.running() {
        for &family in &cluster.families {
            let side = SIDE_OF[server];
            let served = || require(cluster.load.is_served_since(family, side, began), format!("in the {side}"));
            cluster.load.violations.add_failure(format!("{family:?}: no write succeeds"), eventually(began, served));
        }
    }
}

/// Waits until every server reports that it has the writes made so far. From then on, the model relies on that report.
fn wait_for_replication(cluster: &Cluster) {
    let (began, servers) = (Instant::now(), &cluster.servers);
    for (server, place) in servers.addresses.running() {
        let other = SIDE_OF[server].other();
        let reports_arrival = || {
            if servers.addresses.on(other).is_empty() {
                return status_shows(servers, server, 0, "");
            }
            has_caught_up(&place, began)?;
            status_shows(servers, server, 0, &format!("datacenter {other}: reachable"))
        };
        cluster.load.violations.add_failure("a server does not report catching up", eventually(began, reports_arrival));
    }
    cluster.load.model().replicated_until = began;
    trace(format!("waited {:.0?} for replication", began.elapsed()));
}

/// No client may be writing to `families`.
pub fn convergence(cluster: &mut Cluster, families: &[Family]) {
    let (began, load) = (Instant::now(), cluster.load.clone());
    wait_for_replication(cluster);
    let (chosen, mut expected) = (cluster.choose_servers(), Vec::new());
    for &family in families {
        let agreed = eventually(began, || agreed_view(cluster, &chosen, family));
        if let Some(view) = load.violations.add_failure(format!("{family:?}: gets differ"), agreed) {
            compare_derived_data(cluster, family, &view, began);
            expected.push((family, view));
        }
    }
    for (server, _) in chosen {
        let complete = || {
            let backup = Backup::take(&cluster.servers, server)?;
            require(!backup.has_warning, "it warns although the datacenters are connected").map(|()| backup)
        };
        let Some(backup) = load.violations.add_failure("a backup failed", eventually(began, complete)) else {
            continue;
        };
        for (family, view) in &expected {
            let outcome = expect_equal(&backup.view(*family), view);
            load.violations.add_failure(format!("{family:?}: a backup differs"), outcome);
        }
    }
    trace(format!("compared {} objects", expected.iter().map(|(_, view)| view.len()).sum::<usize>()));
}

fn agreed_view(cluster: &Cluster, servers: &[(usize, Place)], family: Family) -> Outcome<View> {
    let keys = cluster.load.model().keys(family);
    let mut agreed = (family == Family::ExpiringMaps).then(View::new);
    for (server, place) in servers {
        let read = cluster.load.model().begin_read(SIDE_OF[*server]);
        let view = views::gets(place, family, &keys)?;
        check_model(cluster, family, read, &view);
        expect_equal(&view, agreed.get_or_insert_with(|| view.clone()))?;
    }
    Ok(agreed.unwrap())
}

fn compare_derived_data(cluster: &mut Cluster, family: Family, expected: &View, began: Instant) {
    let keys = expected.keys().map(|key| (*key, ())).collect();
    for (server, place) in cluster.servers.addresses.running() {
        let compare = |what: &str, check: &mut dyn FnMut() -> Outcome| {
            let outcome = eventually(began, check).map_err(|failure| failure.within(&format!("server {server}")));
            cluster.load.violations.add_failure(format!("{family:?}: {what} differs"), outcome);
        };
        compare("a listing", &mut || expect_equal(&views::listing(&place, family)?, &keys));
        if !family.is_map() {
            compare("a secondary index", &mut || expect_equal(&views::index(&place, family)?, expected));
        }
        if !family.is_conditional() {
            let mirror = cluster.mirrors.entry((family, SIDE_OF[server])).or_default();
            compare("a feed mirror", &mut || expect_equal(mirror.catch_up(&place, family)?, expected));
            compare("a search index", &mut || expect_equal(&views::search(&place, family)?, expected));
        }
    }
}
