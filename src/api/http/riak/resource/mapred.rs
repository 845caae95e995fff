//! `/mapred`: MapReduce jobs in JSON.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use tokio::sync::mpsc::Receiver;

use crate::api::http::body::{Body, Source};
use crate::api::http::bom::without_bom;
use crate::api::http::response::{self, JSON, Response, set};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::{HttpRefusal, job_failure};
use crate::api::http::riak::multipart::Multipart;
use crate::api::http::riak::negotiate::{Chosen, Offer};
use crate::api::riak::{Switch, check_job_or_search, start_job};
use crate::engine::{EngineError, Turn, text_elements};
use crate::mapreduce::{Charge, Job, PhaseResults, SearchInput, Sent};
use crate::support::budget::Reservation;

const USAGE: &str = "This resource accepts POSTs with bodies containing JSON of the form:\n{\n \
    \"inputs\":[...list of inputs...],\n \"query\":[...list of map/reduce phases...]\n}\n";

/// A job.
#[derive(Default)]
pub(super) struct MapReduce {
    job: Option<Job>,
    search: Option<SearchInput>,
    turn: Turn,
}

impl Resource for MapReduce {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::POST];

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        if ask.head.method != Method::POST {
            return Err(HttpRefusal::malformed(USAGE));
        }
        let limits = ask.api.service.map_reduce.term_limits();
        let body = without_bom(ask.body_to_check().await?)?;
        self.turn = ask.api.engine.turn_to_decode(text_elements(&body)).await?;
        let job = Job::parse(&body, &Bytes::from_static(JSON.as_bytes()), limits)?;
        self.search = job.search(&body, limits);
        self.job = Some(job);
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        ask.api.service.check(Switch::MapReduce)?;
        if let Some(job) = &self.job {
            check_job_or_search(ask.let_in().await?, job, self.search.as_ref())?;
        }
        Ok(Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(JSON)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let Some(job) = self.job else { return Err(HttpRefusal::malformed(USAGE)) };
        let is_chunked = ask.head.says("chunked", "true");
        let kept = job.phases.iter().filter(|phase| phase.keep).count();
        let (engine, service, search) = (&ask.api.engine, &ask.api.service, ask.api.search.as_ref().zip(self.search));
        let (results, mut charge) = start_job(engine, ask.let_in().await?, job, search, &service.map_reduce).await?;
        drop(self.turn);
        if !is_chunked {
            let (gathered, bytes) = gather(results, service.reply_size_bytes_max, &mut charge).await?;
            ask.api.engine.afford(bytes, ask.receipt).await?;
            return Ok(response::json(StatusCode::OK, whole(&gathered, kept > 1)));
        }
        let parts = Multipart::new()?;
        let content_type = parts.tight_content_type();
        let stream = Stream { results, parts: Some(parts), _charge: charge, memory: Reservation::default() };
        let mut response = response::with_body(StatusCode::OK, JSON, Body::of(stream));
        set(response.headers_mut(), "content-type", content_type);
        Ok(response)
    }
}

/// The results of each phase, in the order in which they came: lists, or objects with a part of the members.
type Gathered = BTreeMap<u32, Vec<Bytes>>;

/// Also returns the size of the results.
async fn gather(
    mut results: Receiver<Sent>,
    bytes_max: usize,
    charge: &mut Charge,
) -> Result<(Gathered, usize), HttpRefusal> {
    let mut gathered = Gathered::new();
    let mut bytes = 0;
    while let Some((result, receipt)) = results.recv().await {
        receipt.await.map_err(EngineError::from)?;
        let PhaseResults { phase, response } = result?;
        bytes += response.len();
        if bytes > bytes_max {
            return Err(HttpRefusal::AnswerTooLarge);
        }
        charge.add_bytes(response.len())?;
        gathered.entry(phase).or_default().push(response);
    }
    Ok((gathered, bytes))
}

/// All results as one JSON value. If several phases are kept, it is a list with a list for each.
fn whole(gathered: &Gathered, are_several: bool) -> Vec<u8> {
    let phases: Vec<_> = gathered.values().map(|results| joined(results)).collect();
    match are_several {
        true => [&b"["[..], &phases.join(&b','), b"]"].concat(),
        false => phases.into_iter().next().unwrap_or(b"[]".into()),
    }
}

/// Joins several lists to one. If all results are objects, they are joined to one object.
fn joined(results: &[Bytes]) -> Vec<u8> {
    let inside = |result: &Bytes| result.slice(1..result.len() - 1);
    let is_object = |result: &Bytes| result.starts_with(b"{");
    let are_objects = !results.is_empty() && results.iter().all(is_object);
    let results =
        results.iter().map(|result| if is_object(result) && !are_objects { result.clone() } else { inside(result) });
    let results: Vec<_> = results.filter(|result| !result.is_empty()).collect();
    let (begin, end) = if are_objects { (&b"{"[..], b"}") } else { (&b"["[..], b"]") };
    [begin, &results.join(&b','), end].concat()
}

/// Results that are sent as soon as they exist.
struct Stream {
    results: Receiver<Sent>,
    /// `None` at the end.
    parts: Option<Multipart>,
    _charge: Charge,
    /// The memory of the last part.
    memory: Reservation,
}

impl Source for Stream {
    async fn next(&mut self, failure: &mut Option<String>) -> io::Result<Option<Bytes>> {
        let Some(mut parts) = self.parts.take() else { return Ok(None) };
        self.memory = Reservation::default();
        let Some((result, mut receipt)) = self.results.recv().await else { return Ok(Some(parts.finish())) };
        self.memory = receipt.memory.hand_over();
        receipt.await.map_err(io::Error::other)?;
        Ok(Some(match result {
            Ok(PhaseResults { phase, response }) => {
                let json = [format!("{{\"phase\":{phase},\"data\":").as_bytes(), &response, b"}"].concat();
                parts.push_json(&json);
                let part = parts.take();
                self.parts = Some(parts);
                part
            }
            // The error is outside of all parts, because clients expect it there.
            Err(error) => {
                *failure = Some(error.to_string());
                job_failure(&error).into()
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(phases: &[(u32, &[&'static str])], are_several: bool) -> String {
        let results = |texts: &[&'static str]| texts.iter().map(|&text| text.into()).collect();
        let gathered = phases.iter().map(|&(phase, texts)| (phase, results(texts))).collect();
        String::from_utf8(whole(&gathered, are_several)).unwrap()
    }

    #[test]
    fn results_are_one_value() {
        assert_eq!(shown(&[], false), "[]");
        assert_eq!(shown(&[(1, &["[1]", "[]", "[2,\"a\"]"])], false), "[1,2,\"a\"]");
        assert_eq!(shown(&[(0, &["[1]"]), (2, &["[2]", "[3]"])], true), "[[1],[2,3]]");
        assert_eq!(
            shown(&[(0, &["{\"error\":\"notfound\"}", "{\"a\":1}"])], false),
            "{\"error\":\"notfound\",\"a\":1}"
        );
        assert_eq!(shown(&[(0, &["[1]", "{\"a\":1}"])], false), "[1,{\"a\":1}]");
    }
}
