//! A stand-in for Riak, which answers reads with what a test has given it. It can also misbehave.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use bytes::Bytes;
use ombak::internals::domain::quorum::Quorum;
use ombak::internals::erlang::Term;
use ombak::internals::erlang::external::encode;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use crate::support::frame;

/// A type, a bucket and a key.
pub type Name = [Bytes; 3];

pub fn name(text: &str) -> Name {
    let parts: Vec<_> = text.splitn(3, '/').map(|part| Bytes::from(part.to_owned())).collect();
    parts.try_into().unwrap()
}

/// What the source does in place of a reply.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Close,
    /// It sends half of the reply, and closes the connection.
    Cut,
    /// It never answers again on this connection.
    Hang,
    Refuse(&'static str),
}

#[derive(Default)]
pub struct Data {
    pub types: BTreeMap<Bytes, RpbBucketProps>,
    pub buckets: BTreeMap<[Bytes; 2], RpbBucketProps>,
    pub objects: BTreeMap<Name, RpbGetResp>,
    /// Keys that listings leave out.
    pub unlisted: BTreeSet<Name>,
    /// Keys that one of three replicas lacks. That replica answers a get first.
    pub lacking: BTreeSet<Name>,
    /// Keys of which that replica has a tombstone that the others have overwritten.
    pub outdated: BTreeSet<Name>,
    /// For the next listings of keys, whether they ask that replica. The last one is first.
    pub unlucky: Vec<bool>,
    /// The faults of the next gets of a key.
    pub faults: BTreeMap<Name, Vec<Fault>>,
    /// Whether each other request fails once, and listings have each key twice.
    pub is_unreliable: bool,
    /// Why it lists no search indexes, if not for lack of search.
    pub search_refusal: Option<&'static str>,
    pub gets: usize,
    pub listings: usize,
    failed: BTreeSet<(u8, Vec<u8>)>,
    /// Requests that an import must not send.
    forbidden: Vec<Request>,
}

pub struct Source {
    pub address: SocketAddr,
    data: Arc<Mutex<Data>>,
}

impl Source {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let source = Self { address: listener.local_addr().unwrap(), data: Arc::default() };
        source.data().types.insert("default".into(), RpbBucketProps::default());
        let data = source.data.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let data = data.clone();
                thread::spawn(move || converse(stream, &data));
            }
        });
        source
    }

    pub fn data(&self) -> MutexGuard<'_, Data> {
        self.data.lock().unwrap()
    }

    pub fn add_type(&self, name: &'static str, datatype: Option<&'static str>) {
        let props =
            RpbBucketProps { allow_mult: Some(true), datatype: datatype.map(Bytes::from), ..Default::default() };
        self.data().types.insert(name.into(), props);
    }

    /// Gives a key one value. Its vclock stays the same, as in a bucket with `last_write_wins`.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) {
        self.put_all(key, vec![content(value)]);
    }

    pub fn put_all(&self, key: &str, content: Vec<RpbContent>) {
        self.data().objects.insert(name(key), RpbGetResp { content, vclock: Some(vclock(1)), unchanged: None });
    }

    pub fn remove(&self, key: &str) {
        self.data().objects.remove(&name(key)).unwrap();
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        if !thread::panicking() {
            assert_eq!(self.data().forbidden, []);
        }
    }
}

pub fn content(value: impl Into<Bytes>) -> RpbContent {
    RpbContent { value: value.into(), last_mod: Some(1_700_000_000), last_mod_usecs: Some(7), ..Default::default() }
}

fn actor() -> Term {
    Term::binary(b"twelve bytes")
}

pub fn vclock(count: i128) -> Bytes {
    vclock_of(actor(), count)
}

/// The vclock of an object in a consistent bucket.
pub fn epoch_vclock(epoch: i128, sequence: i128) -> Bytes {
    vclock_of(Term::atom("eseq"), epoch << 64 | sequence)
}

/// The bytes of a counter with these totals of its actors.
pub fn raw_counter(totals: &[i128]) -> Bytes {
    let share = |(actor, total): (u8, &i128)| {
        Term::Tuple(vec![Term::binary(&[actor]), Term::Integer(*total), Term::Integer(0)])
    };
    let state = Term::List((0..).zip(totals).map(share).collect());
    [&b"\x45\x02\0\0\0\x11riak_dt_pncounter\x47\x02"[..], &encode(&state).unwrap()].concat().into()
}

fn vclock_of(actor: Term, count: i128) -> Bytes {
    let entry = Term::Tuple(vec![actor, Term::Tuple(vec![Term::Integer(count), Term::Integer(63_000_000_000)])]);
    encode(&Term::Tuple(vec![Term::atom("encode_raw"), Term::List(vec![entry])])).unwrap().into()
}

fn clock(count: i128) -> Term {
    Term::List(vec![Term::Tuple(vec![actor(), Term::Integer(count)])])
}

pub fn context(count: i128) -> Bytes {
    encode(&clock(count)).unwrap().into()
}

/// The bytes of a set of version 1. Its members have these counts, and its clock has the greatest.
pub fn raw_set(members: &[(impl AsRef<[u8]>, i128)]) -> Bytes {
    let entries = members.iter().map(|(member, count)| Term::Tuple(vec![Term::binary(member.as_ref()), clock(*count)]));
    let greatest = members.iter().map(|(_, count)| *count).max().unwrap();
    let state = Term::Tuple(vec![clock(greatest), Term::List(entries.collect()), Term::List(Vec::new())]);
    [SET, &encode(&state).unwrap()].concat().into()
}

/// The bytes before the term of a set.
pub const SET: &[u8] = b"\x45\x02\0\0\0\x0eriak_dt_orswot\x4b\x01";

/// The code and the payload of the next frame.
pub fn read_frame(input: &mut impl Read) -> io::Result<(u8, Vec<u8>)> {
    let mut head = [0; 5];
    input.read_exact(&mut head)?;
    let mut payload = vec![0; u32::from_be_bytes(*head.first_chunk().unwrap()) as usize - 1];
    input.read_exact(&mut payload).map(|()| (head[4], payload))
}

fn converse(mut stream: TcpStream, data: &Mutex<Data>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut input = BufReader::new(stream.try_clone()?);
    let encoded = |replies: &[Reply]| replies.iter().flat_map(|it| frame(it.code().number(), &it.encode())).collect();
    loop {
        let (code, payload) = read_frame(&mut input)?;
        let (replies, fault) = data.lock().unwrap().answer(code, payload);
        let bytes: Vec<u8> = encoded(&replies);
        match fault {
            None => stream.write_all(&bytes)?,
            Some(Fault::Refuse(reason)) => stream.write_all(&encoded(&[refusal(reason)]))?,
            Some(Fault::Close) => return Ok(()),
            Some(Fault::Cut) => return stream.write_all(&bytes[..bytes.len() / 2]),
            Some(Fault::Hang) => return io::copy(&mut input, &mut io::sink()).map(drop),
        }
    }
}

const GET_SEARCH_INDEXES: u8 = 54;

fn refusal(reason: &'static str) -> Reply {
    Reply::Error(RpbErrorResp { errmsg: reason.into(), errcode: 0 })
}

impl Data {
    fn answer(&mut self, code: u8, payload: Vec<u8>) -> (Vec<Reply>, Option<Fault>) {
        if code == GET_SEARCH_INDEXES {
            return (vec![refusal(self.search_refusal.unwrap_or("Unknown message code: 54"))], None);
        }
        let or_default = |name: &Option<Bytes>| name.clone().unwrap_or("default".into());
        let props = |props: Option<&RpbBucketProps>| match props {
            Some(props) => vec![Reply::Bucket(Box::new(RpbGetBucketResp { props: props.clone() }))],
            None => vec![refusal("Invalid bucket type: <<\"?\">>")],
        };
        let listed = self.objects.keys().filter(|name| !self.unlisted.contains(*name));
        let times = 1 + usize::from(self.is_unreliable);
        let replies = match Request::decode(
            ombak::internals::message::code::Code::from_number(code).unwrap(),
            &payload.clone().into(),
        )
        .unwrap()
        {
            Request::Ping => return (vec![Reply::Ping], None),
            // With other quorums, Riak may miss an object that it has.
            Request::Get(get) if [get.r, get.pr] == [Some(Quorum::ALL.0); 2] && get.notfound_ok == Some(true) => {
                self.gets += 1;
                let name = [or_default(&get.r#type), get.bucket.unwrap(), get.key.unwrap()];
                let reply = Reply::Get(self.objects.get(&name).cloned().unwrap_or_default());
                return (vec![reply], self.faults.get_mut(&name).and_then(Vec::pop));
            }
            Request::Get(get) if get.r == get.pr && [Quorum::ONE.0, Quorum::QUORUM.0].contains(&get.r()) => {
                let (is_one, counts_absence) = (get.r() == Quorum::ONE.0, get.notfound_ok());
                let name = [or_default(&get.r#type), get.bucket.unwrap(), get.key.unwrap()];
                let is_missed =
                    is_one && (self.outdated.contains(&name) || counts_absence && self.lacking.contains(&name));
                vec![Reply::Get(self.objects.get(&name).filter(|_| !is_missed).cloned().unwrap_or_default())]
            }
            Request::GetBucketType(get) => props(self.types.get(&get.r#type.unwrap())),
            Request::GetBucket(get) => {
                let bucket = [or_default(&get.r#type), get.bucket.unwrap()];
                props(self.buckets.get(&bucket).or(self.types.get(&bucket[0])))
            }
            Request::ListBuckets(list) if list.stream() => {
                let buckets = listed.filter(|name| name[0] == or_default(&list.r#type)).map(|name| name[1].clone());
                let part = |buckets, done| Reply::ListBuckets(RpbListBucketsResp { buckets, done });
                self.listings += 1;
                vec![part(buckets.collect(), None), part(Vec::new(), Some(true))]
            }
            Request::ListKeys(list) => {
                let bucket = [or_default(&list.r#type), list.bucket.unwrap()];
                let is_unlucky = self.unlucky.pop().unwrap_or_default();
                let listed = listed.filter(|name| name[..2] == bucket && !(is_unlucky && self.lacking.contains(*name)));
                let keys: Vec<_> = listed.map(|name| name[2].clone()).rev().collect();
                let part = |keys: &[Bytes], done| Reply::ListKeys(RpbListKeysResp { keys: keys.to_vec(), done });
                let parts = (0..times).flat_map(|_| keys.chunks(7)).map(|keys| part(keys, None));
                self.listings += 1;
                parts.chain([part(&[], Some(true))]).collect()
            }
            request => {
                self.forbidden.push(request);
                return (Vec::new(), Some(Fault::Close));
            }
        };
        let fails = self.is_unreliable && self.failed.insert((code, payload));
        let faults = [Fault::Cut, Fault::Refuse("timeout"), Fault::Close];
        (replies, fails.then(|| faults[self.failed.len() % faults.len()]))
    }
}
