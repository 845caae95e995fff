//! A request that is encoded once. Each use only replaces its placeholders.

use std::ops::Range;

use memchr::memmem::Finder;

/// Each placeholder is a run of one of these characters.
const KEY_MARK: u8 = b'K';
/// Moves on to the next object of a request that has several.
const NEXT_KEY_MARK: u8 = b'S';
const MEMBER_MARK: u8 = b'M';
const CUSTOMER_MARK: u8 = b'C';
const NUMBER_MARK: u8 = b'N';
const RANDOM_MARK: u8 = b'?';
const TEXT_MARK: u8 = b'T';
const MARKS: [u8; 7] = [KEY_MARK, NEXT_KEY_MARK, MEMBER_MARK, CUSTOMER_MARK, NUMBER_MARK, RANDOM_MARK, TEXT_MARK];
const DIGITS: usize = 12;

pub(crate) const KEY: &str = "key-KKKKKKKKKKKK";
pub(crate) const MEMBER: &str = "member-MMMMMMMMMMMM";
pub(crate) const CUSTOMER: &str = "customer-CCCCCCCCCCCC";
pub(crate) const NUMBER: &str = "1NNNNNNNNNNNN";
pub(crate) const NAME: &str = "TTTTTTTTTTTTTTTTTTTTTTTTTTTTTTTTvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv";
pub(crate) const LARGE_VALUE: &str = "value-NNNNNNNNNNNN";
const NEXT_KEY: &str = "key-SSSSSSSSSSSS";
const OBJECT_BYTES: usize = 1024;
const MEMBERS: usize = 10;
const LARGE_FIELDS: usize = 10_000;
const ORDERS_PER_CUSTOMER: u64 = 100;

/// The length of the first `count` replies, or `None` if they are incomplete. An error reply becomes an error.
pub(crate) type Parser = fn(input: &[u8], count: usize) -> Result<Option<usize>, String>;

pub(crate) struct Workload {
    request: Vec<u8>,
    placeholders: Vec<(u8, Range<usize>)>,
    parser: Parser,
    replies: usize,
    /// The distance between the keys of one request.
    stride: u64,
    /// A text and how often each response has it. Missing data would make the server look too fast.
    expected: Option<(Finder<'static>, usize)>,
}

pub(crate) fn object_value() -> String {
    [RANDOM_MARK, b'v'].map(|byte| char::from(byte).to_string().repeat(OBJECT_BYTES / 2)).concat()
}

pub(crate) fn large_fields() -> impl Iterator<Item = String> {
    (0..LARGE_FIELDS).map(|number| format!("field-{number:05}"))
}

/// The number of objects in each request of a workload.
pub(crate) fn objects(name: &str) -> usize {
    match name {
        "transaction" => 2,
        "fetch-100" => 100,
        "batch" => 1000,
        _ => 1,
    }
}

/// Repeats a part of a request for each of its objects.
pub(crate) fn for_each_object(name: &str, part: &str, separator: &str) -> String {
    part.to_owned() + &[separator, &part.replacen(KEY, NEXT_KEY, 1)].concat().repeat(objects(name) - 1)
}

pub(crate) fn all_members() -> Vec<String> {
    (0..MEMBERS).map(|number| format!("member-{number:0DIGITS$}")).collect()
}

impl Workload {
    /// `messages` form one request, and each of them gets a reply.
    pub(crate) fn new(name: &str, messages: &[Vec<u8>], parser: Parser) -> Self {
        let (request, mut placeholders, mut start) = (messages.concat(), Vec::new(), 0);
        for run in request.chunk_by(u8::eq) {
            if run.len() >= DIGITS && MARKS.contains(&run[0]) {
                placeholders.push((run[0], start..start + run.len()));
            }
            start += run.len();
        }
        let workload = Self { request, placeholders, parser, replies: messages.len(), stride: 1, expected: None };
        match name {
            "get" => workload.expecting(&"v".repeat(OBJECT_BYTES / 2), 1),
            "fetch-map" | "fetch-100" => workload.expecting("member-", MEMBERS * objects(name)),
            "fetch-large" => workload.expecting("value-", LARGE_FIELDS),
            "query" => workload.expecting("customer-", 20),
            _ => workload,
        }
    }

    pub(crate) fn expecting(self, text: &str, count: usize) -> Self {
        Self { expected: Some((Finder::new(text).into_owned(), count)), ..self }
    }

    pub(crate) fn with_stride(self, stride: u64) -> Self {
        Self { stride, ..self }
    }

    /// `key` is the first key of the request, and must be less than the stride.
    pub(crate) fn append_request(&self, mut key: u64, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.request);
        for (mark, range) in &self.placeholders {
            let placeholder = &mut out[start..][range.clone()];
            match *mark {
                KEY_MARK => write_digits(key, placeholder),
                NEXT_KEY_MARK => {
                    key += self.stride;
                    write_digits(key, placeholder);
                }
                MEMBER_MARK => write_digits(fastrand::u64(..MEMBERS as u64), placeholder),
                CUSTOMER_MARK => write_digits(key / ORDERS_PER_CUSTOMER, placeholder),
                NUMBER_MARK => write_digits(fastrand::u64(..), placeholder),
                TEXT_MARK => {
                    fastrand::fill(placeholder);
                    placeholder.iter_mut().for_each(|byte| *byte = b'a' + *byte % 16);
                }
                _ => fastrand::fill(placeholder),
            }
        }
    }

    /// The length of the first response, if it is complete.
    pub(crate) fn response_length(&self, input: &[u8]) -> Result<Option<usize>, String> {
        match ((self.parser)(input, self.replies)?, &self.expected) {
            (Some(length), Some((text, count))) if text.find_iter(&input[..length]).count() != *count => {
                Err(format!("a response is incomplete: {:.1000}", String::from_utf8_lossy(input)))
            }
            (length, _) => Ok(length),
        }
    }
}

fn write_digits(mut number: u64, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}
