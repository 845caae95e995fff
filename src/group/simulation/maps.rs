//! The maps of a simulated member, which take time and follow its standing.

use std::num::NonZeroU32;

use super::store::{home, number};
use super::world::Sim;
use crate::domain::atomix::{
    Change, ChangePage, KeyState, MapEntry, MapKey, MapName, Numbers, PageLimits, Partition, Partitions, Role,
};
use crate::group::LinkError;
use crate::group::link::Replica;
use crate::support::fault;

/// Small, so that pages are often cut.
const PAGE: PageLimits = PageLimits { entries_max: 2, size_bytes_max: usize::MAX };

/// The maps of a node, as a link sees them.
pub(super) struct Maps<'a>(pub(super) &'a Sim, pub(super) usize);

impl Maps<'_> {
    /// Other tasks may run before the lock of a partition is free.
    pub(super) async fn hold(&self, term: u64, role: Role) -> Result<(), LinkError> {
        self.0.sleep_up_to(3).await;
        let standing = &self.0.node(self.1).standing;
        let is_current = (standing.term, standing.role) == (term, role) || fault::is_planted("skip-fencing");
        is_current.then_some(()).ok_or_else(|| LinkError::Other("refused".to_owned()))
    }

    pub(super) fn write(&self, key: usize, numbers: Numbers, entry: MapEntry) {
        self.0.node(self.1).store.write(key, numbers, entry);
        self.0.executor.nudge(self.1);
    }

    pub(super) fn read(&self, key: usize) -> (Numbers, Option<MapEntry>) {
        let store = &self.0.node(self.1).store;
        (store.numbers[home(key).index()], store.entry(key))
    }
}

impl Replica for Maps<'_> {
    fn partitions(&self) -> Partitions {
        Partitions::new(NonZeroU32::new(2).unwrap())
    }

    fn position(&self, partition: Partition) -> u64 {
        self.0.node(self.1).store.numbers[partition.index()].position
    }

    fn forgotten_to(&self, partition: Partition) -> u64 {
        self.0.node(self.1).store.forgotten_to[partition.index()]
    }

    async fn keep_removals(&self) -> impl Send {
        self.0.node(self.1).keepers.clone()
    }

    async fn timestamp(&self, partition: Partition) -> u64 {
        self.0.node(self.1).store.numbers[partition.index()].timestamp
    }

    async fn changes(&self, partition: Partition, after: u64) -> Result<ChangePage, LinkError> {
        let position = self.position(partition);
        self.0.sleep_up_to(10).await;
        let change = |(key, stored): (usize, &Option<(MapEntry, u64)>)| {
            let (entry, position) =
                stored.clone().filter(|(_, position)| home(key) == partition && *position > after)?;
            Some(Change { position, key: MapKey { map: MapName::default(), key: vec![key as u8].into() }, entry })
        };
        let mut changes: Vec<_> = self.0.node(self.1).store.entries.iter().enumerate().filter_map(change).collect();
        changes.sort_by_key(|change| change.position);
        self.0.count("pages that were cut", changes.len() > PAGE.entries_max);
        changes.truncate(PAGE.entries_max);
        self.0.sleep_up_to(10).await;
        Ok(ChangePage::new(changes, PAGE, position))
    }

    async fn overrule(&self, term: u64, _: Partition, theirs: KeyState) -> Result<(), LinkError> {
        self.hold(term, Role::Primary).await?;
        let (mut numbers, ours) = self.read(number(&theirs.key));
        numbers.lead(term, 0);
        let what = if ours.is_some() { "entries that were overruled" } else { "keys that were buried" };
        if let Some(entry) = numbers.overrule(ours, &theirs) {
            self.0.count(what, true);
            self.write(number(&theirs.key), numbers, entry);
        }
        Ok(())
    }

    async fn raise(&self, term: u64, partition: Partition, timestamp: u64) -> Result<(), LinkError> {
        self.hold(term, Role::Backup).await?;
        let store = &mut self.0.node(self.1).store;
        if timestamp > store.numbers[partition.index()].timestamp {
            store.numbers[partition.index()].timestamp = timestamp;
            store.writes += 1;
        }
        Ok(())
    }

    async fn sync(&self) -> Result<(), LinkError> {
        self.0.sync(self.1).await;
        Ok(())
    }
}
