//! Clients that change servers at each request, and keep a history.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use ombak::internals::message::{Reply, Request};

use crate::history::{Act, Call, Kind, Mark, Outcome, Place};
use crate::marks::{Objects, Shape, found};
use crate::requests::ask_for_errors;
use crate::support::{PATIENCE, frame, text, wait_until};

/// After these errors a write may have been made. All others say that it was not: see `cassandra.md#errors`.
const UNKNOWN: [&str; 4] = ["timeout", "overload", "{w_val_unsatisfied", "{dw_val_unsatisfied"];
/// Clients that do not hurry begin their steps together, once in this time. So they meet at the same objects.
const BEAT: Duration = Duration::from_millis(400);
/// So many clients read everything at the end.
const READERS: usize = 4;

/// A server, as clients see it.
#[derive(Clone, Default)]
struct Endpoint {
    /// `None` while it gets no new requests.
    address: Option<SocketAddr>,
    /// It rises with each server that has this place. A connection to an earlier one is of no use.
    generation: u64,
    waiting: usize,
}

pub struct Load {
    pub objects: Objects,
    pub calls: Mutex<Vec<Call>>,
    /// Whether clients work without a pause.
    pub hurries: AtomicBool,
    endpoints: Mutex<Vec<Endpoint>>,
    /// No more clients wait for one server, so that one which is silent does not hold up all of them.
    waiting_max: usize,
    /// The number of writes of each shape and lane. A lane is a series of objects, which are filled one after the other.
    written: Mutex<HashMap<(usize, u64), u64>>,
    moment: AtomicU64,
    began: Instant,
    is_over: AtomicBool,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Load {
    /// Starts the clients. The keys of their objects begin with `name`.
    pub fn start(name: String, servers: &[SocketAddr], clients: usize) -> Arc<Load> {
        let endpoints = servers.iter().map(|address| Endpoint { address: Some(*address), ..Endpoint::default() });
        let load = Arc::new(Load {
            objects: Objects(name),
            calls: Mutex::default(),
            hurries: AtomicBool::new(false),
            endpoints: Mutex::new(endpoints.collect()),
            waiting_max: (clients * 2 / 5).max(READERS),
            written: Mutex::default(),
            moment: AtomicU64::new(0),
            began: Instant::now(),
            is_over: AtomicBool::new(false),
            threads: Mutex::default(),
        });
        let threads = (0..clients).map(|_| load.clone()).map(|load| std::thread::spawn(move || load.client().work()));
        *load.threads.lock().unwrap() = threads.collect();
        load
    }

    pub fn client(&self) -> Client<'_> {
        Client { load: self, connections: HashMap::new(), members: Vec::new(), waiting_max: self.waiting_max }
    }

    /// Sends further clients one after the other, even if all others wait for answers. Each adds a member to a set: that
    /// is the only write that does not begin with a read.
    pub fn trickle(self: &Arc<Self>, clients: u32, every: Duration) {
        let threads = (0..clients).map(|number| {
            let load = self.clone();
            std::thread::spawn(move || {
                sleep(every * number);
                Client { waiting_max: usize::MAX, ..load.client() }.write(Shape::Set);
            })
        });
        self.threads.lock().unwrap().extend(threads);
    }

    /// A moment after all earlier ones.
    pub fn now(&self) -> u64 {
        self.moment.fetch_add(1, SeqCst)
    }

    /// Sends requests to a server that has started, or with `None` no further ones.
    pub fn direct(&self, server: usize, address: Option<SocketAddr>) {
        let endpoint = &mut self.endpoints.lock().unwrap()[server];
        (endpoint.address, endpoint.generation) = (address, endpoint.generation + 1);
    }

    pub fn is_idle(&self, server: usize) -> bool {
        self.endpoints.lock().unwrap()[server].waiting == 0
    }

    /// A write that was not made before.
    pub fn new_write(&self, shape: Shape) -> (Request, Vec<Mark>) {
        let (lanes, writes) = shape.objects_and_writes();
        // Half of the writes meet in the first lane.
        let lane = if fastrand::bool() { 0 } else { fastrand::u64(..lanes) };
        let mut written = self.written.lock().unwrap();
        let count = written.entry((shape as usize, lane)).or_default();
        let write = self.objects.write(shape, *count / writes * lanes + lane, *count % writes);
        *count += 1;
        write
    }

    /// Lets the clients end their steps, without waiting for that.
    pub fn end(&self) {
        self.is_over.store(true, SeqCst);
    }

    /// Stops the clients, reads all that they have tried to write, and returns the history.
    pub fn finish(&self) -> Vec<Call> {
        self.end();
        self.threads.lock().unwrap().drain(..).for_each(|thread| thread.join().unwrap());
        let mut places = BTreeSet::new();
        for call in &*self.calls.lock().unwrap() {
            if let Act::Write(marks) = &call.act {
                places.extend(marks.iter().map(|(place, _)| *place));
            }
        }
        let places = Vec::from_iter(places);
        std::thread::scope(|scope| {
            for places in places.chunks(places.len().div_ceil(READERS)) {
                scope.spawn(move || {
                    let mut client = self.client();
                    for place in places {
                        wait_until(&format!("{place:?} can be read"), || client.read(*place));
                    }
                });
            }
        });
        self.calls.lock().unwrap().clone()
    }
}

pub struct Client<'a> {
    load: &'a Load,
    connections: HashMap<(usize, u64), TcpStream>,
    /// What it has added to sets, and not yet tried to remove.
    members: Vec<Mark>,
    waiting_max: usize,
}

impl Client<'_> {
    fn work(&mut self) {
        while !self.load.is_over.load(SeqCst) {
            if self.step().is_none() || !self.load.hurries.load(SeqCst) {
                sleep(BEAT - Duration::from_nanos((self.load.began.elapsed().as_nanos() % BEAT.as_nanos()) as u64));
            }
        }
    }

    /// Makes a write, and sometimes reads it. Returns `None` after an error.
    fn step(&mut self) -> Option<()> {
        let mark = if !self.members.is_empty() && fastrand::u8(..10) == 0 {
            let mark = self.members.swap_remove(fastrand::usize(..self.members.len()));
            let Reply::DtFetch(reply) = self.read(mark.0)? else { unreachable!() };
            self.call(&self.load.objects.remove(mark, &reply.context?), |_| Act::Remove(mark))?;
            mark
        } else {
            self.write(fastrand::choice(Shape::ALL).unwrap())?
        };
        if fastrand::u8(..3) == 0 {
            self.read(mark.0)?;
        }
        Some(())
    }

    /// Returns one of the marks of the write, if that is acknowledged.
    pub fn write(&mut self, shape: Shape) -> Option<Mark> {
        let (request, marks) = self.load.new_write(shape);
        self.call(&request, |_| Act::Write(marks.clone()))?;
        self.members.extend(marks.iter().filter(|((kind, _), _)| *kind == Kind::Set));
        fastrand::choice(marks)
    }

    pub fn read(&mut self, place: Place) -> Option<Reply> {
        let act = |reply: Option<&Reply>| Act::Read(reply.map_or(Vec::new(), |reply| found(place, reply)));
        self.call(&self.load.objects.read(place), act)
    }

    /// Sends a request to any server, and adds it to the history. Returns the reply, unless that is an error.
    pub fn call(&mut self, request: &Request, act: impl FnOnce(Option<&Reply>) -> Act) -> Option<Reply> {
        let (server, endpoint) = self.enter()?;
        let began = self.load.now();
        let answer = self.exchange(server, &endpoint, request);
        let ended = self.load.now();
        let (outcome, reply) = judge(answer);
        let call = Call { act: act(reply.as_ref()), outcome, server, began, ended };
        self.load.calls.lock().unwrap().push(call);
        self.load.endpoints.lock().unwrap()[server].waiting -= 1;
        reply
    }

    /// Chooses a server, if one has room.
    fn enter(&self) -> Option<(usize, Endpoint)> {
        let mut endpoints = self.load.endpoints.lock().unwrap();
        let has_room =
            |server: &usize| endpoints[*server].address.is_some() && endpoints[*server].waiting < self.waiting_max;
        let server = fastrand::choice(Vec::from_iter((0..endpoints.len()).filter(has_room)))?;
        endpoints[server].waiting += 1;
        Some((server, endpoints[server].clone()))
    }

    fn exchange(&mut self, server: usize, endpoint: &Endpoint, request: &Request) -> io::Result<Reply> {
        let mut stream = self.connections.remove(&(server, endpoint.generation));
        let reply = exchange(&mut stream, endpoint.address.unwrap(), request, &[]);
        self.connections.extend(stream.map(|stream| ((server, endpoint.generation), stream)));
        reply
    }
}

/// Sends a request with further encoded fields. It connects if necessary, and keeps the connection unless that fails.
pub fn exchange(kept: &mut Option<TcpStream>, to: SocketAddr, request: &Request, fields: &[u8]) -> io::Result<Reply> {
    let mut stream = match kept.take() {
        Some(stream) => stream,
        None => {
            let mut stream = TcpStream::connect(to)?;
            round_trip(&mut stream, &ask_for_errors(), &[])?;
            stream
        }
    };
    let reply = round_trip(&mut stream, request, fields)?;
    *kept = Some(stream);
    Ok(reply)
}

fn round_trip(stream: &mut TcpStream, request: &Request, fields: &[u8]) -> io::Result<Reply> {
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(&frame(request.code().number(), &[&request.encode(), fields].concat()))?;
    let mut header = [0; 5];
    stream.read_exact(&mut header)?;
    let mut payload = vec![0; u32::from_be_bytes(header[..4].try_into().unwrap()) as usize - 1];
    stream.read_exact(&mut payload)?;
    Ok(Reply::decode(header[4], payload.into()).unwrap())
}

/// The outcome of a request, and its reply unless that is an error.
pub fn judge(answer: io::Result<Reply>) -> (Outcome, Option<Reply>) {
    match answer {
        Ok(Reply::Error(error)) => {
            let error = text(&error.errmsg);
            let is_unknown = UNKNOWN.iter().any(|unknown| error.starts_with(unknown));
            (if is_unknown { Outcome::Unknown(error) } else { Outcome::Refused(error) }, None)
        }
        Ok(reply) => (Outcome::Done, Some(reply)),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => (Outcome::Refused("no server".into()), None),
        Err(_) => (Outcome::Unknown("no connection".to_owned()), None),
    }
}
