//! Sends the results of a job in frames.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::error::JobError;
use super::input::as_list;
use super::javascript::marker_as_object;
use super::job::Encoding;
use super::plan::phase_number;
use crate::support::budget::{Allowance, Pool};
use crate::support::erlang::{Term, external, json};
use crate::support::receipt::Receipt;

/// The largest number of results in one frame.
const FRAME_RESULTS_MAX: usize = 1000;
/// The approximate size in bytes at which a frame takes no more results.
const FRAME_BYTES: usize = 256 * 1024;
/// After n results, the next frame has at most n divided by this number, but at least one.
const FRAME_PART: usize = 32;

/// Some results of one phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PhaseResults {
    /// The number of the phase, from 0.
    pub phase: u32,
    /// A list of results, in the encoding of the job.
    pub response: Bytes,
}

/// Results or an error, with a receipt. They may reach the client once this receipt and all earlier ones have resolved.
pub(crate) type Sent = (Result<PhaseResults, JobError>, Receipt);

/// Sends results when they are made.
///
/// Riak sends the first results one by one, and some clients read only the first result of a frame. Later frames become
/// larger, because a frame costs more than a result.
pub(super) struct Output {
    sender: mpsc::Sender<Sent>,
    encoding: Encoding,
    /// Whether the job has phases. Without any, the results are the inputs. In JSON these are lists.
    has_query: bool,
    /// The number of results that were sent, for each phase.
    sent: Vec<usize>,
    /// The memory of the job, in bytes. JSON can take six times the memory of its results.
    bytes_max: usize,
    /// A frame has memory of this pool until it is sent.
    answers: Pool,
}

impl Output {
    /// The output of a job with this number of phases.
    pub(super) fn new(
        sender: mpsc::Sender<Sent>,
        encoding: Encoding,
        phases: usize,
        bytes_max: usize,
        answers: Pool,
    ) -> Self {
        Self { sender, encoding, has_query: phases > 0, sent: vec![0; phases.max(1)], bytes_max, answers }
    }

    /// Sends the results of a phase. The first frame gets the receipt, and a new one takes its place.
    ///
    /// # Errors
    /// When a result has no form in the job's encoding.
    pub(super) async fn emit(
        &mut self,
        phase: usize,
        results: Vec<Term>,
        receipt: &mut Receipt,
    ) -> Result<(), JobError> {
        // In JSON, a frame is either a list or an object. Only an object can hold pairs, so they get their own frames.
        let is_member = |result: &Term| self.encoding == Encoding::Json && json::is_member(result);
        let mut results = results.into_iter().peekable();
        while let Some(first) = results.next() {
            let sent = self.sent.get(phase).copied().unwrap_or_default();
            let results_max = (sent / FRAME_PART).clamp(1, FRAME_RESULTS_MAX);
            let (are_members, mut bytes) = (is_member(&first), first.size_bytes());
            let mut frame = vec![first];
            while frame.len() < results_max && bytes < FRAME_BYTES {
                let Some(next) = results.next_if(|next| is_member(next) == are_members) else { break };
                bytes += next.size_bytes();
                frame.push(next);
            }
            self.sent.get_mut(phase).into_iter().for_each(|sent| *sent += frame.len());
            receipt.memory = Allowance::new(&self.answers, Duration::MAX);
            // The job's timeout ends the wait.
            receipt.memory.take(bytes).await.map_err(|_| JobError::Timeout)?;
            let response = self.encode(frame)?;
            // If the receiver is gone, the task that runs the job ends soon.
            let frame = PhaseResults { phase: phase_number(phase), response };
            let _ = self.sender.send((Ok(frame), mem::take(receipt))).await;
        }
        Ok(())
    }

    fn encode(&self, results: Vec<Term>) -> Result<Bytes, JobError> {
        let shown = if self.has_query { marker_as_object } else { as_list };
        Ok(match self.encoding {
            Encoding::Json => {
                let text = json::excerpt(&Term::List(results.into_iter().map(shown).collect()), self.bytes_max)?;
                if text.len() == self.bytes_max {
                    return Err(JobError::TooMuchMemory { max: self.bytes_max });
                }
                text.into()
            }
            Encoding::Term => external::encode_list(&results)?.into(),
        })
    }
}
