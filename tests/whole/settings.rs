//! The settings of a run. Each is an environment variable that begins with `OMBAK_WHOLE_`.

use std::env;
use std::sync::LazyLock;
use std::time::Duration;

use crate::support::{cluster_env, seed};

const PREFIX: &str = "OMBAK_WHOLE_";

pub struct Settings {
    /// `SECONDS`: the time for random rounds. Without it, the tests run fixed rounds, which count operations.
    pub duration: Option<Duration>,
    /// `FAILOVERS`: the failover test continues until it has made this many failovers.
    pub failovers: u64,
    /// `SHORT`: 1 selects the short schedule of partitions between two datacenters.
    pub is_short: bool,
    /// `SEED`: that of the first round. It decides the activities, phases and values, but not the order of threads.
    pub seed: u64,
    /// `ACTIVITIES`: names with commas, or `all`, in place of the seed's choice.
    pub activities: Option<String>,
    /// `CAP_BYTES`: `ulimit -d` of each server and command, 1 GiB by default.
    pub cap_bytes: u64,
    /// `MEMORY_BYTES`: `store_memory_bytes_max`. The default is the server's: a quarter of the cap.
    pub memory_bytes: u64,
    /// `FULL_SIZE`: 1 for the amounts of data that an optimised server can take. The default follows the build.
    pub is_full_size: bool,
    /// `PYTHON`: a Python with Riak's client.
    pub python: Option<String>,
    /// Whether the environment names a cluster of Cassandra, as `tests/cassandra/with.sh` does. Then there are two servers.
    pub is_shared: bool,
}

pub static SETTINGS: LazyLock<Settings> = LazyLock::new(|| {
    let text = |name| env::var(format!("{PREFIX}{name}")).ok().filter(|text| !text.is_empty());
    let number = |name| text(name).map(|text| text.parse::<u64>().expect(name));
    Settings {
        duration: number("SECONDS").map(Duration::from_secs),
        failovers: number("FAILOVERS").unwrap_or(0),
        is_short: number("SHORT").is_some_and(|number| number != 0),
        seed: number("SEED").unwrap_or_else(seed),
        activities: text("ACTIVITIES"),
        cap_bytes: number("CAP_BYTES").unwrap_or(1 << 30),
        memory_bytes: number("MEMORY_BYTES").unwrap_or(0),
        is_full_size: number("FULL_SIZE").map_or(!cfg!(debug_assertions), |number| number != 0),
        python: text("PYTHON"),
        is_shared: !cluster_env().is_empty(),
    }
});

/// The first for a debug build, the second at full size.
pub fn scaled<T>(small: T, full: T) -> T {
    if SETTINGS.is_full_size { full } else { small }
}

impl Settings {
    /// Half of the memory that the store leaves.
    pub fn import_bytes_max(&self) -> u64 {
        (self.cap_bytes - if self.memory_bytes == 0 { self.cap_bytes / 4 } else { self.memory_bytes }) / 2
    }

    /// The command that plays the round of a seed again.
    pub fn command_for(&self, seed: u64, test: &str) -> String {
        let names = ["ACTIVITIES", "CAP_BYTES", "MEMORY_BYTES", "FULL_SIZE", "PYTHON"];
        let names = names.map(|name| format!("{PREFIX}{name}")).into_iter().chain(["OMBAK_TEST_PROGRAM".to_owned()]);
        let kept: String = names.filter_map(|name| Some(format!("{name}={} ", env::var(&name).ok()?))).collect();
        let profile = if cfg!(debug_assertions) { "" } else { " --release" };
        let with = if self.is_shared { "tests/cassandra/with.sh " } else { "" };
        format!("{PREFIX}SEED={seed} {kept}{with}cargo test{profile} --test whole -- --nocapture {test}")
    }
}
