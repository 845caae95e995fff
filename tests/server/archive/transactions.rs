//! No reader and no copy of the data sees a part of a transaction.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::RwLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::Site;
use crate::archives::{now, wait_until_followed, wait_until_shipped};
use crate::dumps::{backup, embedded, restored, succeeded};
use crate::requests::{in_counter, map, update};
use crate::support::{Server, seed, sized, wait_until};

const BUCKET: &str = "/v1/types/maps/buckets/b";
const ACCOUNTS: usize = 10;
const CLIENTS: usize = 16;
const START: i64 = 100;

/// Returns `None` if the server gives no certain answer, or if the client `cancels`.
fn post(address: SocketAddr, route: &str, id: usize, body: &Json, cancels: bool) -> Option<(u16, Json)> {
    let body = body.to_string();
    let mut stream = TcpStream::connect(address).ok()?;
    let headers = format!("Idempotency-Key: {id}\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    stream
        .write_all(format!("POST {BUCKET}/{route} HTTP/1.0\r\nHost: localhost\r\n{headers}\r\n\r\n{body}").as_bytes())
        .ok()?;
    if cancels {
        return None;
    }
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head[9..12].parse().unwrap(), serde_json::from_str(body).ok()?)).filter(|(status, _)| *status != 503)
}

/// Reads all balances at one moment, and checks them.
fn balances(address: SocketAddr) -> Option<Vec<i64>> {
    let keys: Vec<_> = (0..ACCOUNTS).map(|account| account.to_string()).collect();
    let (_, body) = post(address, "get", 0, &json!({ "atomic": true, "keys": keys }), false)?;
    let balance = |object: &Json| object["value"]["balance_counter"].as_i64().unwrap();
    let balances: Vec<_> = body["objects"].as_array().unwrap().iter().map(balance).collect();
    let is_valid = balances.iter().sum::<i64>() == START * ACCOUNTS as i64 && balances.iter().all(|it| *it >= 0);
    assert!(is_valid, "{balances:?}");
    Some(balances)
}

fn check(server: &Server) -> Vec<i64> {
    balances(server.http.unwrap()).unwrap()
}

/// The addresses of the primary's HTTP and PBC ports, and of the standby's HTTP port.
fn addresses(primary: &Server, standby: &Server) -> [SocketAddr; 3] {
    [primary.http.unwrap(), primary.address, standby.http.unwrap()]
}

/// Increments another field of an account, as a Riak client would.
fn visit(address: SocketAddr, account: usize) -> Option<()> {
    let request = update("maps", &account.to_string(), map(&[], &[in_counter("visits", 1)]));
    let mut stream = TcpStream::connect(address).ok()?;
    stream.write_all(&crate::support::frame(request.code().number(), &request.encode())).ok()?;
    stream.read_exact(&mut [0; 5]).ok()
}

/// Sets a flag when it is dropped, so that a failed check also ends the other threads.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
fn transfers_keep_their_total_in_every_read_and_copy_through_kills() {
    let (transfers, kills) = sized((600, 2), (10_000, 10));
    let site = Site::in_directory();
    let mut primary = site.primary("primary", &[]);
    let open = |account: usize| json!({ "key": account.to_string(), "update": { "balance_counter": START } });
    let opening = json!({ "atomic": true, "writes": (0..ACCOUNTS).map(open).collect::<Json>() });
    assert_eq!(post(primary.http.unwrap(), "write", transfers, &opening, false).unwrap().0, 200);
    wait_until_shipped(&primary);
    let mut standby = site.standby("standby", &[]);
    wait_until_followed(&primary, &standby);

    let mut random = Rng::with_seed(seed());
    let draw = |_| (random.usize(..ACCOUNTS), random.usize(1..ACCOUNTS), random.i64(1..150));
    let plan: Vec<_> =
        (0..transfers).map(draw).map(|(from, by, amount)| (from, (from + by) % ACCOUNTS, amount)).collect();
    let current = RwLock::new(addresses(&primary, &standby));
    let address = |at: usize| current.read().unwrap()[at];
    let next = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let transfer = |order: &usize| {
        let (from, to, amount) = plan[*order];
        let require = json!([{ "field": "balance_counter", "at_least": amount }]);
        let debit = json!({ "key": from.to_string(), "require": require, "update": { "balance_counter": -amount } });
        let credit = json!({ "key": to.to_string(), "update": { "balance_counter": amount } });
        let body = json!({ "atomic": true, "writes": [credit, debit] });
        let mut random = Rng::with_seed(seed() + *order as u64);
        let attempt = || post(address(0), "write", *order, &body, random.u8(..5) == 0);
        let (status, body) = wait_until("a transfer is answered", attempt);
        assert!(matches!(status, 200 | 412), "{body}");
        status == 200
    };
    let mut dumps = Vec::new();
    let mut moments = Vec::new();
    let made: Vec<_> = thread::scope(|scope| {
        let _over = SetOnDrop(&is_over);
        let turns = || (0..).take_while(|_| !is_over.load(SeqCst));
        let orders = || std::iter::repeat_with(|| next.fetch_add(1, SeqCst)).take_while(|order| *order < transfers);
        let client = move || orders().filter(transfer).collect::<Vec<_>>();
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        scope.spawn(move || turns().filter_map(|turn| visit(address(1), turn % ACCOUNTS)).count());
        scope.spawn(move || turns().filter_map(|turn| balances(address(turn % 2 * 2))).count());
        for kill in 1..=kills {
            wait_until("the transfers proceed", || next.load(SeqCst) >= transfers * kill / (kills + 1));
            moments.push(now());
            dumps.push(backup(embedded(&site.path(if kill % 2 == 0 { "primary" } else { "standby" })), &[]));
            let mut current = current.write().unwrap();
            primary.kill();
            standby.kill();
            primary = site.primary("primary", &[]);
            primary.warnings();
            standby = site.standby("standby", &[]);
            *current = addresses(&primary, &standby);
        }
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });

    let mut expected = vec![START; ACCOUNTS];
    for (from, to, amount) in made.iter().map(|order| plan[*order]) {
        expected[from] -= amount;
        expected[to] += amount;
    }
    assert!((1..transfers).contains(&made.len()), "{} transfers were made", made.len());
    wait_until_followed(&primary, &standby);
    assert_eq!([check(&primary), check(&standby)], [expected.clone(), expected]);
    for (number, (dump, moment)) in dumps.iter().zip(&moments).enumerate() {
        check(&restored(&site.path(&format!("dump-{number}")), dump));
        succeeded(site.restore(&format!("restored-{number}"), &["--at", moment]));
        check(&site.start(&format!("restored-{number}"), &[]));
    }
    primary.warnings();
    standby.warnings();
}
