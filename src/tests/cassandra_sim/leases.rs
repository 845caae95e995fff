//! Tests lease renewals that the database applies after the server has stopped waiting for them.

use std::time::Duration;

use crate::domain::dot::Time;
use crate::store::Control;
use crate::store::cassandra::database::{Database, Slot};
use tokio::time::sleep;

use super::cluster::Network;
use super::front::Front;

const LEASE: Duration = Duration::from_secs(15);

/// Starts a server, and then raises the version of its slot without its knowledge. `holder` replaces the slot's holder.
async fn server_with_changed_slot(holder: Option<u128>) -> (Front, Slot) {
    let front = Front::start_with(Network::Calm, |options| options.lease = LEASE).await;
    let slot = front.link.slot(0).await.unwrap().unwrap();
    let changed = Slot { version: slot.version + 1, holder: holder.or(slot.holder), ..slot };
    assert!(front.link.put_slot(0, Some(slot.version), &changed).await.unwrap());
    (front, changed)
}

#[tokio::test(start_paused = true)]
async fn a_server_keeps_its_lease_after_a_renewal_is_applied_late() {
    let (front, slot) = server_with_changed_slot(None).await;
    sleep(LEASE * 2).await;
    assert_eq!(front.store.grant(Time(0)).unwrap().actor, slot.actor);
    assert_eq!(front.link.slot(1).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_server_frees_its_slot_after_a_renewal_is_applied_late() {
    let (front, _) = server_with_changed_slot(None).await;
    front.store.leave().await.unwrap();
    assert_eq!(front.link.slot(0).await.unwrap().unwrap().holder, None);
}

#[tokio::test(start_paused = true)]
async fn a_server_does_not_renew_a_slot_that_has_another_holder() {
    let (front, slot) = server_with_changed_slot(Some(99)).await;
    sleep(LEASE / 2).await;
    assert_ne!(front.store.grant(Time(0)).unwrap().actor, slot.actor);
    assert_eq!(front.link.slot(0).await.unwrap(), Some(slot));
}
