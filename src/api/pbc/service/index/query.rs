//! RpbIndexReq (`riak-behaviour.md#index-queries`). `cover_context` and `return_body` are ignored, as by every Riak KV.

use bytes::Bytes;

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::rpb_index_req::IndexQueryType;
use crate::api::pbc::message::generated::{RpbIndexReq, RpbIndexResp, RpbPair};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{required, timeout};
use crate::api::pbc::service::kv::name::listing_refusal;
use crate::api::pbc::service::outcome::PbcOutcome;
use crate::api::pbc::service::refusal::{Defect, PbcRefusal, QueryFault};
use crate::api::pbc::service::stream::{MakeReplies, Next, ReplyStream};
use crate::api::riak::index_query::{Query, Results, allows_pattern};
use crate::api::riak::{Switch, continuation};
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::BucketName;
use crate::domain::pattern::Pattern;
use crate::engine::EngineError;
use crate::support::receipt::{Receipt, StoreError};

pub(in crate::api::pbc::service) async fn query(
    service: &Service,
    request: RpbIndexReq,
    receipt: &mut Receipt,
) -> Result<PbcOutcome, PbcRefusal> {
    let streams = request.stream == Some(true);
    service.options.check(if streams { Switch::StreamIndex } else { Switch::Index })?;
    let query = read(request)?;
    let bucket_type = query.bucket.bucket_type.clone();
    let results = query.start(&service.engine, &service.options);
    let mut results = results.map_err(|error| listing_refusal(error, &bucket_type))?;
    if streams {
        return Ok(PbcOutcome::Stream(ReplyStream::new(results)));
    }
    let (mut message, mut size_bytes) = (RpbIndexResp::default(), 0);
    while let Some(page) = results.next(receipt).await? {
        let page_bytes: usize = page.iter().map(posting_bytes).sum();
        size_bytes += page_bytes;
        if size_bytes > service.options.reply_size_bytes_max {
            return Err(QueryFault::TooLarge.into());
        }
        service.engine.afford(page_bytes + page.len() * size_of::<Bytes>(), receipt).await?;
        message = with_page(message, page);
    }
    Ok(PbcOutcome::Reply(Reply::Index(RpbIndexResp { continuation: results.continuation, ..message })))
}

/// Parses a query. The order of the checks matters: clients get the first error.
fn read(request: RpbIndexReq) -> Result<Query, PbcRefusal> {
    let kind = match request.qtype.map(IndexQueryType::try_from) {
        Some(Ok(kind)) => kind,
        Some(Err(_)) => return Err(Defect::UnknownQuery.into()),
        // Without a type, Riak assumes a range. But some clients leave out the zero that stands for an equality, so a
        // key means one.
        None if request.key.is_some() => IndexQueryType::Eq,
        None => IndexQueryType::Range,
    };
    let bounds = match kind {
        IndexQueryType::Eq => match request.key {
            Some(value) => (value.clone(), value),
            None => return Err(QueryFault::NoValue.into()),
        },
        IndexQueryType::Range => match (request.range_min, request.range_max) {
            (Some(min), Some(max)) => (min, max),
            (from, to) => return Err(QueryFault::NoBound { from, to }.into()),
        },
    };
    let compile = |pattern: Bytes| Pattern::compile(&pattern).map_err(|error| QueryFault::Pattern { pattern, error });
    let pattern = request.term_regex.map(compile).transpose()?;
    let range = IndexRange::between(&required(request.index), bounds.0, bounds.1)?;
    let is_exact = kind == IndexQueryType::Eq;
    let position =
        |token: Bytes| continuation::position(&token, &range, is_exact).ok_or(QueryFault::Continuation(token));
    let after = request.continuation.map(position).transpose()?;
    if pattern.is_some() && !allows_pattern(&range) {
        return Err(QueryFault::PatternOfIntegers.into());
    }
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    let return_terms = request.return_terms == Some(true);
    let results_max = request.max_results.map(|max| usize::try_from(max).unwrap_or(usize::MAX));
    Ok(Query { bucket, range, is_exact, return_terms, pattern, after, results_max, timeout: timeout(request.timeout) })
}

fn with_page(mut message: RpbIndexResp, page: Vec<Posting>) -> RpbIndexResp {
    for Posting { term, key } in page {
        match term {
            Some(term) => message.results.push(RpbPair { key: Some(term.as_bytes().clone()), value: Some(key) }),
            None => message.keys.push(key),
        }
    }
    message
}

/// The approximate size of a posting in a message.
fn posting_bytes(posting: &Posting) -> usize {
    posting.key.len() + posting.term.as_ref().map_or(0, |term| term.as_bytes().len())
}

/// Makes a frame for each page of postings. A last frame has the continuation and no postings, because clients ignore a
/// continuation that comes with postings.
impl MakeReplies for Results {
    async fn next(&mut self, receipt: &mut Receipt) -> Result<Next, PbcRefusal> {
        if let Some(page) = Results::next(self, receipt).await.map_err(stream_refusal)? {
            return Ok(Next::More(Reply::Index(with_page(RpbIndexResp::default(), page))));
        }
        let continuation = self.continuation.take();
        Ok(Next::Last(Reply::Index(RpbIndexResp { continuation, done: Some(true), ..RpbIndexResp::default() })))
    }
}

/// The error that ends a stream.
pub(super) fn stream_refusal(error: EngineError) -> PbcRefusal {
    match error {
        EngineError::Timeout | EngineError::Store(StoreError::Unanswered { .. }) => PbcRefusal::StreamTimeout,
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::pbc::service::error;

    fn request(index: &'static str) -> RpbIndexReq {
        let bytes = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
        RpbIndexReq { bucket: bytes("b"), index: bytes(index), key: bytes("1"), ..RpbIndexReq::default() }
    }

    fn range(index: &'static str) -> RpbIndexReq {
        let (range_min, range_max) = (Some(Bytes::from_static(b"1")), Some(Bytes::from_static(b"2")));
        RpbIndexReq { qtype: Some(IndexQueryType::Range.into()), range_min, range_max, ..request(index) }
    }

    fn refused(request: RpbIndexReq) -> String {
        error::text(&read(request).unwrap_err())
    }

    #[test]
    fn what_is_checked_first_is_told_first() {
        let bad = |request| RpbIndexReq {
            term_regex: Some(Bytes::from_static(b"[abc")),
            continuation: Some(Bytes::from_static(b"!!")),
            ..request
        };
        let bounds = RpbIndexReq { range_max: None, ..bad(range("foo")) };
        assert_eq!(refused(bounds), r#"Invalid range query: <<"1">> -> undefined"#);
        let text = r#"Invalid term regular expression <<"[abc">> : {"missing terminating ] for character class",4}"#;
        assert_eq!(refused(bad(range("foo"))), text);
        let regex = |request| RpbIndexReq { term_regex: Some(Bytes::from_static(b"1")), ..request };
        assert_eq!(refused(regex(bad(range("foo")))), r#"{unknown_field_type,<<"foo">>}"#);
        assert_eq!(refused(regex(bad(range("a_int")))), r#"{invalid_continuation,<<"!!">>}"#);
        let text = "Can not use term regular expression in integer query";
        assert_eq!(refused(regex(range("a_int"))), text);
        assert!(read(regex(request("$bucket"))).is_ok_and(|mut query| query.take_pattern().is_none()));
        assert!(read(regex(request("$key"))).is_ok_and(|mut query| query.take_pattern().is_some()));
        let strange = RpbIndexReq { qtype: Some(7), ..request("a_bin") };
        assert!(refused(strange).ends_with("the index query type is unknown"));
    }

    #[test]
    fn a_token_fits_the_kind_of_query_that_it_comes_from() {
        let key = Posting { term: None, key: Bytes::from_static(b"k") };
        let of = |index: &[u8]| match IndexRange::exact(index, Bytes::from_static(b"1")).unwrap() {
            IndexRange::Terms { from, .. } => Posting { term: Some(from), ..key.clone() },
            IndexRange::Keys { .. } => key.clone(),
        };
        let (integer, binary) = (of(b"a_int"), of(b"a_bin"));
        let after = |token: &Posting, request: RpbIndexReq| {
            let request = RpbIndexReq { continuation: Some(continuation::encode(token)), ..request };
            read(request).ok().map(|query| query.after.unwrap())
        };
        assert_eq!(after(&key, request("a_int")), Some(integer.clone()));
        assert_eq!(after(&integer, request("a_int")), None);
        assert_eq!(after(&integer, range("a_int")), Some(integer.clone()));
        assert_eq!(after(&binary, range("a_int")), None);
        assert_eq!(after(&key, range("a_bin")), None);
        assert_eq!(after(&key, range("$key")), Some(key.clone()));
        assert_eq!(after(&key, request("$bucket")), Some(key.clone()));
        assert_eq!(after(&binary, request("$key")), None);
    }

    #[test]
    fn terms_are_shown_for_ranges_of_terms_only() {
        let shows =
            |request| read(RpbIndexReq { return_terms: Some(true), ..request }).is_ok_and(|query| query.has_terms());
        assert!(shows(range("a_bin")));
        assert!(!shows(range("$key")));
        assert!(!shows(request("a_bin")));
    }

    #[test]
    fn zero_is_no_deadline() {
        let queries =
            crate::api::riak::IndexQueries { whole: true, stream: true, timeout_default: timeout(Some(1000)) };
        assert_eq!(queries.timeout(timeout(Some(0))), None);
        assert_eq!(queries.timeout(None), queries.timeout_default);
        assert_eq!(queries.timeout(timeout(Some(5))), Some(std::time::Duration::from_millis(5)));
    }
}
