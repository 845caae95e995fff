//! Many clients buy from a limited stock, or transfer money, while servers are killed. With
//! Cassandra, there are two servers.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::RwLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::support::{PATIENCE, Server, cluster_env, seed, sized};
use crate::v1::{Client, key};

const BUYERS: usize = 32;
const ACCOUNTS: usize = 10;
const PAUSE: Duration = Duration::from_millis(20);

/// A server's address is locked while the server restarts.
struct Shop(Vec<RwLock<SocketAddr>>);

impl Shop {
    fn attempt(&self, request: &str, random: &mut Rng) -> Option<(u16, Json)> {
        let mut stream = TcpStream::connect(*self.0[random.usize(..self.0.len())].try_read().ok()?).ok()?;
        stream.set_read_timeout(Some(3 * PATIENCE)).unwrap();
        stream.write_all(request.as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        match head[9..12].parse().unwrap() {
            503 => None,
            204 => Some((204, Json::Null)),
            status => Some((status, serde_json::from_str(body).ok()?)),
        }
    }

    /// Retries until a server answers. A tenth of the responses are lost.
    fn send(&self, method: &str, path: &str, order: usize, body: &str) -> (u16, Json) {
        let (began, length) = (Instant::now(), body.len());
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: localhost\r\nIdempotency-Key: {order}\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        let mut random = Rng::with_seed(seed() + order as u64);
        while began.elapsed() < 5 * PATIENCE {
            match self
                .attempt(&request, &mut random)
                .filter(|(_, body)| random.u8(..10) > 0 && !statuses(body).contains(&503))
            {
                Some(response) => return response,
                None => thread::sleep(PAUSE),
            }
        }
        panic!("no server answers {request}");
    }

    fn buy(&self, order: usize) -> bool {
        let sale = json!({
            "require": [{ "field": ["stock_map", "left_counter"], "at_least": 1 }],
            "update": { "stock_map": { "update": { "left_counter": -1 } }, "orders_set": { "add": order } },
        });
        let (status, problem) = self.send("POST", &key("maps", "tea"), order, &sale.to_string());
        if status != 204 {
            assert_eq!(status, 412, "{problem}");
            let left = self.send("GET", &key("maps", "tea/value?field=stock_map&field=left_counter"), order, "").1;
            assert_eq!(left["value"], 0, "order {order} was refused");
        }
        status == 204
    }
}

/// The status of each write in the response to a batch.
fn statuses(body: &Json) -> Vec<u64> {
    body["results"].as_array().into_iter().flatten().map(|result| result["status"].as_u64().unwrap()).collect()
}

struct Servers {
    running: Vec<Server>,
    keyspace: String,
    dir: TempDir,
}

impl Servers {
    fn start(name: &str) -> Self {
        let (keyspace, dir) = (format!("{name}_{}", std::process::id()), tempfile::tempdir().unwrap());
        let mut servers = Self { running: Vec::new(), keyspace, dir };
        servers.running = (0..if cluster_env().is_empty() { 1 } else { 2 }).map(|at| servers.start_one(at)).collect();
        servers
    }

    fn start_one(&self, at: usize) -> Server {
        let mut server =
            Server::start_on(&self.dir.path().join(at.to_string()), &[("OMBAK_CASSANDRA_KEYSPACE", &self.keyspace)]);
        server.warnings();
        server
    }

    /// Lets clients place the orders, and kills a server when each order in `kills` has begun. Returns the orders that
    /// succeeded.
    fn run(
        &mut self,
        clients: usize,
        orders: usize,
        kills: impl Iterator<Item = usize>,
        place: impl Fn(&Shop, usize) -> bool + Sync,
    ) -> Vec<usize> {
        let shop = Shop(self.running.iter().map(|server| RwLock::new(server.http.unwrap())).collect());
        let next = AtomicUsize::new(0);
        let client = || {
            let orders = std::iter::repeat_with(|| next.fetch_add(1, SeqCst)).take_while(|order| *order < orders);
            orders.filter(|order| place(&shop, *order)).collect::<Vec<_>>()
        };
        thread::scope(|scope| {
            let clients: Vec<_> = (0..clients).map(|_| scope.spawn(client)).collect();
            for (kill, order) in (1..).zip(kills) {
                while next.load(SeqCst) < order && !clients.iter().all(|client| client.is_finished()) {
                    thread::sleep(PAUSE / 10);
                }
                let at = kill % self.running.len();
                let mut address = shop.0[at].write().unwrap();
                self.running[at].kill();
                self.running[at] = self.start_one(at);
                *address = self.running[at].http.unwrap();
            }
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        })
    }
}

/// The number of orders and of kills.
fn size() -> (usize, usize) {
    if cluster_env().is_empty() { sized((300, 2), (10_000, 10)) } else { sized((100, 1), (500, 3)) }
}

#[test]
fn buyers_that_retry_through_kills_buy_exactly_the_stock() {
    let (mut servers, (stock, kills), path) = (Servers::start("shop"), size(), &key("maps", "tea"));
    Client::of(&servers.running[0]).write("PUT", path, json!({ "value": { "stock_map": { "left_counter": stock } } }));
    // The last kill happens while the last items are being sold.
    let sold = servers.run(BUYERS, stock * 6 / 5, (1..=kills).map(|kill| stock * kill / kills), Shop::buy);
    let mut sold: Vec<_> = sold.iter().map(usize::to_string).collect();
    sold.sort();
    assert_eq!(sold.len(), stock);
    for server in &servers.running {
        assert_eq!(
            Client::of(server).get(path)["value"],
            json!({ "stock_map": { "left_counter": 0 }, "orders_set": sold })
        );
    }
}

#[test]
fn transfers_that_retry_through_kills_neither_create_nor_lose_money() {
    let (mut servers, (transfers, kills), mut balances) = (Servers::start("bank"), size(), [100; ACCOUNTS]);
    let path = |account: usize| key("maps", &account.to_string());
    for (account, balance) in balances.iter().enumerate() {
        Client::of(&servers.running[0]).write(
            "PUT",
            &path(account),
            json!({ "value": { "balance_counter": balance } }),
        );
    }
    let mut random = Rng::with_seed(seed());
    let plan: Vec<_> =
        (0..transfers).map(|_| (random.usize(..ACCOUNTS), random.usize(..ACCOUNTS), random.i64(1..150))).collect();
    let transfer = |shop: &Shop, order: usize| {
        let (from, to, amount) = plan[order];
        let require = json!([{ "field": "balance_counter", "at_least": amount }]);
        let debit = json!({ "key": from.to_string(), "require": require, "update": { "balance_counter": -amount } });
        let credit = json!({ "key": to.to_string(), "update": { "balance_counter": amount } });
        let batch = json!({ "stop_on_failure": true, "writes": [debit, credit] }).to_string();
        let body = shop.send("POST", "/v1/types/maps/buckets/b/write?return_body=true", order, &batch).1;
        assert!(matches!(statuses(&body)[..], [204, 204] | [412, 424]), "{body}");
        let left = body["results"][0]["object"]["value"]["balance_counter"].as_i64();
        assert!(left.is_none_or(|left| left >= 0), "{body}");
        statuses(&body)[0] == 204
    };
    let made = servers.run(16, transfers, (1..=kills).map(|kill| transfers * kill / (kills + 1)), transfer);
    assert!((1..transfers).contains(&made.len()), "{} transfers were made", made.len());
    for (from, to, amount) in made.into_iter().map(|order| plan[order]) {
        balances[from] -= amount;
        balances[to] += amount;
    }
    assert!(balances.iter().all(|balance| *balance >= 0), "{balances:?}");
    for server in &servers.running {
        let stored =
            (0..ACCOUNTS).map(|account| Client::of(server).get(&path(account))["value"]["balance_counter"].take());
        assert_eq!(stored.collect::<Vec<_>>(), balances);
    }
}
