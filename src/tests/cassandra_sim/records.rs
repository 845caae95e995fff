//! Tests changes of bucket types, properties and users that come to several servers.

use std::time::Duration;

use crate::domain::key::BucketName;
use crate::domain::props::{Property, PropsChange};
use crate::security::{Algorithm, Audit, Directory, RefusedChange, RoleChange, Security};
use tokio::time::sleep;

use super::cluster::{Call, Network};
use super::front::Front;

async fn security(front: &Front) -> Security {
    Security::load(front.store.clone(), Algorithm::Pbkdf2 { iterations: 1 }, crate::security::TlsSupport::Mutual)
        .await
        .unwrap()
}

async fn change(security: &Security, change: impl Fn(&mut Directory) -> Result<(), RefusedChange> + Send) {
    security.change(Audit { by: String::new(), command: String::new() }, change).await.unwrap();
}

fn five_replicas() -> PropsChange {
    PropsChange { properties: vec![Property::NVal(5)] }
}

#[tokio::test(start_paused = true)]
async fn a_server_undoes_or_continues_a_change_of_properties_that_it_has_not_noticed() {
    let (fronts, bucket) = (Front::two().await, BucketName::new(None, "b".into()));
    let [one, other] = fronts.each_ref().map(|front| front.engine.buckets());
    one.set_props(bucket.clone(), five_replicas()).await.unwrap();
    other.reset_props(&bucket).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(one.props(&bucket).unwrap().n_val, 3);
    one.create_type("t".into(), five_replicas()).await.unwrap();
    other.activate_type("t".into()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_server_undoes_or_continues_a_change_of_users_that_it_has_not_noticed() {
    let fronts = Front::two().await;
    let (one, other) = (security(&fronts[0]).await, security(&fronts[1]).await);
    for (security, enabled) in [(&one, true), (&other, false)] {
        let switch = |directory: &mut Directory| {
            directory.enabled = enabled;
            Ok(())
        };
        change(security, switch).await;
    }
    sleep(Duration::from_secs(3)).await;
    assert!(!one.directory().enabled);
    change(&one, |directory| directory.add_user("ann", RoleChange::default())).await;
    change(&other, |directory| directory.delete_user("ann")).await;
}

#[tokio::test(start_paused = true)]
async fn a_change_outlasts_many_changes_of_other_records_but_not_endless_ones() {
    let front = Front::start(Network::Calm).await;
    let overtake = |mut times: usize| {
        let cluster = front.cluster.clone();
        front.link.fail(move |call| {
            if matches!(call, Call::PutRecord) && times > 0 {
                times -= 1;
                cluster.change_records();
            }
            None
        });
    };
    let set_props = || front.engine.buckets().set_props(BucketName::new(None, "b".into()), five_replicas());
    overtake(50);
    set_props().await.unwrap();
    overtake(50);
    change(&security(&front).await, |directory| directory.add_user("ann", RoleChange::default())).await;
    overtake(usize::MAX);
    assert!(set_props().await.unwrap_err().to_string().contains("changed concurrently"));
}
