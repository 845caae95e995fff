//! Restores and standbys of maps that have changed often.

use std::ops::Range;

use ombak::internals::message::Reply;
use ombak::internals::message::generated::{DtFetchResp, DtOp};

use super::Site;
use crate::archives::{stop, wait_until_followed};
use crate::dumps::{done, succeeded};
use crate::requests::{change_numbers, fetch, map, update, update_with};
use crate::support::{Server, wait_until};

fn change(adds: Range<u64>, removes: Range<u64>) -> DtOp {
    map(&[], &[change_numbers("s", adds, removes)])
}

fn fetched(server: &Server) -> DtFetchResp {
    let Reply::DtFetch(reply) = server.connect().ask(&fetch("maps", "k")) else { panic!("the fetch failed") };
    *reply
}

#[test]
fn a_context_from_before_a_cleanup_works_after_a_restore_and_a_failover() {
    let site = Site::in_any_storage();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    done(&mut primary.connect(), &update("maps", "k", change(0..3000, 0..0)));
    let old = fetched(&primary);
    done(&mut primary.connect(), &update("maps", "k", change(2990..3010, 0..2960)));
    let expected = fetched(&primary);
    wait_until_followed(&primary, &standby);
    for server in [&primary, &standby] {
        assert_eq!(fetched(server), expected);
        wait_until("a cleanup has moved the members", || server.metric("ombak_store_rows_deleted_total") > 3000.0);
        assert_eq!(fetched(server), expected);
    }
    succeeded(site.restore("restored", &[]));
    stop(primary);
    standby.printed(&["promote"]);
    for mut server in [standby, site.start("restored", &[])] {
        done(&mut server.connect(), &update_with("maps", "k", change(0..0, 2960..3010), old.context()));
        let unseen = change_numbers("s", 2990..3010, 0..0).set_op.unwrap().adds;
        assert_eq!(fetched(&server).value.unwrap().map_value[0].set_value, unseen);
        server.warnings();
    }
}
