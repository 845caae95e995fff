//! A keyspace with its servers, clients and feed mirrors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use serde_json::json;

use super::load::{Clients, Load};
use super::model::{EXPIRE_AFTER, Family, Status};
use super::servers::{SIDE_OF, Servers};
use super::views::{Mirror, SEARCH_INDEX};
use super::wan::{SIDES, Side};
use super::{POLL_INTERVAL, checks};
use crate::clients::http::{Http, JSON};
use crate::conductor::End;
use crate::failover::trace;
use crate::program::Place;
use crate::settings::SETTINGS;

pub struct Cluster {
    clients: Clients,
    /// These clients also run during comparisons, because their objects would otherwise expire.
    renewing_clients: Clients,
    pub servers: Servers,
    pub load: Arc<Load>,
    pub families: Vec<Family>,
    pub mirrors: BTreeMap<(Family, Side), Mirror>,
    pub random: Rng,
}

fn create_type(servers: &Servers, family: Family) {
    let mut props = match family {
        Family::Maps | Family::DeletedMaps | Family::ConditionalMaps => json!({ "datatype": "map" }),
        Family::ExpiringMaps => json!({ "datatype": "map", "expire_after_ms": EXPIRE_AFTER.as_millis() }),
        Family::Siblings | Family::CreatedOnce => json!({ "allow_mult": true }),
        Family::LastWriteWins => json!({ "allow_mult": false }),
        Family::Consistent => json!({ "consistent": true }),
    };
    if !family.is_conditional() {
        props["changes_retention_ms"] = 3_600_000.into();
        props["search_index"] = SEARCH_INDEX.into();
    }
    let name = format!("{family:?}");
    servers.run(0, &["bucket-type", "create", &name, &json!({ "props": props }).to_string()]).unwrap();
    servers.run(0, &["bucket-type", "activate", &name]).unwrap();
}

impl Cluster {
    pub fn start(servers: Servers, families: &[Family]) -> Self {
        let mut cluster = Self::start_in_the_east(servers, families);
        cluster.servers.start(1).unwrap();
        cluster
    }

    pub fn start_in_the_east(mut servers: Servers, families: &[Family]) -> Self {
        servers.start(0).unwrap();
        let mut http = Http::open(&servers.addresses.of(0).unwrap()).unwrap();
        http.call("PUT", &format!("/search/index/{SEARCH_INDEX}"), JSON, b"{}").unwrap().ok().unwrap();
        families.iter().for_each(|family| create_type(&servers, *family));
        servers.start(2).unwrap();
        let (load, mut random) = (Load::new(servers.addresses.clone()), Rng::with_seed(SETTINGS.seed));
        let mut cluster = Self {
            clients: Clients::default(),
            renewing_clients: load.start(&[Family::ExpiringMaps], &mut random),
            servers,
            load,
            families: families.to_vec(),
            mirrors: BTreeMap::new(),
            random,
        };
        cluster.resume_load();
        cluster
    }

    fn lasting_families(&self) -> Vec<Family> {
        self.families.iter().copied().filter(|family| *family != Family::ExpiringMaps).collect()
    }

    fn resume_load(&mut self) {
        self.clients = self.load.start(&self.lasting_families(), &mut self.random);
    }

    /// One running server of each side.
    pub fn choose_servers(&mut self) -> Vec<(usize, Place)> {
        SIDES.into_iter().filter_map(|side| self.random.choice(self.servers.addresses.on(side))).collect()
    }

    pub fn restart(&mut self, server: usize, end: End) {
        self.load.violations.add_failure("a restart failed", self.servers.restart(server, end));
    }

    /// Follows the change feeds while the clients write.
    pub fn run_for(&mut self, duration: Duration) {
        let began = Instant::now();
        while began.elapsed() < duration {
            for (server, place) in self.choose_servers() {
                for family in Family::UNCONDITIONAL {
                    let mirror = self.mirrors.entry((family, SIDE_OF[server])).or_default();
                    self.load.violations.add_failure("a feed request failed", mirror.catch_up(&place, family));
                }
            }
            thread::sleep(POLL_INTERVAL.min(duration.saturating_sub(began.elapsed())));
        }
    }

    /// Pauses the load, and checks that both sides converge to the model.
    pub fn compare(&mut self) {
        checks::clients_are_served(self);
        self.clients = Clients::default();
        let families = self.lasting_families();
        checks::convergence(self, &families);
        self.resume_load();
    }

    /// Ends the load, compares everything after the expiring maps have expired, and fails if there was any violation.
    pub fn finish(mut self) {
        checks::clients_are_served(&self);
        (self.clients, self.renewing_clients) = Default::default();
        self.run_for(EXPIRE_AFTER);
        let families = self.families.clone();
        checks::convergence(&mut self, &families);
        let [acknowledged, rejected, unknown] =
            [Status::Acknowledged, Status::Rejected, Status::Unknown].map(|status| self.load.model().count(status));
        trace(format!("writes: {acknowledged} acknowledged, {rejected} rejected, {unknown} with an unknown outcome"));
        self.load.violations.expect_none();
    }
}
