//! Queries with `consistent=true`.

use serde_json::json;

use super::any_store::*;
use crate::support::{Server, sized, wait_until};
use crate::v1::Client;

#[test]
fn a_consistent_query_never_misses_the_preceding_write() {
    let server = &indexing(Server::start(), "maps/b");
    check_consistent_rounds(&[server], 20, sized(10, 50));
}

#[test]
fn a_consistent_query_waits_for_large_objects() {
    let server = &indexing(Server::start(), "sets/b");
    assert_eq!(found(server, "*:*"), "");
    update(server, "sets/b", "k", json!({ "add_all": Vec::from_iter((0..4000).map(|it| format!("{it:01000}"))) }));
    for member in ["a", "b"] {
        update(server, "sets/b", "k", json!({ "add": member }));
        assert_eq!(found_consistently(server, &format!("set:{member}")), "k");
    }
}

#[test]
fn a_consistent_query_that_cannot_wait_fails_instead_of_missing_a_write() {
    let server = &indexing(Server::start_with(&[super::IMPATIENT]), "maps/b");
    wait_until("the index is ready", || super::count(server).is_ok());
    let mut round = 0;
    wait_until("a query overtakes the index", || {
        round += 1;
        write(server, "maps/b", "k", &round.to_string());
        let path = format!("/v1/search/i?consistent=true&q=r_register:{round}");
        let (status, body) = Client::of(server).text("GET", &path, "");
        assert!(body.contains(if status == 503 { "is catching up" } else { r#""total":1,"# }), "{status} {body}");
        status == 503
    });
}

#[test]
fn an_object_disappears_from_results_and_facets_when_it_expires() {
    let server = &indexing(Server::start(), "maps/b");
    server.printed(&["props", "set", "maps/short", r#"{"props":{"expire_after_ms":1500,"search_index":"i"}}"#]);
    write(server, "maps/b", "kept", "old");
    wait_until("the object is found before it expires", || {
        write(server, "maps/short", "expiring", "secret");
        found_consistently(server, "r_register:secret") == "expiring"
    });
    let client = &mut Client::of(server);
    wait_until("the object expires", || client.text("GET", "/v1/types/maps/buckets/short/keys/expiring", "").0 == 404);
    let (_, body) = client.text("GET", "/search/query/i?wt=json&q=*:*&NOW=0&facet=true&facet.field=r_register", "");
    assert!(body.contains(r#""numFound":1,"#) && body.contains("kept") && !body.contains("secret"), "{body}");
}
