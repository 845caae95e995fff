//! What the contexts and vclocks that Riak has handed out cover of an imported object (`migrating.md#contexts`).

use std::collections::HashMap;

use super::generation::time_of_count;
use super::record::{Last, Record};
use crate::domain::context::CausalContext;
use crate::domain::dot::{Dot, Time};
use crate::domain::riak_clock::{ClockEntry, entries};
use crate::domain::riak_object::ACTORS_MAX;

/// Riak draws an actor of this length for one key alone.
const KEY_ACTOR_BYTES: usize = 12;

/// What a data type's context covers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Held {
    /// Exactly what its reader saw.
    Exact(CausalContext),
    /// It has seen more than the copy has. Either Riak was written since, and then it covers this. Or it is from before
    /// a delete, after which Riak counted anew, and then its reader has seen nothing of the copy.
    Ahead(CausalContext),
}

impl Record {
    /// Translates the context of a set or a map.
    pub(crate) fn held_context(&self, held: &[ClockEntry]) -> Held {
        let held: Vec<_> = held.iter().filter(|entry| entry.seconds.is_none()).collect();
        let counts: HashMap<_, _> = held.iter().map(|entry| (&entry.actor, entry.count)).collect();
        let imported = || (1..).zip(&self.clock).filter(|(_, (_, count))| *count > 0);
        let of_this_key = || imported().map(|(_, (name, _))| name).filter(|name| name.len() == KEY_ACTOR_BYTES);
        if of_this_key().next().is_some() && !of_this_key().any(|name| counts.contains_key(name)) {
            return Held::Exact(CausalContext::new());
        }
        let (mut context, mut entries_seen) = (CausalContext::new(), 0);
        for (number, (name, greatest)) in imported() {
            let Some(&count) = counts.get(name) else { continue };
            entries_seen += usize::from(count <= *greatest);
            let time = time_of_count(count, *greatest);
            if time > Time(0) {
                context.see(Dot { actor: self.generation.actor(number), time });
            }
        }
        if entries_seen == counts.len() { Held::Exact(context) } else { Held::Ahead(context) }
    }

    /// Translates a vclock. A get does not show which write made which sibling, so it covers all of the copy or nothing.
    pub(crate) fn held_vclock(&self, held: &[ClockEntry]) -> CausalContext {
        let imported = entries(&self.vclock).unwrap_or_default();
        let held: HashMap<_, _> = held.iter().filter(|it| it.seconds.is_some()).map(|it| (&it.actor, it)).collect();
        let has_seen = |entry: &ClockEntry| held.get(&entry.actor).is_some_and(|held| held.count >= entry.count);
        if !matches!(self.last, Last::Copied(_)) || imported.is_empty() || !imported.iter().all(has_seen) {
            return CausalContext::new();
        }
        let counted = (1..).zip(&self.clock).filter(|(_, (_, count))| *count > 0);
        let mut times: Vec<_> = counted.map(|(number, &(_, count))| (number, time_of_count(count, count))).collect();
        times.push((0, self.written));
        if held.len() != imported.len() || imported.iter().any(|entry| held.get(&entry.actor) != Some(&entry)) {
            // This covers no cell. It makes `if_not_modified` fail, as in Riak.
            times.push((ACTORS_MAX + 1, Time(1)));
        }
        times.into_iter().map(|(number, time)| Dot { actor: self.generation.actor(number), time }).collect()
    }
}
