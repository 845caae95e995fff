//! Gives each change feed an epoch, which stays the same exactly as long as the feed stays on.
//!
//! A record whose properties have a feed has its epoch. A bucket that follows its type again, after a time in which their
//! feeds have differed, keeps a record with the XOR of the two epochs.

use std::sync::Arc;

use super::records::{Change, Epochs, Known};
use crate::domain::feed::{Feed, Feeds};
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::store::Store;

impl Known {
    /// The epochs for the record of a change.
    pub(super) fn epochs_after(&self, change: &Change) -> Epochs {
        Epochs { feed: self.epoch_after(change), search: self.search_epoch_after(change) }
    }

    fn epoch_after(&self, change: &Change) -> Option<u64> {
        let kept = |feed: Option<Feed>| feed.map_or_else(|| fastrand::u64(..), |feed| feed.epoch);
        match change {
            Change::Type(name, record) => record
                .props
                .changes_retention()
                .filter(|_| record.active)
                .map(|_| kept(self.feeds.types.get(name).copied())),
            Change::Bucket(name, Some(entry)) => entry.props.changes_retention().map(|_| kept(self.feeds.of(name))),
            Change::Bucket(name, None) => Some(self.type_epochs.get(&name.bucket_type)? ^ kept(self.feeds.of(name)))
                .filter(|difference| *difference != 0),
            Change::Catalog(_) => None,
        }
    }

    /// Works out the feeds, and tells the store. Nobody else may see this state before that.
    pub(super) fn publish_feeds(&mut self, store: &dyn Store) {
        let types = self.type_epochs.keys().filter_map(|name| Some((name.clone(), self.feed_of_type(name)?))).collect();
        let mut feeds = Feeds { version: self.version, types, ..Feeds::default() };
        let with_props = (!feeds.types.is_empty()).then(|| self.buckets.keys()).into_iter().flatten();
        let differing =
            with_props.filter(|name| feeds.types.contains_key(&name.bucket_type)).chain(self.bucket_epochs.keys());
        feeds.buckets = differing.map(|name| (name.clone(), self.feed_of_bucket(name))).collect();
        feeds.catalog = Arc::new(self.next_catalog());
        feeds.search = (!self.indexes.is_empty()).then_some(Feed { epoch: 0, retention: self.search.retention });
        self.feeds = Arc::new(feeds);
        if let Some(log) = store.abilities().change_log {
            log.set_feeds(self.feeds.clone());
        }
    }

    fn feed_of_type(&self, name: &[u8]) -> Option<Feed> {
        feed(&self.types.get(name)?.props, *self.type_epochs.get(name)?)
    }

    /// The feed of a bucket that has a record.
    fn feed_of_bucket(&self, name: &BucketName) -> Option<Feed> {
        let epoch = *self.bucket_epochs.get(name)?;
        match self.buckets.get(name) {
            Some(entry) => feed(&entry.props, epoch),
            None => self.feed_of_type(&name.bucket_type).map(|feed| Feed { epoch: feed.epoch ^ epoch, ..feed }),
        }
    }
}

fn feed(props: &BucketProps, epoch: u64) -> Option<Feed> {
    Some(Feed { epoch, retention: props.changes_retention()? })
}
