//! The keys of a cluster: which group has which partitions.

use tonic::Status;

use super::generated::compare::{Expected, Target};
use super::generated::request_op::Change;
use super::generated::{Compare, KeyValue, PutRequest, RangeResponse};
use super::{Etcd, EtcdError, json, parse};
use crate::domain::atomix::PartitionSet;
use crate::group::view::Claims;

/// Each claim writes this key again, so its revision tells whether one has come between.
const COUNT: &str = "partitions";
const GROUPS: &str = "groups/";

impl Etcd {
    pub(in crate::group) async fn claims(&self, cluster: &str) -> Result<Claims, EtcdError> {
        self.range(&prefix_of(cluster), claims).await
    }

    /// Writes the claim of a group, unless there has been one since a revision.
    pub(in crate::group) async fn claim(
        &self,
        cluster: &str,
        revision: i64,
        count: u32,
        (group, partitions): (&str, &PartitionSet),
    ) -> Result<(), EtcdError> {
        let key = prefix_of(cluster) + COUNT;
        let expected = Some(Expected::ModRevision(revision));
        let compare = vec![Compare { key: key.clone(), target: Target::Mod.into(), expected }];
        let put = |key, value| Change::Put(PutRequest { key, value, lease: 0 });
        let changes = vec![put(key, json(count)), put(claim_key(cluster, group), json(partitions))];
        self.transact(compare, changes).await.map(drop)
    }
}

pub(in crate::group) fn claim_key(cluster: &str, group: &str) -> String {
    format!("{}{GROUPS}{group}", prefix_of(cluster))
}

fn prefix_of(cluster: &str) -> String {
    format!("/ombak/clusters/{cluster}/")
}

fn claims(prefix: &str, read: RangeResponse) -> Result<Claims, Status> {
    let mut claims = Claims::default();
    for KeyValue { key, mod_revision, value, .. } in read.kvs {
        let key = String::from_utf8_lossy(&key);
        match key.strip_prefix(prefix).unwrap_or_default() {
            COUNT => (claims.partitions, claims.revision) = (Some(parse(&key, &value)?), mod_revision),
            other if let Some(group) = other.strip_prefix(GROUPS) => {
                claims.groups.insert(group.to_owned(), parse(&key, &value)?);
            }
            _ => {}
        }
    }
    Ok(claims)
}
