//! For tests of standbys after a gap in the log: random changes of every kind, and an exact comparison of two stores.

use std::collections::BTreeSet;

use fastrand::Rng;
use ombak::internals::message::generated::RpbPair;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::{Reply, Request};

use crate::dumps::done;
use crate::requests::*;
use crate::support::{Server, http_get, text, wait_until};

// Field numbers of a dump's `Record`.
const HEADER: u8 = 1;
const PATH: u8 = 5;
const CELL: u8 = 6;
const MANIFEST: u8 = 7;

/// Makes random writes to a few keys. The default type's bucket `b` must allow siblings.
pub fn change_randomly(server: &Server, random: &mut Rng, count: usize) {
    let mut connection = server.connect();
    for _ in 0..count {
        let [key, a, b] = &[8, 4, 4].map(|end| random.u8(..end).to_string());
        let kinds = [MapFieldType::Counter, MapFieldType::Set, MapFieldType::Register, MapFieldType::Map];
        let removed = [field(a, kinds[random.usize(..kinds.len())])];
        let fields =
            [in_counter(a, random.i64(-9..9)), in_set(a, &[b], &[]), in_register(a, b), in_flag(a, random.bool())];
        let mut request = match random.u8(..12) {
            0 | 1 => put("default", "b", key, a),
            2 | 3 => delete(random.choice(["default", "sets", "maps", "counters", "hlls"]).unwrap(), key),
            4 => update("counters", key, counter(random.i64(-9..9))),
            5 => update("hlls", key, hll(&[a])),
            6 | 7 => update("sets", key, set(&[a], &[b])),
            8 => update("maps", key, map(&[], &fields)),
            9 => update("maps", key, map(&removed, &[in_counter(b, 1)])),
            _ => update("maps", key, map(&[], &[in_map(b, &removed, &fields[random.usize(..4)..])])),
        };
        if let Request::Put(put) = &mut request {
            let term = RpbPair { key: Some("n_int".into()), value: Some(b.clone().into()) };
            put.content.as_mut().unwrap().indexes = vec![term];
            let Reply::Get(current) = connection.ask(&get("default", "b", key)) else { panic!("cannot get {key}") };
            put.vclock = current.vclock.filter(|_| random.bool());
        } else if let Request::DtUpdate(update) = &mut request {
            let bucket_type = text(update.r#type.as_ref().unwrap());
            // With a context, removing an absent member or field is not an error.
            if let Reply::DtFetch(current) = connection.ask(&fetch(&bucket_type, key)) {
                update.context = current.context;
            }
            if update.context.is_none() && (bucket_type == "sets" || bucket_type == "maps") {
                update.op = Some(if bucket_type == "sets" { set(&[a, b], &[]) } else { map(&[], &fields[..3]) });
            }
        }
        done(&mut connection, &request);
    }
}

/// Changes members throughout a set that is too large for one write of a resynchronization. Rounds count from 0.
pub fn change_large_set(server: &Server, round: usize) {
    let member = |number: usize| format!("{:5}", number * 7919 % 10_007).repeat(200);
    let added = if round == 0 { 0..5000 } else { 4900 + 100 * round..5000 + 100 * round };
    let added: Vec<_> = added.map(member).collect();
    let removed: Vec<_> = (100 * round.saturating_sub(1)..100 * round).map(member).collect();
    let [added, removed] = [&added, &removed].map(|members| members.iter().map(String::as_str).collect::<Vec<_>>());
    for added in added.chunks(1000) {
        done(&mut server.connect(), &update("sets", "large", set(added, &removed)));
    }
}

/// The items of a server's backup: each setting, Atomix key and idempotency key, and each object with its cells and dots.
pub fn stored(server: &Server) -> BTreeSet<Vec<u8>> {
    let backup = server.ombak(&["backup", "--to", "-"]);
    assert!(backup.status.success(), "{}", text(&backup.stderr));
    let records = zstd::decode_all(&backup.stdout[..]).unwrap();
    let (mut rest, mut items) = (&records[..], Vec::<Vec<u8>>::new());
    while let Some(mut after_tag) = rest.get(1..) {
        let length = prost::decode_length_delimiter(&mut after_tag).unwrap();
        let record;
        (record, rest) = after_tag.split_at(length);
        match record[0] >> 3 {
            HEADER | MANIFEST => {}
            PATH | CELL => items.last_mut().unwrap().extend(record),
            _ => items.push(record.to_vec()),
        }
    }
    items.into_iter().collect()
}

/// Waits until no object or Atomix key has this text in its name, not even as a tombstone.
#[track_caller]
pub fn wait_until_purged(server: &Server, name: &str) {
    let has_name = |item: &Vec<u8>| String::from_utf8_lossy(&item[..item.len().min(100)]).contains(name);
    wait_until("the tombstones are purged", || !stored(server).iter().any(has_name));
}

#[track_caller]
pub fn wait_until_equal(primary: &Server, standby: &Server) {
    crate::archives::wait_until_followed(primary, standby);
    // The primary may still be purging tombstones.
    wait_until("the standby equals the primary", || stored(primary) == stored(standby));
    for query in ["n_int/0/9?return_terms=true&", "$bucket/b?"] {
        let path = format!("/buckets/b/index/{query}pagination_sort=true");
        assert_eq!(http_get(standby.http.unwrap(), &path, &[]), (200, http_get(primary.http.unwrap(), &path, &[]).1));
    }
}
