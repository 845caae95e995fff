//! For tests of archives: what a server says of its own, and writes whose every prefix has a state of its own.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::rpb_index_req::IndexQueryType;
use ombak::internals::message::generated::{MapEntry, RpbIndexReq, RpbPair};
use ombak::internals::message::{Reply, Request};

use crate::requests::*;
pub use crate::support::stop;
use crate::support::{Server, http_get, text, wait_until};

/// A metric, without `ombak_archive_` before its name.
pub fn metric(server: &Server, name: &str) -> Option<f64> {
    let metrics = http_get(server.http.unwrap(), "/metrics", &[]).1;
    metrics.lines().find_map(|line| line.strip_prefix(&format!("ombak_archive_{name} "))?.parse().ok())
}

#[track_caller]
pub fn wait_until_shipped(server: &Server) {
    wait_until("the archive has all writes", || metric(server, "lag_seconds") == Some(0.0));
}

#[track_caller]
pub fn wait_until_followed(primary: &Server, standby: &Server) {
    wait_until_shipped(primary);
    let shipped = Instant::now();
    wait_until("the standby has all writes", || {
        let waited = shipped.elapsed().as_secs_f64();
        metric(standby, "standby_lag_seconds").unwrap() < waited
    });
}

#[track_caller]
pub fn history_of(server: &Server) -> String {
    wait_until("the server has a history", || {
        let status = text(&server.ombak(&["status"]).stdout);
        let line = status.lines().find(|line| line.starts_with("archive: ")).unwrap();
        line.split_once(", history ").map(|(_, rest)| rest[..16].to_owned())
    })
}

pub fn now() -> String {
    humantime::format_rfc3339_micros(SystemTime::now()).to_string()
}

/// All files below a directory, in order.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

const KEYS: u64 = 7;
const KINDS: u64 = 6;
/// A member is removed after so many writes.
const MEMBER_AGE: u64 = 10 * KINDS;

/// The write with a number.
pub fn write(number: u64) -> Request {
    let (round, name) = (number / KINDS, number.to_string());
    match number % KINDS {
        0 => {
            let Request::Put(mut put) = put("default", "b", &(round % KEYS).to_string(), &name) else { unreachable!() };
            put.content.as_mut().unwrap().indexes =
                vec![RpbPair { key: Some("n_int".into()), value: Some(name.into()) }];
            Request::Put(put)
        }
        1 => update("counters", "n", counter(1)),
        2 if number < MEMBER_AGE => update("sets", "s", set(&[&name], &[])),
        2 => update("sets", "s", set(&[&name], &[&(number - MEMBER_AGE).to_string()])),
        3 => update("maps", "n", map(&[], &[in_register("last", &name), in_map("inner", &[], &[in_counter("n", 1)])])),
        4 => delete("default", &((round + 3) % KEYS).to_string()),
        _ if round.is_multiple_of(5) => {
            // The update shows the layout, so the removal needs no context.
            update("maps", "n", map(&[field("inner", MapFieldType::Map)], &[in_flag("pruned", true)]))
        }
        _ => update("counters", "n", counter(1000)),
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    objects: BTreeMap<u64, u64>,
    /// The terms in the index.
    terms: BTreeSet<u64>,
    pub counter: i64,
    members: BTreeSet<u64>,
    last: Option<u64>,
    inner: Option<i64>,
}

impl State {
    /// The state after so many writes.
    pub fn after(count: u64) -> Self {
        (0..count).fold(Self::default(), Self::and)
    }

    /// The state after one more write.
    pub fn and(mut self, number: u64) -> Self {
        let round = number / KINDS;
        match number % KINDS {
            0 => drop(self.objects.insert(round % KEYS, number)),
            1 => self.counter += 1,
            2 => {
                self.members =
                    self.members.into_iter().filter(|old| old + MEMBER_AGE > number).chain([number]).collect()
            }
            3 => (self.last, self.inner) = (Some(number), Some(self.inner.unwrap_or(0) + 1)),
            4 => drop(self.objects.remove(&((round + 3) % KEYS))),
            _ if round.is_multiple_of(5) => self.inner = None,
            _ => self.counter += 1000,
        }
        self.terms = self.objects.values().copied().collect();
        self
    }

    pub fn of(server: &Server) -> Self {
        let (mut connection, number) = (server.connect(), |bytes: &[u8]| text(bytes).parse::<u64>().unwrap());
        let mut value = |bucket_type, key| match connection.ask(&fetch(bucket_type, key)) {
            Reply::DtFetch(reply) => reply.value.unwrap_or_default(),
            reply => panic!("{reply:?}"),
        };
        let (counter, members, fields) = (value("counters", "n"), value("sets", "s"), value("maps", "n").map_value);
        let named = |fields: &[MapEntry], name: &str| {
            fields.iter().find(|entry| entry.field.name.as_deref() == Some(name.as_bytes())).cloned()
        };
        let object = |key: u64| match connection.ask(&get("default", "b", &key.to_string())) {
            Reply::Get(reply) => reply.content.first().map(|content| (key, number(&content.value))),
            reply => panic!("{reply:?}"),
        };
        let query = RpbIndexReq {
            bucket: Some("b".into()),
            index: Some("n_int".into()),
            qtype: Some(IndexQueryType::Range.into()),
            range_min: Some("0".into()),
            range_max: Some("999999999".into()),
            return_terms: Some(true),
            ..RpbIndexReq::default()
        };
        let Reply::Index(index) = server.connect().ask(&Request::Index(query.into())) else { panic!("no index") };
        Self {
            objects: (0..KEYS).filter_map(object).collect(),
            terms: index.results.iter().map(|result| number(result.key.as_ref().unwrap())).collect(),
            counter: counter.counter_value.unwrap_or(0),
            members: members.set_value.iter().map(|member| number(member)).collect(),
            last: named(&fields, "last").map(|entry| number(&entry.register_value.unwrap())),
            inner: named(&fields, "inner").map(|entry| named(&entry.map_value, "n").unwrap().counter_value.unwrap()),
        }
    }
}

/// Makes these writes, one after the other.
#[track_caller]
pub fn make(server: &Server, numbers: std::ops::Range<u64>) {
    let mut connection = server.connect();
    numbers.for_each(|number| drop(crate::dumps::done(&mut connection, &write(number))));
}
