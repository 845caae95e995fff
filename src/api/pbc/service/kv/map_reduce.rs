//! RpbMapRedReq. The answer is always a stream (`riak-behaviour.md#mapreduce`).

use tokio::sync::mpsc;

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbMapRedReq, RpbMapRedResp};
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::permission::check_job;
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::api::pbc::service::stream::{MakeReplies, Next, ReplyStream};
use crate::api::pbc::service::{ClientState, Service};
use crate::api::riak::{Switch, start_job};
use crate::mapreduce::{Charge, Job, Sent};
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) async fn map_reduce(
    service: &Service,
    state: &ClientState,
    request: RpbMapRedReq,
) -> Result<ReplyStream, PbcRefusal> {
    let options = &service.options.map_reduce;
    service.options.check(Switch::MapReduce)?;
    let body = required(request.request);
    let job = Job::parse(&body, &required(request.content_type), options.term_limits())?;
    let search = job.search(&body, options.term_limits());
    check_job(service, &state.access, &job, search.as_ref())?;
    let (sent, charge) =
        start_job(&service.engine, &state.access, job, service.search.as_ref().zip(search), options).await?;
    Ok(ReplyStream::new(Results { sent, _charge: charge }))
}

/// The results of a job. The job ends when they are dropped.
struct Results {
    sent: mpsc::Receiver<Sent>,
    _charge: Charge,
}

impl MakeReplies for Results {
    async fn next(&mut self, receipt: &mut Receipt) -> Result<Next, PbcRefusal> {
        let Some((results, depends_on)) = self.sent.recv().await else {
            // The last frame has no results. Clients may rely on that.
            return Ok(Next::Last(Reply::MapReduce(RpbMapRedResp { phase: None, response: None, done: Some(true) })));
        };
        *receipt = depends_on;
        let results = results?;
        let message = RpbMapRedResp { phase: Some(results.phase), response: Some(results.response), done: None };
        Ok(Next::More(Reply::MapReduce(message)))
    }
}
