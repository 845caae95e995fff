//! Reads parts of objects for `ombak inspect`.

use super::types::inspection::{
    Inspected, InspectedDot, InspectedField, InspectedPart, InspectedSibling, InspectedState, Inspection, MEMBERS_MAX,
    Question,
};
use super::types::wire_bytes::WireBytes;
use super::{Admin, AdminError};
use crate::domain::cell::{FieldName, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::{Full, Part, ValueSink};
use crate::domain::dot::Dot;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{CausalState, MemberRange};
use crate::support::receipt::Receipt;

/// The largest number of bytes of names and values in a reply. A line has room for them in base64, with the JSON around
/// them.
const REPLY_SIZE_BYTES_MAX: usize = 512 * 1024;
/// The overhead of each part of a value in the reply.
const PART_SIZE_BYTES: usize = 64;

impl Admin {
    /// Answers one question. A missing object or field is an error.
    pub(crate) async fn inspect(&self, inspection: Inspection, receipt: &mut Receipt) -> Result<Inspected, AdminError> {
        let engine = &self.engine;
        let Inspection { bucket_type, bucket, key, path, question } = inspection;
        let bucket = BucketName { bucket_type: bucket_type.0, bucket: bucket.0 };
        let name = ObjectName { bucket, key: key.0 };
        let field = |field: InspectedField| FieldName { name: field.name.0, kind: field.kind.into() };
        let path = Path::from(path.into_iter().map(field).collect::<Vec<_>>());
        Ok(match question {
            Question::Value => {
                let mut parts = Parts::default();
                let kind = engine.value_at(&name, &path, &mut parts, receipt).await?;
                Inspected::Value { is_map: kind.is_map(), parts: parts.parts }
            }
            Question::IsMember(member) => {
                Inspected::IsMember(engine.is_member(&name, &path, &member.0, receipt).await?)
            }
            Question::Count => Inspected::Count(engine.count(&name, &path, receipt).await?),
            Question::Members { from, limit } => {
                let range = MemberRange {
                    from: from.map(|member| member.0),
                    count_max: limit.min(MEMBERS_MAX) as usize,
                    size_bytes_max: REPLY_SIZE_BYTES_MAX,
                };
                let found = engine.members(&name, &path, range, receipt).await?;
                let members = found.members.into_iter().map(WireBytes).collect();
                Inspected::Members { members, next: found.next.map(WireBytes) }
            }
            Question::State => Inspected::State(engine.causal_state(&name, receipt).await?.into()),
        })
    }
}

/// Collects the parts of a value, until the reply is full.
#[derive(Default)]
struct Parts {
    parts: Vec<InspectedPart>,
    size_bytes: usize,
}

impl ValueSink for Parts {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        self.size_bytes += PART_SIZE_BYTES + part.size_bytes();
        if self.size_bytes > REPLY_SIZE_BYTES_MAX {
            return Err(Full);
        }
        self.parts.push(match part {
            Part::Counter(sum) => InspectedPart::Counter(sum),
            Part::Member(member) => InspectedPart::Member(WireBytes(member.clone())),
            Part::Register(value) => InspectedPart::Register(value.cloned().map(WireBytes)),
            Part::Flag(enabled) => InspectedPart::Flag(enabled),
            Part::Hll(estimate) => InspectedPart::Hll(estimate),
            Part::FieldStart(field) => {
                let name = WireBytes(field.name.clone());
                InspectedPart::FieldStart(InspectedField { name, kind: field.kind.into() })
            }
            Part::FieldEnd => InspectedPart::FieldEnd,
        });
        Ok(())
    }
}

impl From<CausalState> for InspectedState {
    fn from(state: CausalState) -> Self {
        let dots = |context: &CausalContext| {
            let dot = |&(actor, time): &(_, _)| dot_of(Dot { actor, time });
            context.entries().iter().map(dot).collect()
        };
        let siblings = state.siblings.iter().map(|sibling| InspectedSibling {
            dot: dot_of(sibling.dot),
            deleted: sibling.deleted,
            size_bytes: sibling.size_bytes as u64,
        });
        Self {
            context: WireBytes(state.context_bytes),
            seen: dots(&state.context),
            data_type_clock: dots(&state.data_type_clock),
            siblings: siblings.collect(),
            packed: state.packed,
            floors: state.floors,
        }
    }
}

fn dot_of(dot: Dot) -> InspectedDot {
    InspectedDot { actor: dot.actor.0, time: dot.time.0 }
}
