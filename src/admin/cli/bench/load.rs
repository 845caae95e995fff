//! Makes the requests of a workload.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;

use super::args::{BenchArgs, Workload};
use super::numbers::{EachOnce, NUMBERS};
use crate::api::pbc::client::{
    ClientError, DtFetchReq, DtUpdateReq, Request, RpbContent, RpbGetReq, RpbPutReq, data_type_update, encode_request,
};
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};

/// The default numbers of members in a set of the workload `set`, and in a set inside a map.
const SET_MEMBERS: u64 = 100;
const MAP_MEMBERS: u64 = 10;
const SETS: &str = "sets";
const MAPS: &str = "maps";
const REGISTER_BYTES_MAX: usize = 64;
/// The part of a value that is not random. It repeats, so it compresses as well as usual JSON does.
const TEXT: &[u8] = br#"{"name":"Ombak","state":"active","visits":1024,"tags":["a","b"]},"#;

/// The encoded requests of a workload.
pub(super) struct Templates {
    /// Whether the drawn numbers are members of one set. Otherwise they are keys.
    are_keys_members: bool,
    /// The templates. Each occurs as often as its share of the requests.
    choices: Vec<Arc<Template>>,
}

impl Templates {
    /// The requests that store what a workload reads, one for each key. `None` if it reads nothing.
    pub(super) fn filling(args: &BenchArgs) -> Result<Option<Self>, ClientError> {
        let all = |default| SetOperation {
            adds: (0..args.members.unwrap_or(default)).map(name_of_member).collect(),
            removes: Vec::new(),
        };
        let request: &dyn Fn(&Maker, u64, u64) -> Request = match args.workload {
            Workload::Get | Workload::Mixed => &|make, key, _| make.put(key),
            Workload::FetchSet => {
                &|make, key, _| make.update(SETS, name_of_key(key), &Operation::Set(all(SET_MEMBERS)))
            }
            Workload::FetchMap => &|make, key, _| make.map_with(key, all(MAP_MEMBERS)),
            _ => return Ok(None),
        };
        let template = Template::new(args, args.keys, 1, request)?;
        Ok(Some(Self { are_keys_members: false, choices: vec![Arc::new(template)] }))
    }

    pub(super) fn new(args: &BenchArgs) -> Result<Self, ClientError> {
        let (workload, keys) = (args.workload, args.keys);
        let members = |default| args.members.unwrap_or(default);
        let template =
            |keys, members, request: fn(&Maker, u64, u64) -> Request| Template::new(args, keys, members, request);
        let get = || template(keys, 1, |make, key, _| make.get(key));
        let put = || template(keys, 1, |make, key, _| make.put(key));
        let counter = || template(keys, 1, |make, key, _| make.counter(key));
        let set = || template(keys, members(SET_MEMBERS), |make, key, member| make.set(name_of_key(key), member));
        let map = || template(keys, members(MAP_MEMBERS), |make, key, member| make.map(key, member));
        let bigset = || template(1, keys, |make, _, member| make.set(Bytes::from_static(b"bigset"), member));
        let weighted = match workload {
            // Fsync sends no requests.
            Workload::Ping | Workload::Fsync => vec![(1, template(1, 1, |_, _, _| Request::Ping)?)],
            Workload::Get => vec![(1, get()?)],
            Workload::Put => vec![(1, put()?)],
            Workload::Counter => vec![(1, counter()?)],
            Workload::Set => vec![(1, set()?)],
            Workload::Map => vec![(1, map()?)],
            Workload::FetchSet => vec![(1, template(keys, 1, |make, key, _| make.fetch(SETS, key))?)],
            Workload::FetchMap => vec![(1, template(keys, 1, |make, key, _| make.fetch(MAPS, key))?)],
            Workload::Bigset => vec![(1, bigset()?)],
            Workload::Mixed => vec![(5, get()?), (2, put()?), (1, counter()?), (1, set()?), (1, map()?)],
        };
        let repeated = |(weight, template)| std::iter::repeat_n(Arc::new(template), weight);
        let are_keys_members = workload == Workload::Bigset;
        Ok(Self { are_keys_members, choices: weighted.into_iter().flat_map(repeated).collect() })
    }
}

/// Draws random requests.
pub(super) struct Load {
    templates: Arc<Templates>,
    random: Rng,
    each_once: Option<Arc<EachOnce>>,
}

/// A drawn request.
pub(super) struct Drawn {
    choice: usize,
    /// The turn in [`EachOnce`], if each number is used once.
    turn: Option<u64>,
}

impl Load {
    /// Draws requests for random keys. With `each_once`, all connections together use each key once.
    pub(super) fn new(templates: Arc<Templates>, seed: u64, each_once: Option<Arc<EachOnce>>) -> Self {
        Self { templates, random: Rng::with_seed(seed), each_once }
    }

    /// Whether all keys were used.
    pub(super) fn is_exhausted(&self) -> bool {
        self.each_once.as_ref().is_some_and(|each_once| each_once.is_exhausted())
    }

    /// The next request, if there is another.
    pub(super) fn draw(&mut self) -> Option<Drawn> {
        let turn = match &self.each_once {
            None => None,
            Some(each_once) => Some(each_once.take_turn()?),
        };
        let choices = self.templates.choices.len();
        Some(Drawn { choice: if choices == 1 { 0 } else { self.random.usize(..choices) }, turn })
    }

    /// Writes a request.
    pub(super) fn write(&mut self, drawn: &Drawn, out: &mut Vec<u8>) {
        let Self { templates, random, each_once } = self;
        let template = &templates.choices[drawn.choice];
        let any_member = |random: &mut Rng| random.u64(..template.members);
        match (drawn.turn, each_once) {
            (Some(turn), Some(each_once)) => {
                let mut numbers = each_once.numbers(turn);
                if templates.are_keys_members {
                    template.write(0, |_| numbers.next().unwrap_or(0), random, out);
                } else {
                    template.write(numbers.next().unwrap_or(0), any_member, random, out);
                }
            }
            _ => {
                let key = random.u64(..template.keys);
                template.write(key, any_member, random, out);
            }
        }
    }
}

/// A request that is encoded once. For each use only some bytes change: the digits of its key and members, and the
/// random part of its value.
struct Template {
    frame: Vec<u8>,
    keys: u64,
    members: u64,
    key_digits: Range<usize>,
    member_digits: Vec<Range<usize>>,
    random_bytes: Range<usize>,
}

impl Template {
    /// `request` makes the request from a key and a member, which are below `keys` and `members`.
    fn new(
        args: &BenchArgs,
        keys: u64,
        members: u64,
        request: impl Fn(&Maker, u64, u64) -> Request,
    ) -> Result<Self, ClientError> {
        let size = args.value_bytes as usize;
        let maker =
            |value: Bytes| Maker { bucket: args.bucket.clone().into(), value, elements: args.elements as usize };
        let make = maker(TEXT.iter().copied().cycle().take(size).collect());
        let frame = encode_request(&request(&make, 0, 0))?.to_vec();
        let key_digits = changed(&frame, &encode_request(&request(&make, NUMBERS - 1, 0))?);
        let member_digits = changed_runs(&frame, &encode_request(&request(&make, 0, NUMBERS - 1))?);
        // The text has no zero bytes, so this finds all of it.
        let value = changed(&frame, &encode_request(&request(&maker(vec![0; size].into()), 0, 0))?);
        let random_bytes = value.start..value.start + value.len() * args.value_random_percent as usize / 100;
        Ok(Self { frame, keys, members, key_digits, member_digits, random_bytes })
    }

    fn write(&self, key: u64, mut member: impl FnMut(&mut Rng) -> u64, random: &mut Rng, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.frame);
        let frame = &mut out[start..];
        write_digits(key, &mut frame[self.key_digits.clone()]);
        for digits in &self.member_digits {
            write_digits(member(random), &mut frame[digits.clone()]);
        }
        random.fill(&mut frame[self.random_bytes.clone()]);
    }
}

/// The range from the first to the last byte in which two encoded requests differ. If a key has only zeros in one and
/// only nines in the other, this finds its digits.
fn changed(one: &[u8], other: &[u8]) -> Range<usize> {
    let runs = changed_runs(one, other);
    match (runs.first(), runs.last()) {
        (Some(first), Some(last)) => first.start..last.end,
        _ => 0..0,
    }
}

/// All ranges in which two encoded requests differ.
fn changed_runs(one: &[u8], other: &[u8]) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for (at, _) in one.iter().zip(other).enumerate().filter(|(_, (one, other))| one != other) {
        match runs.last_mut() {
            Some(run) if run.end == at => run.end += 1,
            _ => runs.push(at..at + 1),
        }
    }
    runs
}

fn write_digits(mut number: u64, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        // A remainder is one digit.
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

/// Makes requests before they are encoded.
struct Maker {
    bucket: Bytes,
    value: Bytes,
    /// The number of members that one update of a set adds.
    elements: usize,
}

impl Maker {
    fn get(&self, key: u64) -> Request {
        let (bucket, key) = (Some(self.bucket.clone()), Some(name_of_key(key)));
        Request::Get(RpbGetReq { bucket, key, ..RpbGetReq::default() })
    }

    fn put(&self, key: u64) -> Request {
        let content = Some(RpbContent { value: self.value.clone(), ..RpbContent::default() });
        let (bucket, key) = (Some(self.bucket.clone()), Some(name_of_key(key)));
        Request::Put(Box::new(RpbPutReq { bucket, key, content, ..RpbPutReq::default() }))
    }

    fn counter(&self, key: u64) -> Request {
        self.update("counters", name_of_key(key), &Operation::Counter(1))
    }

    fn set(&self, key: Bytes, member: u64) -> Request {
        self.update(SETS, key, &Operation::Set(add(member, self.elements)))
    }

    fn fetch(&self, bucket_type: &'static str, key: u64) -> Request {
        let (bucket, key) = (Some(self.bucket.clone()), Some(name_of_key(key)));
        Request::DtFetch(DtFetchReq { bucket, key, r#type: Some(bucket_type.into()), ..DtFetchReq::default() })
    }

    fn map(&self, key: u64, member: u64) -> Request {
        self.map_with(key, add(member, 1))
    }

    fn map_with(&self, key: u64, tags: SetOperation) -> Request {
        let field = |name: &'static str, operation| FieldUpdate { name: name.into(), operation };
        let register = Some(self.value.slice(..self.value.len().min(REGISTER_BYTES_MAX)));
        let updates = vec![
            field("visits", FieldOperation::Counter(1)),
            field("name", FieldOperation::Register(register)),
            field("active", FieldOperation::Flag(true)),
            field("tags", FieldOperation::Set(tags)),
        ];
        self.update(MAPS, name_of_key(key), &Operation::Map(MapOperation { updates, ..MapOperation::default() }))
    }

    fn update(&self, bucket_type: &'static str, key: Bytes, operation: &Operation) -> Request {
        let request = DtUpdateReq {
            bucket: Some(self.bucket.clone()),
            key: Some(key),
            r#type: Some(Bytes::from_static(bucket_type.as_bytes())),
            ..DtUpdateReq::default()
        };
        data_type_update(request, operation)
    }
}

fn name_of_key(number: u64) -> Bytes {
    format!("key-{number:012}").into()
}

fn name_of_member(number: u64) -> Bytes {
    format!("member-{number:012}").into()
}

fn add(member: u64, times: usize) -> SetOperation {
    SetOperation { adds: vec![name_of_member(member); times], removes: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::super::tests::args;
    use super::*;

    /// The bucket and the text contain digits, which must not be taken for those of a key.
    const LINE: &str = "put --bucket key-000000000000 --value-random-percent 0 --value-bytes";

    type MakeRequest<'a> = &'a dyn Fn(&Maker, u64, u64) -> Request;

    fn decoded_value(frame: &[u8]) -> &[u8] {
        &frame[frame.len() - 1000..]
    }

    fn load(line: &str, each_once: Option<Arc<EachOnce>>) -> Load {
        let args = args(line);
        Load::new(Arc::new(Templates::new(&args).unwrap()), 1, each_once)
    }

    fn next(load: &mut Load) -> Option<Vec<u8>> {
        let drawn = load.draw()?;
        let mut frame = Vec::new();
        load.write(&drawn, &mut frame);
        Some(frame)
    }

    #[test]
    fn a_written_request_is_the_encoded_one() {
        let requests: [MakeRequest<'_>; 5] = [
            &|_, _, _| Request::Ping,
            &|make, key, _| make.put(key),
            &|make, key, _| make.counter(key),
            &|make, key, member| make.map(key, member),
            &|make, _, member| make.set("bigset".into(), member),
        ];
        let args = args(&format!("{LINE} 19"));
        let make = Maker { bucket: args.bucket.clone().into(), value: TEXT[..19].into(), elements: 1 };
        let mut random = Rng::with_seed(1);
        for request in requests {
            let template = Template::new(&args, NUMBERS, NUMBERS, request).unwrap();
            let numbers = [0, 1, 909, 123_456_789_012, NUMBERS - 1];
            let pairs: Vec<_> =
                numbers.iter().flat_map(|key| numbers.iter().map(move |member| (*key, *member))).collect();
            let mut written = Vec::new();
            let mut encoded = Vec::new();
            for (key, member) in pairs {
                template.write(key, |_| member, &mut random, &mut written);
                encoded.extend_from_slice(&encode_request(&request(&make, key, member)).unwrap());
            }
            assert_eq!(written, encoded);
        }
    }

    #[test]
    fn an_update_adds_as_many_members_as_it_should() {
        let args = args("bigset --elements 3");
        let make = |make: &Maker, _: u64, member: u64| make.set("bigset".into(), member);
        let template = Template::new(&args, 1, NUMBERS, make).unwrap();
        let mut numbers = 7..;
        let mut written = Vec::new();
        template.write(0, |_| numbers.next().unwrap(), &mut Rng::with_seed(1), &mut written);
        let adds = [7, 8, 9].map(|number| add(number, 1).adds.remove(0)).to_vec();
        let maker = Maker { bucket: args.bucket.into(), value: Bytes::new(), elements: 1 };
        let operation = Operation::Set(SetOperation { adds, removes: Vec::new() });
        let expected = maker.update("sets", "bigset".into(), &operation);
        assert_eq!(written, encode_request(&expected).unwrap());
    }

    #[test]
    fn values_are_random_in_part_and_each_is_another() {
        for percent in [0, 10, 50, 100] {
            let mut load = load(&format!("put --keys 1 --value-bytes 1000 --value-random-percent {percent}"), None);
            let [one, other] = [(); 2].map(|()| next(&mut load).unwrap());
            let pairs = decoded_value(&one).iter().zip(decoded_value(&other));
            let same: Vec<_> = pairs.map(|(one, other)| one == other).collect();
            let (random, text) = same.split_at(percent * 10);
            assert!(text.iter().all(|same| *same), "{percent}");
            // By chance, one of 256 random bytes is equal.
            assert!(random.iter().filter(|same| **same).count() <= random.len() / 20, "{percent}");
        }
    }

    #[test]
    fn each_key_is_asked_for_once() {
        for (line, requests) in [("counter --keys 100", 100), ("bigset --keys 100 --elements 7", 15)] {
            let args = args(line);
            let mut load = load(line, Some(Arc::new(args.each_once())));
            let mut frames: Vec<_> = std::iter::from_fn(|| next(&mut load)).collect();
            assert!(load.is_exhausted());
            frames.sort_unstable();
            frames.dedup();
            assert_eq!(frames.len(), requests, "{line}");
            for number in 0..100 {
                let name = format!("{number:012}");
                let with_name = |frame: &&Vec<u8>| frame.windows(12).any(|window| window == name.as_bytes());
                assert!(frames.iter().any(|frame| with_name(&frame)), "{line}: {name}");
            }
        }
    }
}
