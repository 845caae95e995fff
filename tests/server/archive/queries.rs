//! Indexes on fields on a standby, and after a failover.

use fastrand::Rng;
use serde_json::json;

use super::Site;
use super::merge::{Fork, post};
use crate::archives::{wait_until_followed, wait_until_shipped};
use crate::queries::query_model::{check, declare, fill, first_error, indexes, wait_for_indexes};
use crate::support::seed;
use crate::v1::{Client, key};

#[test]
fn a_standby_answers_queries_and_enforces_unique_indexes_after_its_promotion() {
    let (site, random) = (Site::in_directory(), &mut Rng::with_seed(seed()));
    let mut primary = site.primary("primary", &[]);
    fill(&primary, random);
    wait_until_shipped(&primary);
    let mut standby = site.standby("standby", &[("OMBAK_STANDBY_STALE_READS", "true")]);
    let mut declared = indexes();
    declared["address"] = json!({ "fields": ["address"], "unique": true });
    declare(&primary, declared);
    let registration = json!({ "update": { "address_register": "x" } });
    Client::of(&primary).write("POST", &key("maps", "first"), registration.clone());
    check(&[&primary], random);
    wait_until_followed(&primary, &standby);
    wait_for_indexes(&standby);
    first_error(&standby, "", random).unwrap();

    primary.kill();
    standby.printed(&["promote", "--accept-loss"]);
    assert_eq!(Client::of(&standby).refused("POST", &key("maps", "second"), registration), "409 duplicate");
    check(&[&standby], random);
    standby.warnings();
}

#[test]
fn a_merge_skips_and_lists_a_write_that_repeats_a_unique_value() {
    let fork =
        Fork::after(&[], |server| declare(server, json!({ "address": { "fields": ["address"], "unique": true } })));
    for (server, name, address) in
        [(&fork.winner, "first", "x"), (&fork.loser, "second", "x"), (&fork.loser, "third", "y")]
    {
        post(server, name, None, json!({ "update": { "address_register": address } }));
    }
    fork.resolve();
    fork.expect_skip("skip\tmaps/b\tsecond\t");
    assert_eq!(fork.winner.printed(&["keys", "maps/b"]), "first\nthird\n");
}
