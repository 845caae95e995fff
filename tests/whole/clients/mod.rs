//! Clients of every front end. Each can write and read the keys of a ledger.

pub mod atomix;
pub mod cli;
pub mod http;
pub mod json;
pub mod pbc;
pub mod python;
pub mod riak_http;
pub mod v1;

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::ledger::{Ledger, Window};
use crate::model::{Key, MIB, Shape, Value, Write};
use crate::program::Place;
use crate::settings::scaled;

/// A request without an answer after this time has failed. The server's own timeouts come first.
pub const PATIENCE: Duration = Duration::from_secs(300);

/// Why a request has no result.
#[derive(Debug)]
pub struct Failure {
    pub text: String,
    /// Whether the server has said that it has written nothing.
    pub is_unwritten: bool,
}

pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_unwritten: false }
    }

    pub fn within(self, what: &str) -> Self {
        Self { text: format!("{what}: {}", self.text), ..self }
    }

    /// Whether it is the limit for long names, and a write of this shape has them. Deleted ones count until the compaction
    /// that the refusal starts.
    pub fn is_limit_of(&self, shape: &Shape) -> bool {
        matches!(shape, Shape::Set { member_bytes: 1024.., .. }) && self.text.contains("have used up their memory")
    }

    pub fn is_uncertain(&self) -> bool {
        self.text.contains(r#""code":"uncertain""#)
    }

    pub fn is_timeout(&self) -> bool {
        ["timeout", "memory for answers"].iter().any(|words| self.text.contains(words))
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(error.to_string())
    }
}

pub trait Client: Send {
    fn write(&mut self, ledger: &Ledger, key: Key, write: &Write) -> Outcome;
    fn read(&mut self, ledger: &Ledger, key: Key) -> Outcome<Value>;
}

pub type Connect = fn(&Place) -> Outcome<Box<dyn Client>>;

/// A further front end for the writers of a round.
pub struct Interface {
    pub connect: Connect,
    pub carries: fn(Key) -> bool,
}

/// Whether a value can go into one request or answer as JSON. A debug build takes too long for the largest.
pub fn fits_json(key: Key) -> bool {
    let is_beyond_a_frame = matches!(key.shape, Shape::Register(sizes) if *sizes.end() > 90 * MIB);
    key.size_bytes() <= scaled(3 * MIB, usize::MAX) && !is_beyond_a_frame
}

pub fn dial(address: SocketAddr) -> Outcome<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(stream)
}

/// Compares all keys of a ledger with those of a server that nothing disturbs. Returns their number.
pub fn compare_all(place: &Place, ledger: &Ledger, window: &mut Window) -> u64 {
    let mut client = if ledger.is_atomix() { atomix::connect(place) } else { pbc::connect(place) }.unwrap();
    let ids = ledger.ids();
    for &id in &ids {
        ledger.expect_value(window, id, &client.read(ledger, ledger.key(id)).unwrap());
    }
    ids.len() as u64
}
