//! Many buyers compete for a limited stock while servers are killed. With Cassandra, there are two servers.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Mutex, RwLock};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::support::{PATIENCE, Server, cluster_env, sized};
use crate::v1::{Client, key};

const BUYERS: usize = 32;
const PAUSE: Duration = Duration::from_millis(20);

/// A server's address is locked while the server restarts.
struct Shop(Vec<RwLock<SocketAddr>>);

impl Shop {
    fn attempt(&self, request: &str) -> Option<(u16, Json)> {
        let mut stream = TcpStream::connect(*self.0[fastrand::usize(..self.0.len())].try_read().ok()?).ok()?;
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
        let (began, path, length) = (Instant::now(), key("maps", path), body.len());
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: localhost\r\nIdempotency-Key: {order}\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        while began.elapsed() < 5 * PATIENCE {
            match self.attempt(&request).filter(|_| fastrand::u8(..10) > 0) {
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
        let (status, problem) = self.send("POST", "tea", order, &sale.to_string());
        if status != 204 {
            assert_eq!(status, 412, "{problem}");
            let left = self.send("GET", "tea/value?field=stock_map&field=left_counter", order, "").1;
            assert_eq!(left["value"], 0, "order {order} was refused");
        }
        status == 204
    }
}

#[test]
fn buyers_that_retry_through_kills_buy_exactly_the_stock() {
    let (server_count, stock, kills): (usize, usize, usize) = if cluster_env().is_empty() {
        (1, sized(300, 10_000), sized(2, 10))
    } else {
        (2, sized(100, 500), sized(1, 3))
    };
    let (dir, keyspace) = (tempfile::tempdir().unwrap(), format!("shop_{}", std::process::id()));
    let start =
        |at: usize| Server::start_on(&dir.path().join(at.to_string()), &[("OMBAK_CASSANDRA_KEYSPACE", &keyspace)]);
    let mut servers: Vec<_> = (0..server_count).map(start).collect();
    let path = &key("maps", "tea");
    Client::of(&servers[0]).write("PUT", path, json!({ "value": { "stock_map": { "left_counter": stock } } }));
    let shop = Shop(servers.iter().map(|server| RwLock::new(server.http.unwrap())).collect());
    let (next, sold) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let buyer = || {
        let orders = std::iter::repeat_with(|| next.fetch_add(1, SeqCst)).take_while(|order| *order < stock * 6 / 5);
        orders.filter(|order| shop.buy(*order)).for_each(|order| sold.lock().unwrap().push(order.to_string()));
    };
    thread::scope(|scope| {
        let buyers: Vec<_> = (0..BUYERS).map(|_| scope.spawn(buyer)).collect();
        // The last kill happens while the last items are being sold.
        for kill in 1..=kills {
            while next.load(SeqCst) < stock * kill / kills && !buyers.iter().all(|buyer| buyer.is_finished()) {
                thread::sleep(PAUSE / 10);
            }
            let at = kill % server_count;
            let mut address = shop.0[at].write().unwrap();
            servers[at].kill();
            servers[at].warnings();
            servers[at] = start(at);
            *address = servers[at].http.unwrap();
        }
    });
    let mut sold = sold.into_inner().unwrap();
    sold.sort();
    assert_eq!(sold.len(), stock);
    for server in &mut servers {
        assert_eq!(
            Client::of(server).get(path)["value"],
            json!({ "stock_map": { "left_counter": 0 }, "orders_set": sold })
        );
        server.warnings();
    }
}
