//! Conditions on fields, and writes of whole maps.

mod any_store;
mod serializability;
mod shop;
mod transactions;

use serde_json::json;

use crate::support::{Server, sized};
use crate::v1::{Client, key};

#[test]
fn a_condition_reads_as_many_rows_in_a_large_set_as_in_a_small_one() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let rows = || server.metric("ombak_store_rows_read_total") + server.metric("ombak_store_rows_scanned_total");
    let [small, large] = [1, sized(5, 1000)].map(|thousands: usize| {
        let path = &key("maps", &thousands.to_string());
        for start in (0..thousands).map(|thousand| thousand * 1000) {
            let members: Vec<_> = (start..start + 1000).collect();
            client.write("POST", path, json!({ "update": { "s_set": { "add": members } } }));
        }
        let require = json!([{ "field": "s_set", "contains": 7 }, { "field": "s_set", "lacks": "x" }]);
        let measure = |_| {
            let before = rows();
            client.write("POST", path, json!({ "require": require, "update": { "n_counter": 1 } }));
            (rows() - before) as u64
        };
        // Background tasks occasionally read rows too.
        (0..5).map(measure).min().unwrap()
    });
    assert!(small == large && (1..20).contains(&small), "{small} and {large} rows");
}
