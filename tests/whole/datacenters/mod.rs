//! Two Cassandra datacenters that both accept writes, under a light [`load`] and a schedule of [`partitions`].
//!
//! Every read is checked against the [`model`]. The other [`checks`] run during and after each partition. The tests need
//! the nodes of `tests/cassandra/wan/with.sh`; `.ci/run datacenters` starts them.

mod catch_up;
mod checks;
mod cluster;
mod cut_off;
mod load;
mod logins;
mod model;
mod operations;
mod partitions;
mod servers;
mod views;
mod violations;
mod wan;

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use self::cluster::Cluster;
use self::logins::Logins;
use self::model::Family;
use self::servers::Servers;
use crate::settings::SETTINGS;
use crate::support::skip;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs one test at a time, because all tests share the link between the datacenters.
fn with_datacenters(test: impl FnOnce()) {
    static LINK: Mutex<()> = Mutex::new(());
    if wan::work_dir().is_none() {
        return skip("this test runs under tests/cassandra/wan/with.sh");
    }
    let _link = LINK.lock().unwrap_or_else(PoisonError::into_inner);
    println!("to repeat this test, set OMBAK_WHOLE_SEED={}", SETTINGS.seed);
    wan::heal();
    test();
}

fn all_families() -> Vec<Family> {
    [&Family::UNCONDITIONAL[..], &Family::CONDITIONAL].concat()
}

#[test]
fn partitions_lose_nothing() {
    with_datacenters(|| {
        let schedule = if SETTINGS.is_short { partitions::SHORT } else { partitions::FULL };
        let mut logins = Logins::start(Servers::new("logins"));
        let mut cluster = Cluster::start(Servers::new("partitions"), &all_families());
        for (number, partition) in schedule.iter().enumerate() {
            if number > 0 {
                cluster.compare();
            }
            partition.begin(&mut cluster);
            if number % 2 == 1 {
                logins.restart(&cluster.load.violations);
            }
            logins.check(&cluster.load.violations);
            partition.heal(&mut cluster);
        }
        cluster.finish();
    });
}
