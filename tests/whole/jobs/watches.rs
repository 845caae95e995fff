//! Watches an object while it and its bucket change. The last event must come to agree with a GET.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Child;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Instant;

use fastrand::Rng;
use serde_json::{Value as Json, json};

use crate::clients::http::{Http, JSON};
use crate::clients::{Failure, Outcome, dial};
use crate::program::Place;
use crate::round::{OWN, Round, TICK};
use crate::support::PATIENCE;

enum Watcher {
    Command(Child),
    Connection(TcpStream),
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = match self {
            Self::Command(child) => child.kill().and_then(|()| child.wait()).map(drop),
            Self::Connection(stream) => stream.shutdown(Shutdown::Both),
        };
    }
}

/// The lines that have JSON, with or without the framing of server-sent events.
fn events(source: impl Read + Send + 'static) -> Receiver<Json> {
    let (tell, told) = mpsc::channel();
    let lines = BufReader::new(source).lines().map_while(Result::ok);
    let events = lines.filter_map(|line| serde_json::from_str::<Json>(line.trim_start_matches("data: ")).ok());
    thread::spawn(move || events.filter(Json::is_object).try_for_each(|event| tell.send(event)));
    told
}

pub fn watch(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let bucket = format!("{OWN}watched");
    let (path, props) = (format!("/v1/types/default/buckets/{bucket}/keys/k"), format!("/buckets/{bucket}/props"));
    let (events, _watcher) = if random.bool() {
        let mut child = place.command(&["watch", &bucket, "k"]).spawn().unwrap();
        (events(child.stdout.take().unwrap()), Watcher::Command(child))
    } else {
        let mut stream = dial(place.http)?;
        write!(stream, "GET {path}/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
        (events(stream.try_clone()?), Watcher::Connection(stream))
    };
    let (mut http, mut last) = (Http::open(place)?, Json::Null);
    for _ in 0..20 {
        let (method, path_of_change, body) = match random.u8(..6) {
            0 => ("DELETE", &path, None),
            1..3 => ("PUT", &path, Some(json!({"value": random.u64(..).to_string()}))),
            _ => ("PUT", &props, Some(json!({"props": {"expire_after_ms": random.choice([0, 0, 1, 200])}}))),
        };
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        http.call(method, path_of_change, if body.is_empty() { "" } else { JSON }, body.as_bytes())?.ok()?;
        let changed = Instant::now();
        while round.sleep(5 * TICK) {
            last = events.try_iter().last().unwrap_or(last);
            let read = http.get(&path)?.json_or_null()?;
            if last.get("type") == Some(&read["type"]) && last["siblings"] == read["siblings"] {
                break;
            }
            if changed.elapsed() > PATIENCE {
                return Err(Failure::new(format!(
                    "after {method} {body}, the last event stays {last}, but a GET has {read}"
                )));
            }
        }
    }
    Ok(())
}
