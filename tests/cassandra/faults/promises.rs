//! Clients that check three promises during every fault: a read of a large map is atomic, a retry with an idempotency
//! key counts exactly once, and a guarded counter keeps its minimum.

use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use ombak::internals::message::generated::DtValue;
use ombak::internals::message::{Reply, Request};

use crate::history::{DIGITS, Outcome};
use crate::load::{exchange, judge};
use crate::requests::*;
use crate::support::wait_until;

const COUNTERS: u64 = 1_500;
/// Each item has so little stock that a fault is likely to meet its last sales.
const STOCK: i64 = 2;
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Broken {
    PartOfUpdate,
    NotOnce,
    BelowMinimum,
}

#[derive(Default)]
pub struct Promises {
    name: String,
    servers: Vec<SocketAddr>,
    is_over: AtomicBool,
    threads: Mutex<Vec<JoinHandle<()>>>,
    sums: Mutex<Vec<i64>>,
    /// The number of increments, and of the attempts for them.
    paid: AtomicU64,
    attempts: AtomicU64,
    /// The acknowledged sales of each item. Only the last item has stock left.
    sold: Mutex<Vec<i64>>,
}

type Connections = [Option<TcpStream>; 3];

impl Promises {
    /// Creates the objects, whose keys begin with `name`.
    pub fn new(name: &str, servers: &[SocketAddr]) -> Arc<Self> {
        let promises = Self { name: name.to_owned(), servers: servers.to_vec(), ..Self::default() };
        let counters = Vec::from_iter((0..COUNTERS).map(|number| in_counter(&format!("{number:04}"), 1)));
        promises.repeat(&update("maps", &promises.key("large", 0), map(&[], &counters)), &promises.key("large", 0));
        promises.stock(0);
        promises.sold.lock().unwrap().push(0);
        Arc::new(promises)
    }

    pub fn start(self: &Arc<Self>) {
        let steps: [fn(&Self, &mut Connections); 5] = [Self::transfer, Self::sum, Self::pay, Self::buy, Self::buy];
        *self.threads.lock().unwrap() = Vec::from_iter(steps.map(|step| {
            let (promises, mut connections) = (self.clone(), Connections::default());
            std::thread::spawn(move || {
                while !promises.is_over.load(SeqCst) {
                    step(&promises, &mut connections);
                    sleep(PAUSE * 4);
                }
            })
        }));
    }

    pub fn key(&self, kind: &str, number: u64) -> String {
        format!("{}-{kind}-{number}", self.name)
    }

    fn ask(&self, connections: &mut Connections, request: &Request, fields: &[u8]) -> (Outcome, Option<Reply>) {
        let server = fastrand::usize(..self.servers.len());
        judge(exchange(&mut connections[server], self.servers[server], request, fields))
    }

    /// Sends a write to random servers until one acknowledges it.
    fn repeat(&self, request: &Request, key: &str) {
        while self.ask(&mut Connections::default(), request, &idempotency_key(key)).0 != Outcome::Done {
            self.attempts.fetch_add(1, SeqCst);
            sleep(PAUSE);
        }
    }

    fn value(&self, connections: &mut Connections, bucket_type: &str, key: &str) -> Option<DtValue> {
        let Reply::DtFetch(reply) = self.ask(connections, &fetch(bucket_type, key), &[]).1? else { unreachable!() };
        Some(reply.value.unwrap_or_default())
    }

    fn count(&self, key: &str) -> i64 {
        wait_until("a counter can be read", || self.value(&mut Connections::default(), "counters", key)).counter_value()
    }

    fn transfer(&self, connections: &mut Connections) {
        let changes = [in_counter("0000", -1), in_counter(&format!("{:04}", COUNTERS - 1), 1)];
        self.ask(connections, &update("maps", &self.key("large", 0), map(&[], &changes)), &[]);
    }

    fn sum(&self, connections: &mut Connections) {
        let Some(value) = self.value(connections, "maps", &self.key("large", 0)) else { return };
        self.sums.lock().unwrap().push(value.map_value.iter().map(|entry| entry.counter_value()).sum());
    }

    /// Each increment has its own digit of a counter.
    pub fn pay(&self, _: &mut Connections) {
        let number = self.paid.fetch_add(1, SeqCst);
        let increment = update("counters", &self.key("paid", number / DIGITS), counter(1 << (number % DIGITS * 2)));
        self.repeat(&increment, &self.key("payment", number));
    }

    fn stock(&self, item: u64) {
        self.repeat(&update("counters", &self.key("item", item), counter(STOCK)), &self.key("stock", item));
    }

    fn buy(&self, connections: &mut Connections) {
        let item = self.sold.lock().unwrap().len() - 1;
        let sale = update("counters", &self.key("item", item as u64), counter(-1));
        match self.ask(connections, &sale, &counter_at_least(1)).0 {
            Outcome::Done => self.sold.lock().unwrap()[item] += 1,
            Outcome::Refused(error) if error.starts_with("precondition failed") => {
                self.stock(item as u64 + 1);
                let mut sold = self.sold.lock().unwrap();
                let items = sold.len().max(item + 2);
                sold.resize(items, 0);
            }
            _ => {}
        }
    }

    pub fn end(&self) {
        self.is_over.store(true, SeqCst);
    }

    /// Stops the clients, and returns a summary.
    pub fn finish(&self) -> Result<String, (Broken, String)> {
        self.end();
        self.threads.lock().unwrap().drain(..).for_each(|thread| thread.join().unwrap());
        let reads = self.sums.lock().unwrap().len();
        wait_until("the large map can be read", || {
            self.sum(&mut Connections::default());
            self.sums.lock().unwrap().len() > reads
        });
        if let Some(sum) = self.sums.lock().unwrap().iter().find(|sum| **sum != COUNTERS as i64) {
            return Err((Broken::PartOfUpdate, format!("a read has the sum {sum}")));
        }
        let paid = self.paid.load(SeqCst);
        for number in 0..paid.div_ceil(DIGITS) {
            let expected: i64 = (0..DIGITS.min(paid - number * DIGITS)).map(|digit| 1 << (digit * 2)).sum();
            let found = self.count(&self.key("paid", number));
            if found != expected {
                return Err((Broken::NotOnce, format!("counter {number} is {found:b} instead of {expected:b}")));
            }
        }
        let sold = self.sold.lock().unwrap();
        for (item, sold) in (0..).zip(&*sold) {
            let left = self.count(&self.key("item", item));
            if !(0..=STOCK - sold).contains(&left) {
                return Err((Broken::BelowMinimum, format!("item {item} has {sold} sales, and {left} are left")));
            }
        }
        let (retries, sales) = (self.attempts.load(SeqCst), sold.iter().sum::<i64>());
        Ok(format!("{reads} atomic reads, {paid} increments with {retries} retries, {sales} guarded sales"))
    }
}
