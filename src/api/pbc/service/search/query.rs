//! RpbSearchQueryReq.

use std::borrow::Cow;
use std::io;

use bytes::Bytes;

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::RpbSearchQueryReq;
use crate::api::pbc::message::search::{query_reply, write_doc, write_totals};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::refusal::{PbcRefusal, SearchTask};
use crate::search::Output;
use crate::search::solr::answer::StoredField;
use crate::search::solr::request::Dialect;
use crate::search::solr::value::{Scalar, print_float};
use crate::search::solr::{Answer, QueryError, request};
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) async fn query(
    service: &Service,
    request: &RpbSearchQueryReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let (search, reply_bytes_max) = (service.search(Code::RpbSearchQueryReq)?, service.options.reply_size_bytes_max);
    if request.q().is_empty() {
        return Err(PbcRefusal::MissingQuery);
    }
    let index = required(request.index.clone());
    let answered = async {
        search.query(&index, &parameters(request)?, (Dialect::Solr, None), reply_bytes_max, receipt, write).await
    };
    let (payload, ()) = answered.await.map_err(|error| SearchTask::Query.failed(&index, error))?;
    Ok(query_reply(payload))
}

fn parameters(request: &RpbSearchQueryReq) -> Result<Vec<(String, String)>, QueryError> {
    let number = |number: Option<u32>| number.map(|number| Bytes::from(number.to_string()));
    let lists_fields = request.fl.iter().any(|name| !name.is_empty());
    let added_fields = if lists_fields { request.sort.as_ref().map(|_| "score") } else { Some("*,score") };
    let single = [
        ("q", request.q.clone()),
        ("fq", request.filter.clone()),
        ("df", request.df.clone()),
        ("q.op", request.op.clone()),
        ("sort", request.sort.clone()),
        ("start", number(request.start)),
        ("rows", number(request.rows)),
        ("fl", added_fields.map(Bytes::from)),
    ];
    let single = single.iter().filter_map(|(name, value)| Some((*name, value.as_ref()?)));
    request::parameters(single.chain(request.fl.iter().map(|name| ("fl", name))))
}

fn write(answer: &Answer, out: &mut Output) -> io::Result<()> {
    for hit in &answer.hits {
        let score = hit.score.and_then(|score| erlang_float(&print_float(score)));
        write_doc(out, || score.iter().map(|score| ("score", score.into())).chain(answer.fields(hit).flat_map(pairs)))?;
    }
    write_totals(out, answer.max_score.unwrap_or_default(), answer.found)
}

fn pairs(field: StoredField<'_>) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
    field.values().map(move |value| match field.scalar {
        Scalar::Float | Scalar::Double => (field.name, erlang_float(value).map_or(value.into(), Cow::Owned)),
        _ => (field.name, value.into()),
    })
}

/// Riak reads Solr's text of a finite float, and prints it with twenty decimals.
fn erlang_float(text: &str) -> Option<String> {
    let text = format!("{:.20e}", text.parse::<f64>().ok()?);
    let (digits, exponent) = text.split_once('e')?;
    Some(format!("{digits}e{:+03}", exponent.parse::<i32>().ok()?))
}
