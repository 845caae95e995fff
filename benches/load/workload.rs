//! A request that is encoded once. Each use only replaces its placeholders.

use std::ops::Range;

/// Each placeholder is a run of one of these characters.
const KEY_MARK: u8 = b'K';
const MEMBER_MARK: u8 = b'M';
const CUSTOMER_MARK: u8 = b'C';
const NUMBER_MARK: u8 = b'N';
const RANDOM_MARK: u8 = b'?';
const DIGITS: usize = 12;

pub(crate) const KEY: &str = "key-KKKKKKKKKKKK";
pub(crate) const MEMBER: &str = "member-MMMMMMMMMMMM";
pub(crate) const CUSTOMER: &str = "customer-CCCCCCCCCCCC";
pub(crate) const NUMBER: &str = "1NNNNNNNNNNNN";
pub(crate) const REGISTER_BYTES: usize = 64;
pub(crate) const OBJECT_BYTES: usize = 1024;
const MEMBERS: u64 = 10;
const ORDERS_PER_CUSTOMER: u64 = 100;

/// The length of the first `count` replies, or `None` if they are incomplete. An error reply becomes an error.
pub(crate) type Parser = fn(input: &[u8], count: usize) -> Result<Option<usize>, String>;

pub(crate) struct Workload {
    request: Vec<u8>,
    placeholders: Vec<(u8, Range<usize>)>,
    parser: Parser,
    replies: usize,
    /// A shorter response means that the data is missing, which would make the server look too fast.
    response_bytes_min: usize,
}

pub(crate) fn value(bytes: usize) -> String {
    [RANDOM_MARK, b'v'].map(|byte| char::from(byte).to_string().repeat(bytes / 2)).concat()
}

pub(crate) fn all_members() -> Vec<String> {
    (0..MEMBERS).map(|number| format!("member-{number:0DIGITS$}")).collect()
}

impl Workload {
    /// `messages` form one request, and each of them gets a reply.
    pub(crate) fn new(name: &str, messages: &[Vec<u8>], parser: Parser) -> Self {
        let (request, mut placeholders, mut start) = (messages.concat(), Vec::new(), 0);
        for run in request.chunk_by(u8::eq) {
            if run.len() >= DIGITS && [KEY_MARK, MEMBER_MARK, CUSTOMER_MARK, NUMBER_MARK, RANDOM_MARK].contains(&run[0])
            {
                placeholders.push((run[0], start..start + run.len()));
            }
            start += run.len();
        }
        let response_bytes_min = match name {
            "get" => OBJECT_BYTES,
            "fetch-map" => REGISTER_BYTES + all_members().concat().len(),
            "query" => 20 * (CUSTOMER.len() + NUMBER.len() + 3 * KEY.len()),
            _ => 0,
        };
        Self { request, placeholders, parser, replies: messages.len(), response_bytes_min }
    }

    pub(crate) fn append_request(&self, key: u64, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.request);
        for (mark, range) in &self.placeholders {
            let placeholder = &mut out[start..][range.clone()];
            match *mark {
                KEY_MARK => write_digits(key, placeholder),
                MEMBER_MARK => write_digits(fastrand::u64(..MEMBERS), placeholder),
                CUSTOMER_MARK => write_digits(key / ORDERS_PER_CUSTOMER, placeholder),
                NUMBER_MARK => write_digits(fastrand::u64(..), placeholder),
                _ => fastrand::fill(placeholder),
            }
        }
    }

    /// The length of the first response, if it is complete.
    pub(crate) fn response_length(&self, input: &[u8]) -> Result<Option<usize>, String> {
        match (self.parser)(input, self.replies)? {
            Some(length) if length < self.response_bytes_min => Err("a read did not find its data".to_owned()),
            length => Ok(length),
        }
    }
}

fn write_digits(mut number: u64, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}
