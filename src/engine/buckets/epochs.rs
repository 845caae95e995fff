//! Gives each change feed an epoch, which stays the same exactly as long as the feed stays on.
//!
//! A record whose properties have a feed has its epoch. A bucket that follows its type again, after a time in which their
//! feeds have differed, keeps a record with the XOR of the two epochs.

use std::sync::Arc;

use super::records::{Change, Epochs, Known};
use crate::domain::feed::{Feed, Feeds};
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::store::change_log::ChangeLog;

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

    /// Works out the feeds, and tells the store. Nobody else may see this state before that. If only one bucket has changed,
    /// the cost does not depend on the other buckets.
    pub(super) fn publish_feeds(&mut self, log: &dyn ChangeLog, only: Option<&BucketName>) {
        let mut feeds =
            Feeds { version: self.version, expiry_rules: self.expiry_rules.clone(), ..Feeds::clone(&self.feeds) };
        if let Some(bucket) = only {
            Arc::make_mut(&mut feeds.catalog).generation += 1;
            self.update_bucket(&mut feeds, bucket);
        } else {
            feeds.types =
                self.type_epochs.keys().filter_map(|name| Some((name.clone(), self.feed_of_type(name)?))).collect();
            feeds.catalog = Arc::new(self.next_catalog());
            feeds.search = (!self.indexes.is_empty()).then_some(Feed { epoch: 0, retention: self.search.retention });
            feeds.buckets = Default::default();
            for bucket in self.buckets.keys().chain(self.bucket_epochs.keys()).chain(self.bucket_search_epochs.keys()) {
                self.update_bucket(&mut feeds, bucket);
            }
        }
        self.feeds = Arc::new(feeds);
        log.set_feeds(self.feeds.clone());
    }

    fn update_bucket(&self, feeds: &mut Feeds, bucket: &BucketName) {
        match self.feed_of_bucket(bucket) {
            own if own == feeds.types.get(&bucket.bucket_type).copied() => _ = feeds.buckets.remove_mut(bucket),
            own => feeds.buckets.insert_mut(bucket.clone(), own),
        }
        let attachment = self.searched_bucket(bucket).and_then(|searched| self.attachment(searched));
        Arc::make_mut(&mut feeds.catalog).attach(bucket, attachment, self.history);
    }

    fn feed_of_type(&self, name: &[u8]) -> Option<Feed> {
        feed(&self.types.get(name)?.props, *self.type_epochs.get(name)?)
    }

    fn feed_of_bucket(&self, name: &BucketName) -> Option<Feed> {
        let epoch = self.bucket_epochs.get(name).copied();
        match self.buckets.get(name) {
            Some(entry) => feed(&entry.props, epoch?),
            None => {
                self.feed_of_type(&name.bucket_type).map(|feed| Feed { epoch: feed.epoch ^ epoch.unwrap_or(0), ..feed })
            }
        }
    }
}

fn feed(props: &BucketProps, epoch: u64) -> Option<Feed> {
    Some(Feed { epoch, retention: props.changes_retention()? })
}
