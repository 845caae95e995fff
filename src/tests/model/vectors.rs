//! Plays the recorded histories. After each step, the value must be the one that Riak computed.

use std::collections::BTreeMap;

use crate::domain::cell::{CellKey, Element, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::DataType;
use crate::domain::datatype::update::{self, UpdateInput};
use crate::domain::datatype::value::fold;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::selection::{LiveCells, Selection};
use crate::tests::model::replica::Replica;
use serde_json::Value as Json;

use super::recorded;

#[test]
fn every_recorded_history_gives_riaks_values() {
    let histories = recorded::histories();
    let failed = |history: &Json| Some(format!("{}: {}", history["name"], play(history).err()?));
    let failures: Vec<String> = histories.iter().filter_map(failed).collect();
    assert!(
        failures.is_empty(),
        "{} of {} histories differ:\n{}",
        failures.len(),
        histories.len(),
        failures.join("\n")
    );
}

/// The replicas of a history, with the context that a client read after each step.
struct Play {
    data_type: DataType,
    hll_precision: u8,
    replicas: BTreeMap<String, Replica>,
    contexts: BTreeMap<u64, CausalContext>,
}

fn play(history: &Json) -> Result<(), String> {
    let (data_type, hll_precision) = (recorded::data_type(history), recorded::hll_precision(history));
    let mut play = Play { data_type, hll_precision, replicas: BTreeMap::new(), contexts: BTreeMap::new() };
    for step in history["steps"].as_array().unwrap() {
        let value = play.step(step)?;
        // In a tagged history, Riak's values are wrong from some step on.
        if value != step["value"] && !recorded::is_tagged(history) {
            return Err(format!("step {}: got {value}, wanted {}", step["n"], step["value"]));
        }
    }
    let order = history["merge_order"].as_array().unwrap();
    let merged = |order: &mut dyn Iterator<Item = &Json>| {
        let mut all = Replica::default();
        order.filter_map(|actor| play.replicas.get(actor.as_str().unwrap())).for_each(|replica| all.merge(replica));
        shown(data_type, &all)
    };
    let (forth, back) = (merged(&mut order.iter()), merged(&mut order.iter().rev()));
    if forth != back {
        return Err(format!("merging depends on the order: {forth} and {back}"));
    }
    match recorded::expected(history) {
        Some(expected) if forth != expected => Err(format!("merged: got {forth}, wanted {expected}")),
        _ => Ok(()),
    }
}

impl Play {
    fn step(&mut self, step: &Json) -> Result<Json, String> {
        let n = step["n"].as_u64().unwrap();
        let actor = step["actor"].as_str().unwrap().to_owned();
        let op = &step["op"];
        if let Some(from) = op.get("merge") {
            if let Some(other) = self.replicas.get(from.as_str().unwrap()).cloned() {
                self.replicas.entry(actor.clone()).or_default().merge(&other);
            }
        } else {
            self.update(step, n, &actor)?;
        }
        let Some(replica) = self.replicas.get(&actor) else { return Ok(Json::Null) };
        self.contexts.insert(n, select(replica).data_type_clock());
        Ok(shown(self.data_type, replica))
    }

    fn update(&mut self, step: &Json, n: u64, actor: &str) -> Result<(), String> {
        let context = match step["ctx"].as_str().unwrap() {
            "none" => None,
            "foreign" => Some(CausalContext::new()),
            of_step => Some(self.contexts.get(&of_step["step:".len()..].parse().unwrap()).cloned().unwrap_or_default()),
        };
        let operation = recorded::operation(self.data_type, &step["op"]);
        // Each step is later than all before it. It would be enough if the times of each actor rose. Registers have
        // times of their own in these histories.
        let dot = Dot { actor: ActorId(u64::from(actor.as_bytes()[0])), time: Time(n) };
        let assigned = Time(step["ts"].as_u64().unwrap_or(n));
        let replica = self.replicas.entry(actor.to_owned()).or_default();
        let seen = replica.select(&operation.plan(context.is_some()));
        let request = UpdateInput { dot, assigned, context: context.as_ref(), hll_precision: self.hll_precision };
        let resolved = update::resolve(&operation, request, &seen, false);
        match (resolved, step["result"] == "error") {
            (Ok(delta), false) => {
                replica.apply(&delta);
                Ok(())
            }
            (Err(_), true) => {
                if replica.is_empty() {
                    self.replicas.remove(actor);
                }
                Ok(())
            }
            (resolved, _) => Err(format!("step {n}: got {resolved:?}, wanted {}", step["result"])),
        }
    }
}

fn select(replica: &Replica) -> LiveCells {
    replica.select(&[Selection::Subtree(Path::root())])
}

fn shown(data_type: DataType, replica: &Replica) -> Json {
    let cells = select(replica);
    if cells.at(&CellKey { path: Path::root(), element: Element::Presence }).is_empty() {
        return Json::Null;
    }
    recorded::as_json(&fold(data_type, &cells))
}
