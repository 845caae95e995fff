//! Runs a job. Its inputs go through the stages in batches. A map passes its results on at once, but a reduce only at
//! the end of its inputs. So a job without reduces needs the memory of one batch, however much it reads.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::MapReduceOptions;
use super::budget::{Batch, Budget};
use super::error::{Failure, JobError, SendingError};
use super::guard::ReadGuard;
use super::input::key_term;
use super::javascript::{self, JavaScript};
use super::job::{Job, Script};
use super::map::{Mapper, check_made, misfit};
use super::output::{Output, Sent};
use super::plan::{Run, Stage, phase_number, plan};
use super::reduce::Reducer;
use super::search_input::Matches;
use super::source::Source;
use crate::domain::key::ObjectName;
use crate::engine::Engine;
use crate::support::erlang::Term;
use crate::support::receipt::Receipt;
use crate::support::sorting::DynSort;
use crate::support::telemetry::tally;
use crate::support::telemetry::task::{self, Panicked, Tasks};

/// The number of inputs in one batch of a map.
const MAP_BATCH: usize = 64;
/// The number of frames that may wait for the connection.
const FRAMES_AHEAD: usize = 2;

/// Starts a job, and returns a channel with its results. An error is the last message. The job ends when the receiver
/// is dropped. `matches` are the inputs of a job with a search. This must be called inside a tokio runtime.
pub(crate) fn start(
    engine: Engine,
    guard: ReadGuard,
    job: Job,
    matches: Option<Matches>,
    options: &MapReduceOptions,
) -> Result<mpsc::Receiver<Sent>, JobError> {
    let budget = Budget::new(options.intermediate_bytes_max, engine.results_bytes());
    budget.admit(&job)?;
    let javascript = options.javascript.clone();
    let stages = plan(job.phases, javascript.is_some())?;
    let patience = job.timeout.min(options.timeout_max);
    // The inputs have a later deadline, so that the error is always the timeout of the job.
    let source = match matches {
        Some(matches) => Source::of_search(matches, options.inputs_max),
        None => Source::open(&engine, job.inputs, patience + Duration::from_secs(1), options.inputs_max)?,
    };
    let (sender, receiver) = mpsc::channel(FRAMES_AHEAD);
    let memory = engine.budget().answers.clone();
    let output = Output::new(sender.clone(), job.encoding, stages.len(), options.intermediate_bytes_max, memory);
    let tasks_max = options.map_tasks_max.max(1);
    let mut work = tally::begin_long(tally::Task::Job);
    task::spawn("a MapReduce job", async move {
        let mut receipt = Receipt::default();
        let running = async {
            if patience.is_zero() {
                // A job with a timeout of zero always times out.
                return Err(JobError::Timeout);
            }
            let stages = load_scripts(&engine, &guard, stages, &mut receipt).await?;
            let reducers = stages.iter().map(|stage| Reducer::of(stage, javascript.as_ref(), &budget)).collect();
            let stages = stages.into();
            let receipt = &mut receipt;
            Runner { engine, guard, stages, javascript, reducers, output, budget, tasks_max, receipt }.run(source).await
        };
        let ended = tokio::select! {
            ended = task::caught("a MapReduce job", timeout(patience, running)) => ended,
            () = sender.closed() => return,
        };
        let ended = match ended {
            Ok(in_time) => in_time.unwrap_or(Err(JobError::Timeout)),
            Err(Panicked) => Err(JobError::Interrupted),
        };
        if let Err(error) = ended {
            work.fail();
            // If the receiver is gone, nobody needs the error.
            let _ = sender.send((Err(error), receipt)).await;
        }
    });
    Ok(receiver)
}

/// Reads the functions that are stored in objects.
async fn load_scripts(
    engine: &Engine,
    guard: &ReadGuard,
    mut stages: Vec<Stage>,
    receipt: &mut Receipt,
) -> Result<Vec<Stage>, JobError> {
    for (index, stage) in stages.iter_mut().enumerate() {
        let (Run::ScriptMap { script, .. } | Run::ScriptReduce { script, .. }) = &mut stage.run else { continue };
        let Script::Stored(name) = script else { continue };
        let failed = |fault, name: &ObjectName| {
            let input = key_term(&name.bucket, name.key.clone());
            Failure { phase: phase_number(index), fault, input: Some(input) }
        };
        guard.check(&name.bucket).map_err(|fault| failed(fault, name))?;
        let found = engine.look(name, None, receipt).await;
        receipt.memory.release();
        let code = found.ok().and_then(|view| view.siblings.into_iter().find(|(_, content)| !content.deleted));
        match code {
            Some((_, content)) => *script = Script::Code(content.value),
            None => {
                return Err(failed(
                    javascript::fault(
                        "cannot load the stored JavaScript function: no object exists at the given bucket and key",
                    ),
                    name,
                )
                .into());
            }
        }
    }
    Ok(stages)
}

/// A job that is running.
struct Runner<'a> {
    engine: Engine,
    guard: ReadGuard,
    stages: Arc<[Stage]>,
    javascript: Option<JavaScript>,
    /// The reducers by the index of their stage. Other stages have none.
    reducers: Vec<Option<Reducer>>,
    output: Output,
    budget: Budget,
    tasks_max: usize,
    /// The receipt for what is sent next.
    receipt: &'a mut Receipt,
}

type Pushed<'a> = Pin<Box<dyn Future<Output = Result<(), JobError>> + Send + 'a>>;

impl Runner<'_> {
    async fn run(mut self, mut source: Source) -> Result<(), JobError> {
        let reads_objects = self.stages.first().is_some_and(Stage::reads_objects);
        while let Some(inputs) = source.next(self.receipt).await? {
            if reads_objects && let Some(fault) = inputs.iter().find_map(|input| misfit(&self.engine, input)) {
                return Err(SendingError::Key(fault).into());
            }
            if self.stages.is_empty() {
                self.output.emit(0, inputs, self.receipt).await?;
            } else {
                self.push(0, self.budget.batch(inputs)?).await?;
            }
        }
        for index in 0..self.stages.len() {
            if let Some(reducer) = self.reducers.get_mut(index).and_then(Option::take) {
                let reduced = reducer.finish(phase_number(index)).await?;
                check_made(&self.engine, &self.stages, index, &reduced.terms, || None)?;
                self.hand_on(index, reduced).await?;
            }
        }
        Ok(())
    }

    /// Runs a stage on a batch. The future is boxed, because this function calls itself for the next stage.
    fn push(&mut self, index: usize, batch: Batch) -> Pushed<'_> {
        Box::pin(async move {
            if let Some(reducer) = self.reducers.get_mut(index).and_then(Option::as_mut) {
                return reducer.add(batch, phase_number(index)).await;
            }
            // The memory of the batch stays charged until this function ends.
            let Batch { terms, charge: _charge } = batch;
            let mut terms = terms.into_iter();
            loop {
                let inputs: Vec<_> = terms.by_ref().take(MAP_BATCH).collect();
                if inputs.is_empty() {
                    return Ok(());
                }
                let mapped = self.map(index, inputs).await?;
                self.hand_on(index, mapped).await?;
            }
        })
    }

    /// Sends the results of a stage to the client, to the next stage, or to both.
    async fn hand_on(&mut self, index: usize, batch: Batch) -> Result<(), JobError> {
        let keep = self.stages.get(index).is_some_and(|stage| stage.keep);
        if index + 1 == self.stages.len() {
            return if keep { self.output.emit(index, batch.terms, self.receipt).await } else { Ok(()) };
        }
        if keep {
            self.output.emit(index, batch.terms.clone(), self.receipt).await?;
        }
        if batch.terms.is_empty() { Ok(()) } else { self.push(index + 1, batch).await }
    }

    /// Maps some inputs in parallel. The results come in the order of the inputs.
    async fn map(&mut self, index: usize, inputs: Vec<Term>) -> Result<Batch, JobError> {
        let (engine, guard) = (self.engine.clone(), self.guard.clone());
        let mapper = Mapper { engine, guard, javascript: self.javascript.clone(), stages: self.stages.clone(), index };
        let share = inputs.len().div_ceil(self.tasks_max);
        if share == inputs.len() {
            return mapper.map(inputs, self.budget.charge(), self.receipt).await;
        }
        // Dropping the set ends its tasks, so none outlives an error or a timeout.
        let mut tasks = Tasks::new();
        let mut inputs = inputs.into_iter();
        for number in 0.. {
            let share: Vec<_> = inputs.by_ref().take(share).collect();
            if share.is_empty() {
                break;
            }
            let (mapper, charge) = (mapper.clone(), self.budget.charge());
            tasks.spawn("a map phase", async move {
                let mut receipt = Receipt::default();
                (number, mapper.map(share, charge, &mut receipt).await, receipt)
            });
        }
        let mut shares = Vec::with_capacity(tasks.len());
        while let Some(joined) = tasks.next().await {
            let (number, share, receipt): (usize, _, _) = joined.map_err(|_| JobError::Interrupted)?;
            self.receipt.absorb(receipt);
            shares.push((number, share?));
        }
        shares.dyn_sort_by_key(|(number, _)| *number);
        let mut all = Batch { terms: Vec::new(), charge: self.budget.charge() };
        for (_, share) in shares {
            all.terms.extend(share.terms);
            all.charge.absorb(share.charge);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;

    use super::*;
    use crate::domain::content::{Content, Link};
    use crate::domain::dot::ActorId;
    use crate::domain::key::BucketName;
    use crate::domain::object::PutCondition;
    use crate::engine::{EngineOptions, PutRequest, WriteOptions};
    use crate::mapreduce::{Fault, JavaScriptLimits, PhaseRefusal};
    use crate::support::erlang::external::TermLimits;
    use crate::support::erlang::print;
    use crate::tests::SlowStore;

    async fn engine() -> Engine {
        let options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
        Engine::start(Arc::new(SlowStore::new(ActorId(1))), options).await.unwrap()
    }

    async fn put(engine: &Engine, key: &str, value: String, links: &[(&'static str, &'static str)]) {
        let part = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
        let link =
            |&(key, tag): &(&'static str, &'static str)| Link { bucket: part("b"), key: part(key), tag: part(tag) };
        let request = PutRequest {
            content: Content { value: value.into(), links: links.iter().map(link).collect(), ..Content::default() },
            indexes: Vec::new(),
            context: None,
            condition: PutCondition::default(),
            options: WriteOptions::default(),
            return_view: false,
        };
        let bucket = BucketName::new(None, "b".into());
        engine
            .plain_put(
                &ObjectName { bucket, key: Bytes::copy_from_slice(key.as_bytes()) },
                request,
                None,
                &mut Receipt::default(),
            )
            .await
            .unwrap();
    }

    /// A bucket with the numbers below `count`.
    async fn numbers(count: usize) -> Engine {
        let engine = engine().await;
        for number in 0..count {
            put(&engine, &format!("k{number:05}"), number.to_string(), &[]).await;
        }
        engine
    }

    fn job(text: &str) -> Job {
        let limits = TermLimits { depth_max: 64, terms_max: 1000 };
        Job::parse(&Bytes::copy_from_slice(text.as_bytes()), &"application/json".into(), limits).unwrap()
    }

    fn phase(kind: &str, function: &str, more: &str) -> String {
        format!(r#"{{"{kind}":{{"language":"erlang","module":"riak_kv_mapreduce","function":"{function}"{more}}}}}"#)
    }

    fn job_on(inputs: &str, phases: &[String]) -> Job {
        job(&format!(r#"{{"inputs":{inputs},"query":[{}]}}"#, phases.join(",")))
    }

    /// Collects the results of each frame. If a frame is an object, its members are the results.
    async fn collect(mut receiver: mpsc::Receiver<Sent>) -> Result<Vec<(u32, Vec<serde_json::Value>)>, JobError> {
        let mut frames = Vec::new();
        while let Some((frame, _)) = receiver.recv().await {
            let frame = frame?;
            let results = match serde_json::from_slice(&frame.response).unwrap() {
                serde_json::Value::Array(results) => results,
                serde_json::Value::Object(members) => {
                    members.into_iter().map(|(name, value)| serde_json::json!({ name: value })).collect()
                }
                other => panic!("{other}"),
            };
            frames.push((frame.phase, results));
        }
        Ok(frames)
    }

    /// All results of each phase.
    async fn run(
        engine: &Engine,
        job: Job,
        options: &MapReduceOptions,
    ) -> Result<Vec<(u32, serde_json::Value)>, JobError> {
        let mut phases = BTreeMap::<_, Vec<_>>::new();
        for (phase, results) in collect(start(engine.clone(), ReadGuard::default(), job, None, options)?).await? {
            phases.entry(phase).or_default().extend(results);
        }
        Ok(phases.into_iter().map(|(phase, results)| (phase, results.into())).collect())
    }

    async fn run_on(
        inputs: &str,
        phases: &[String],
        engine: &Engine,
    ) -> Result<Vec<(u32, serde_json::Value)>, JobError> {
        run(engine, job_on(inputs, phases), &MapReduceOptions::default()).await
    }

    #[tokio::test]
    async fn values_come_in_the_order_of_their_keys_and_in_frames() {
        let engine = numbers(2500).await;
        let options = MapReduceOptions::default();
        let job = job_on(r#""b""#, &[phase("map", "map_object_value", "")]);
        let frames = collect(start(engine, ReadGuard::default(), job, None, &options).unwrap()).await.unwrap();
        let sizes: Vec<_> = frames.iter().map(|(_, results)| results.len()).collect();
        // The first results come one by one, and later ones in batches.
        assert!(sizes[..60].iter().all(|size| *size == 1), "{sizes:?}");
        assert!(sizes.len() < 250 && sizes.iter().any(|size| *size >= MAP_BATCH), "{sizes:?}");
        let values: Vec<_> = frames.into_iter().flat_map(|(_, results)| results).collect();
        let want: Vec<_> = (0..2500).map(|number| serde_json::Value::from(number.to_string())).collect();
        assert_eq!(values, want);
    }

    #[tokio::test]
    async fn reduces_gather_everything_and_phases_that_are_kept_are_sent_apart() {
        let engine = numbers(6000).await;
        let phases = [
            phase("map", "map_object_value", ""),
            phase("reduce", "reduce_string_to_integer", ""),
            phase("reduce", "reduce_sum", r#","keep":true"#),
            phase("reduce", "reduce_count_inputs", ""),
        ];
        let sum: i64 = (0..6000).sum();
        // The second reduce takes the integer for a count, so it returns the same number.
        let want = vec![(2, serde_json::json!([sum])), (3, serde_json::json!([sum]))];
        assert_eq!(run_on(r#""b""#, &phases, &engine).await.unwrap(), want);
    }

    #[tokio::test]
    async fn a_reduce_without_inputs_runs_once() {
        let engine = engine().await;
        let sums = run_on(r#""b""#, &[phase("reduce", "reduce_sum", "")], &engine).await.unwrap();
        assert_eq!(sums, vec![(0, serde_json::json!([0]))]);
        assert_eq!(run_on(r#""b""#, &[phase("reduce", "reduce_sort", "")], &engine).await.unwrap(), vec![]);
    }

    #[tokio::test]
    async fn links_are_walked() {
        let engine = engine().await;
        put(&engine, "a", "1".into(), &[("b", "next"), ("c", "other"), ("missing", "next")]).await;
        put(&engine, "b", "2".into(), &[]).await;
        let link = r#"{"link":{"tag":"next","keep":true}}"#.to_owned();
        let value = phase("map", "map_object_value", r#","arg":"include_keydata""#);
        let found = run_on(r#"[["b","a"]]"#, &[link, value], &engine).await.unwrap();
        let links = serde_json::json!([["b", "b", "next"], ["b", "missing", "next"]]);
        assert_eq!(found, vec![(0, links), (1, serde_json::json!(["2", "next"]))]);
    }

    #[tokio::test]
    async fn what_a_phase_finds_is_read_only_where_the_job_may_read() {
        let engine = engine().await;
        put(&engine, "a", "1".into(), &[("b", "next")]).await;
        let guard = ReadGuard::new(|bucket| (bucket.bucket == "b").then(|| "not b".to_owned()));
        let value = [phase("map", "map_object_value", "")];
        let job = |inputs| job_on(inputs, &value);
        let options = MapReduceOptions::default();
        let started = start(engine.clone(), guard.clone(), job(r#"[["b","a"]]"#), None, &options).unwrap();
        assert_eq!(failure(collect(started).await).1, r#"<<"not b">>"#);
        let started = start(engine, guard, job(r#"[["other","a"]]"#), None, &options).unwrap();
        assert!(failure(collect(started).await).2.unwrap().contains("notfound"));
    }

    #[tokio::test]
    async fn without_phases_the_inputs_are_the_results() {
        let engine = engine().await;
        let inputs = r#"[["b","k"],["b","k",{"a":1}],["b","k",null,"t"]]"#;
        let want = serde_json::json!([["b", "k"], ["b", "k", {"a": 1}], ["b", "k", null, "t"]]);
        assert_eq!(run_on(inputs, &[], &engine).await.unwrap(), vec![(0, want)]);
    }

    #[tokio::test]
    async fn listed_keys_can_be_filtered() {
        let engine = numbers(30).await;
        let count = [phase("reduce", "reduce_count_inputs", "")];
        let counted = |number: i64| vec![(0, serde_json::json!([number]))];
        let filtered = r#"{"bucket":"b","key_filters":[["starts_with","k0001"]]}"#;
        assert_eq!(run_on(filtered, &count, &engine).await.unwrap(), counted(10));
        let all = r#"{"bucket":"b","index":"$bucket","key":"_"}"#;
        assert_eq!(run_on(all, &count, &engine).await.unwrap(), counted(30));
        let range = r#"{"bucket":"b","index":"$key","start":"k00003","end":"k00005"}"#;
        assert_eq!(run_on(range, &count, &engine).await.unwrap(), counted(3));
        let failing = r#"{"bucket":"b","key_filters":[["string_to_int"]]}"#;
        let failed = run_on(failing, &count, &engine).await;
        assert!(matches!(failed, Err(JobError::Sending(SendingError::Filter(_)))), "{failed:?}");
    }

    #[tokio::test]
    async fn inputs_that_cannot_be_had_are_refused_at_once() {
        let engine = engine().await;
        let sending = |inputs| {
            let job = job_on(inputs, &[]);
            match start(engine.clone(), ReadGuard::default(), job, None, &MapReduceOptions::default()) {
                Err(JobError::Sending(error)) => error,
                other => panic!("{other:?}"),
            }
        };
        assert!(matches!(sending(r#"["no-such-type","b"]"#), SendingError::NoSuchType(_)));
        assert!(matches!(sending(r#"{"bucket":["none","b"],"index":"a_bin","key":"x"}"#), SendingError::NoSuchType(_)));
        assert!(matches!(sending(r#"{"bucket":"b","query":"x"}"#), SendingError::SearchUnavailable));
        assert!(matches!(sending(r#"{"module":"m","function":"f","arg":1}"#), SendingError::Function { .. }));
        assert!(matches!(sending(r#"{"bucket":"b","key_filters":[["nope"]]}"#), SendingError::Filter(_)));
        let refused = start(
            engine,
            ReadGuard::default(),
            job_on(r#""b""#, &[phase("map", "nope", "")]),
            None,
            &MapReduceOptions::default(),
        );
        let reason = PhaseRefusal::NotExported { module: "riak_kv_mapreduce".into(), function: "nope".into() };
        assert!(matches!(refused, Err(JobError::Phase { reason: found, .. }) if found == reason));
    }

    /// Returns the phase that failed, the reason, and the input of its function.
    #[track_caller]
    fn failure<T: std::fmt::Debug>(result: Result<T, JobError>) -> (u32, String, Option<String>) {
        let Err(JobError::Failed(failure)) = result else { panic!("{result:?}") };
        let (Fault::Error { reason, .. } | Fault::Other(reason)) = failure.fault;
        (failure.phase, print::term(&reason, 200), failure.input.map(|input| print::term(&input, 200)))
    }

    #[tokio::test]
    async fn a_function_that_fails_ends_the_job() {
        let engine = numbers(3).await;
        let value = [phase("map", "map_object_value", "")];
        let missing = run_on(r#"[["b","k00000"],["b","missing"]]"#, &value, &engine).await;
        let given = r#"{{error,notfound},{<<"b">>,<<"missing">>},undefined}"#;
        assert_eq!(failure(missing), (0, "function_clause".into(), Some(given.into())));
        let sum = [phase("map", "map_object_value", ""), phase("reduce", "reduce_sum", "")];
        assert_eq!(failure(run_on(r#""b""#, &sum, &engine).await), (1, "badarith".into(), None));
        let object = run_on(r#""b""#, &[phase("map", "map_identity", "")], &engine).await;
        assert!(matches!(object, Err(JobError::Render(_))), "{object:?}");
    }

    #[tokio::test]
    async fn what_names_no_object_is_the_fault_of_the_phase_that_made_it() {
        let engine = numbers(1).await;
        let value = |more| phase("map", "map_object_value", more);
        let no_key = || "function_clause".to_owned();
        let dropped = run_on(r#""b""#, &[value(""), value("")], &engine).await;
        let given = r#"{ok,{r_object,<<"b">>,<<"k00000">>,[{r_content,[],<<"0">>}]},undefined}"#;
        assert_eq!(failure(dropped), (0, no_key(), Some(given.into())));
        let kept = run_on(r#""b""#, &[value(r#","keep":true"#), value("")], &engine).await;
        assert_eq!(failure(kept), (0, no_key(), Some(r#"<<"0">>"#.into())));
        let reduced = [value(""), phase("reduce", "reduce_sort", ""), value("")];
        assert_eq!(failure(run_on(r#""b""#, &reduced, &engine).await), (1, no_key(), None));
        // A key with an unknown type cannot be sent to any node.
        let data = r#"[["b","missing",["b","k",null,"no-such-type"]]]"#;
        let handed_on = run_on(data, &[value(r#","arg":"include_keydata""#), value("")], &engine).await;
        assert_eq!(failure(handed_on).1, "badarg");
        let unknown = run_on(r#"[["b","k",null,"no-such-type"]]"#, &[value("")], &engine).await;
        assert!(matches!(unknown, Err(JobError::Sending(SendingError::Key(_)))), "{unknown:?}");
    }

    #[tokio::test]
    async fn any_pair_is_looked_up() {
        let engine = numbers(1).await;
        let data = |more| phase("map", "map_object_value", &format!(r#","arg":"include_keydata"{more}"#));
        let inputs = r#"[["b","x",[1,2]],["b","x",{"a":1}],["b","x",["b","k00000"]],["b","x",[1,2,3]]]"#;
        let found = run_on(inputs, &[data(""), data("")], &engine).await.unwrap();
        assert_eq!(found, vec![(1, serde_json::json!(["undefined", "undefined", "0", 3]))]);
        let links = [data(""), r#"{"link":{}}"#.to_owned()];
        assert_eq!(run_on(r#"[["b","x",[1,2]]]"#, &links, &engine).await.unwrap(), vec![]);
    }

    #[tokio::test]
    async fn the_marker_of_a_missing_object_is_a_result_like_others() {
        let engine = numbers(2).await;
        let inputs = r#"[["b","k00000"],["b","x"],["b","k00001"],["b","y"],["b","z"]]"#;
        let marked = phase("map", "map_object_value", r#","arg":"include_notfound""#);
        let marker = serde_json::json!({"error": "notfound"});
        let all = run_on(inputs, std::slice::from_ref(&marked), &engine).await.unwrap();
        assert_eq!(all, vec![(0, serde_json::json!(["0", marker, "1", marker, marker]))]);
        let handed_on = [marked, phase("map", "map_identity", "")];
        assert_eq!(
            run_on(r#"[["b","x"]]"#, &handed_on, &engine).await.unwrap(),
            vec![(1, serde_json::json!([marker]))]
        );
    }

    fn javascript(kind: &str, more: &str) -> String {
        format!(r#"{{"{kind}":{{"language":"javascript",{more}}}}}"#)
    }

    fn with_javascript() -> MapReduceOptions {
        let limits = JavaScriptLimits {
            batch_timeout: Duration::from_secs(60),
            memory_bytes_max: 16 * 1024 * 1024,
            terms_max: 100_000,
            interpreters_max: 2,
        };
        MapReduceOptions { javascript: Some(JavaScript::new(limits)), ..MapReduceOptions::default() }
    }

    #[tokio::test]
    async fn javascript_maps_and_reduces_where_it_is_run() {
        let engine = numbers(3000).await;
        put(&engine, "source", "function(v) { return [v.key] }".into(), &[]).await;
        let options = with_javascript();
        let run = async |inputs, phases: &[String]| run(&engine, job_on(inputs, phases), &options).await;
        let numbers = r#"{"bucket":"b","key_filters":[["starts_with","k"]]}"#;
        let values = javascript("map", r#""name":"Riak.mapValuesJson""#);
        let sum = javascript("reduce", r#""name":"Riak.reduceSum""#);
        let total: i64 = (0..3000).sum();
        assert_eq!(run(numbers, &[values.clone(), sum]).await.unwrap(), vec![(1, serde_json::json!([total]))]);
        let native = phase("reduce", "reduce_count_inputs", "");
        assert_eq!(run(numbers, &[values, native]).await.unwrap(), vec![(1, serde_json::json!([total]))]);
        // A missing object is a marker, and keeps its place.
        let three = r#"[["b","k00001"],["b","nope","data"],["b","k00002"]]"#;
        let stored = javascript("map", r#""bucket":"b","key":"source""#);
        let marker = serde_json::json!({"not_found": {"bucket": "b", "key": "nope", "keydata": "data"}});
        let found = run(three, &[stored]).await.unwrap();
        assert_eq!(found, vec![(0, serde_json::json!(["k00001", marker, "k00002"]))]);
        // Reduce functions of both languages recognise the marker.
        for (reduce, want) in [
            (phase("reduce", "reduce_sum", ""), vec![(1, serde_json::json!([3]))]),
            (phase("reduce", "reduce_string_to_integer", ""), vec![(1, serde_json::json!([1, 2]))]),
            (phase("reduce", "reduce_count_inputs", ""), vec![(1, serde_json::json!([4]))]),
            (javascript("reduce", r#""name":"Riak.reduceSum""#), vec![(1, serde_json::json!([3]))]),
            (javascript("reduce", r#""name":"Riak.filterNotFound""#), vec![(1, serde_json::json!([1, 2]))]),
            (javascript("reduce", r#""source":"v => v.slice(1, 2)""#), vec![(1, serde_json::json!([marker]))]),
        ] {
            let values = javascript("map", r#""name":"Riak.mapValuesJson""#);
            assert_eq!(run(three, &[values, reduce.clone()]).await.unwrap(), want, "{reduce}");
        }
        let handed_on = [javascript("reduce", r#""source":"v => v""#), phase("reduce", "reduce_sum", "")];
        let values = javascript("map", r#""name":"Riak.mapValuesJson""#);
        let handed_on: Vec<_> = [values].into_iter().chain(handed_on).collect();
        assert_eq!(run(three, &handed_on).await.unwrap(), vec![(2, serde_json::json!([3]))]);
        let native = phase("map", "map_object_value", r#","arg":"include_notfound""#);
        let names = javascript("reduce", r#""source":"v => v.map(Object.keys)""#);
        assert_eq!(
            run(r#"[["b","nope"]]"#, &[native, names]).await.unwrap(),
            vec![(1, serde_json::json!([["error"]]))]
        );
        let keys = javascript("reduce", r#""source":"values => values.map(pair => pair[1] || pair)""#);
        let listed = run(r#"[["b","x"],["b","y"]]"#, &[keys]).await.unwrap();
        assert_eq!(listed, vec![(0, serde_json::json!(["x", "y"]))]);
    }

    #[tokio::test]
    async fn javascript_that_fails_names_its_phase_and_input() {
        let engine = numbers(100).await;
        let options = with_javascript();
        let failure = async |inputs, phase: String| failure(run(&engine, job_on(inputs, &[phase]), &options).await);
        let source = r#""source":"function(v) { if (v.key == 'k00050') throw 'no'; return [] }""#;
        let thrown = failure(r#""b""#, javascript("map", source)).await;
        assert_eq!(thrown, (0, r#"<<"no">>"#.into(), Some(r#"{<<"b">>,<<"k00050">>}"#.into())));
        let missing = failure(r#""b""#, javascript("reduce", r#""bucket":"b","key":"nope""#)).await;
        assert_eq!(
            missing.1,
            r#"<<"cannot load the stored JavaScript function: no object exists at the given bucket and key">>"#
        );
        let single = failure(r#""b""#, javascript("map", r#""source":"v => 1""#)).await;
        assert_eq!(single.1, "non_list_result");
        let refused = start(
            engine.clone(),
            ReadGuard::default(),
            job_on(r#""b""#, &[javascript("map", source)]),
            None,
            &MapReduceOptions::default(),
        );
        assert!(matches!(refused, Err(JobError::Phase { reason: PhaseRefusal::NotCallable, .. })));
    }

    #[tokio::test]
    async fn javascript_stops_when_nobody_waits() {
        let engine = numbers(1).await;
        let options = with_javascript();
        let forever = || job_on(r#""b""#, &[javascript("map", r#""source":"function() { for (;;) {} }""#)]);
        let hurried = Job { timeout: Duration::from_millis(10), ..forever() };
        assert!(matches!(run(&engine, hurried, &options).await, Err(JobError::Timeout)));
        drop(start(engine.clone(), ReadGuard::default(), forever(), None, &options).unwrap());
        // Both interpreters are free again long before their time is over.
        let ones = javascript("map", r#""source":"v => [1]""#);
        assert_eq!(run(&engine, job_on(r#""b""#, &[ones]), &options).await.unwrap(), vec![(0, serde_json::json!([1]))]);
    }

    #[tokio::test]
    async fn a_job_keeps_within_its_limits() {
        let engine = numbers(3000).await;
        let options = MapReduceOptions { inputs_max: 2999, ..MapReduceOptions::default() };
        let values = || job_on(r#""b""#, &[phase("map", "map_object_value", r#","keep":false"#)]);
        assert!(matches!(run(&engine, values(), &options).await, Err(JobError::TooManyInputs { max: 2999 })));
        // This is enough for a page of inputs and a batch of values. So it is enough for any number of values that are
        // not gathered.
        let options = MapReduceOptions { intermediate_bytes_max: 300_000, ..MapReduceOptions::default() };
        assert_eq!(run(&engine, values(), &options).await.unwrap(), vec![]);
        let gathered = job_on(r#""b""#, &[phase("reduce", "reduce_sort", "")]);
        let refused = run(&engine, gathered, &options).await;
        assert!(matches!(refused, Err(JobError::TooMuchMemory { max: 300_000 })), "{refused:?}");
    }

    #[tokio::test]
    async fn a_job_ends_at_its_timeout_or_when_nobody_waits() {
        let engine = numbers(5000).await;
        let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
        // The trim of change feeds ends at once on this store.
        tokio::task::yield_now().await;
        let before = tasks();
        let values = || job_on(r#""b""#, &[phase("map", "map_object_value", "")]);
        let hurried = Job { timeout: Duration::ZERO, ..values() };
        let hurried =
            collect(start(engine.clone(), ReadGuard::default(), hurried, None, &MapReduceOptions::default()).unwrap())
                .await;
        assert!(matches!(hurried, Err(JobError::Timeout)), "{hurried:?}");
        let mut receiver = start(engine, ReadGuard::default(), values(), None, &MapReduceOptions::default()).unwrap();
        assert!(receiver.recv().await.unwrap().0.is_ok());
        assert!(tasks() > before);
        drop(receiver);
        while tasks() > before {
            tokio::task::yield_now().await;
        }
    }
}
