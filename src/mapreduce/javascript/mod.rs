//! Runs functions in JavaScript, as Riak 2 did.
//!
//! Each batch of calls has its own interpreter, so jobs cannot influence each other. The memory, stack and time of an
//! interpreter are limited. Functions have the language and `builtin.js`, but no files, network or modules. Their only
//! clock is `Date`, with whole milliseconds. The time limit uses another clock, which they cannot change.

mod interpreter;
mod object;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

use self::interpreter::{Batch, ScriptOutcome};
use self::worker::Workers;
use super::error::{Fault, JobError};
use crate::support::erlang::{self, Term, json};
use crate::support::telemetry::task::spawn_blocking;

pub(super) use self::object::{marker, marker_as_object, object};
pub(crate) use self::worker::host_javascript_workers;

/// Limits on JavaScript functions.
#[derive(Clone, Copy, Debug)]
pub struct JavaScriptLimits {
    /// How long the calls of one batch may take together.
    pub batch_timeout: Duration,
    /// The largest memory of an interpreter, in bytes.
    pub memory_bytes_max: usize,
    /// The largest number of values in the results of a batch, nested ones included.
    pub terms_max: usize,
    /// The largest number of interpreters that run at the same time, over all jobs.
    pub interpreters_max: usize,
}

/// Runs functions in JavaScript. Clones share the limits.
#[derive(Clone, Debug)]
pub struct JavaScript {
    limits: JavaScriptLimits,
    interpreters: Arc<Semaphore>,
    /// `None` in a program that does not call [`host_javascript_workers`].
    workers: Option<Workers>,
}

/// The state of a reduce phase between two calls.
#[derive(Clone, Debug, Default)]
pub(super) struct Reduction {
    /// The last results of the function.
    pub(super) made: Vec<Term>,
    /// Whether the function was called at all.
    pub(super) called: bool,
}

/// How a reduce function is called.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ReduceCall {
    /// An expression whose value is the function.
    pub(super) code: String,
    pub(super) arg: Term,
}

/// A call that failed, with its index in the batch.
pub(super) struct Failed {
    pub(super) index: usize,
    pub(super) fault: Fault,
}

impl JavaScript {
    /// An environment with these limits.
    pub fn new(limits: JavaScriptLimits) -> Self {
        Self { limits, interpreters: Arc::new(Semaphore::new(limits.interpreters_max.max(1))), workers: Workers::new() }
    }

    /// Calls a map function once for each list of arguments. The results come in the same order.
    ///
    /// # Errors
    /// [`JobError::Timeout`] when the time of the batch is over. A failure of the function is an inner error.
    pub(super) async fn map(
        &self,
        code: String,
        arguments: Vec<[Term; 3]>,
    ) -> Result<Result<Vec<Vec<Term>>, Failed>, JobError> {
        let texts = arguments.iter().map(|[object, key_data, arg]| {
            Ok(vec![json::render(object)?, json::render(key_data)?, json::render(arg)?])
        });
        self.run(code, false, texts.collect::<Result<_, JobError>>()?).await
    }

    /// Continues a reduce phase. Returns its new state, and the inputs that did not fill a batch. `ends` says that
    /// there are no more inputs, so the last batch may be smaller.
    ///
    /// # Errors
    /// [`JobError::Timeout`] when the time of the batch is over. A failure of the function is an inner error.
    pub(super) async fn reduce(
        &self,
        call: ReduceCall,
        reduction: Reduction,
        inputs: Vec<Term>,
        ends: bool,
    ) -> Result<Result<(Reduction, Vec<Term>), Fault>, JobError> {
        let size = batch_size(&call.arg, inputs.len(), ends);
        let truth = |value| if value { "true" } else { "false" }.to_owned();
        let values =
            |terms: Vec<Term>| json::render(&Term::List(terms.into_iter().map(object::reduce_input).collect()));
        let arguments = [
            values(reduction.made)?,
            values(inputs)?,
            size.to_string(),
            truth(ends),
            truth(!reduction.called),
            json::render(&call.arg)?,
        ];
        let ran = self.run(call.code, true, vec![arguments.into()]).await?.map_err(|failed| failed.fault);
        Ok(ran.and_then(|mut reduced| match &reduced.pop().unwrap_or_default()[..] {
            [Term::List(made), Term::List(left), is_first] => {
                let made = made.iter().cloned().map(object::marker_of_object).collect();
                Ok((Reduction { made, called: !is_first.is_atom("true") }, left.clone()))
            }
            _ => Err(Fault::no_list()),
        }))
    }

    /// Runs calls in a new interpreter, and returns the list that each one made.
    /// It ends when the future is dropped.
    ///
    /// # Errors
    /// [`JobError::Timeout`] when the time of the batch is over.
    async fn run(
        &self,
        code: String,
        is_reduce: bool,
        calls: Vec<Vec<String>>,
    ) -> Result<Result<Vec<Vec<Term>>, Failed>, JobError> {
        let permit = self.interpreters.clone().acquire_owned().await.map_err(|_| JobError::Interrupted)?;
        let abandoned = Abandoned(Arc::new(AtomicBool::new(false)));
        let (flag, limits, workers) = (abandoned.0.clone(), self.limits, self.workers.clone());
        let batch = Batch { code, is_reduce, calls, memory_bytes_max: limits.memory_bytes_max };
        let ran = spawn_blocking("a JavaScript phase", move || {
            let _permit = permit;
            let is_abandoned = move || flag.load(Ordering::Relaxed);
            let outcome = match workers {
                Some(workers) => workers.run(&batch, limits.batch_timeout, is_abandoned),
                None => run_on_this_thread(&batch, limits.batch_timeout, is_abandoned),
            };
            let ScriptOutcome { results, failure } = outcome.ok_or(JobError::Timeout)?;
            let lists = results.into_iter().map(|result| list(&result, limits.terms_max));
            let lists = lists.chain(failure.map(|failure| Err(fault(&failure)))).enumerate();
            Ok(lists.map(|(index, list)| list.map_err(|fault| Failed { index, fault })).collect())
        });
        let ran = ran.await.map_err(|_| JobError::Interrupted)?;
        drop(abandoned);
        ran
    }
}

/// Runs a batch without a worker process. `None` if its time is over.
fn run_on_this_thread(
    batch: &Batch,
    timeout: Duration,
    is_abandoned: impl Fn() -> bool + 'static,
) -> Option<ScriptOutcome> {
    let began = Instant::now();
    let outcome = interpreter::run(batch, move || is_abandoned() || began.elapsed() >= timeout);
    // A function may catch the interruption and throw another error.
    (outcome.failure.is_none() || began.elapsed() < timeout).then_some(outcome)
}

/// Stops the interpreter when it is dropped, because nobody waits for the result any more.
struct Abandoned(Arc<AtomicBool>);

impl Drop for Abandoned {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The number of inputs that a reduce function gets at a time. Its argument can set this: as an object, or as a
/// property list if the job is an external term.
fn batch_size(arg: &Term, inputs: usize, ends: bool) -> usize {
    /// Riak has the same default.
    const DEFAULT: usize = 20;
    let property = |name| match arg {
        Term::List(properties) => erlang::property(properties, name),
        _ => json::Object::of(arg)?.get(name),
    };
    // With this size, no batch is full before the last input.
    let whole = if ends { inputs.max(1) } else { usize::MAX };
    if property("reduce_phase_only_1").is_some_and(|only| only.is_atom("true")) {
        return whole;
    }
    match property("reduce_phase_batch_size") {
        Some(Term::Integer(size)) => usize::try_from((*size).max(1)).unwrap_or(usize::MAX),
        Some(Term::Float(size)) => size.ceil().max(1.0) as usize,
        // In Erlang every number is less than any other term, so such a batch is never full.
        Some(_) => whole,
        None => DEFAULT,
    }
}

/// Parses a JSON list.
fn list(text: &str, terms_max: usize) -> Result<Vec<Term>, Fault> {
    match json::parse(text.as_bytes(), terms_max) {
        Ok(Term::List(terms)) => Ok(terms),
        Ok(_) => Err(Fault::no_list()),
        Err(error) => Err(fault(&error.to_string())),
    }
}

/// A fault of JavaScript with this text.
pub(super) fn fault(reason: &str) -> Fault {
    Fault::error(Term::binary(reason.as_bytes()), ("javascript", "call"), Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::erlang::print;

    const LIMITS: JavaScriptLimits = JavaScriptLimits {
        batch_timeout: Duration::from_secs(60),
        memory_bytes_max: 8 * 1024 * 1024,
        terms_max: 10_000,
        interpreters_max: 2,
    };

    fn term(text: &str) -> Term {
        json::parse(text.as_bytes(), 10_000).unwrap()
    }

    fn none() -> Term {
        Term::atom("none")
    }

    fn told(fault: Fault) -> String {
        match fault {
            Fault::Error { reason: Term::Binary(text), .. } => String::from_utf8(text.to_vec()).unwrap(),
            Fault::Error { reason, .. } | Fault::Other(reason) => print::term(&reason, 100),
        }
    }

    async fn map_all(code: &str, arguments: &[[&str; 2]]) -> Result<String, String> {
        let arguments = arguments.iter().map(|[object, arg]| [term(object), Term::atom("undefined"), term(arg)]);
        match JavaScript::new(LIMITS).map(code.into(), arguments.collect()).await.unwrap() {
            Ok(made) => Ok(json::render_list(&made.into_iter().flatten().collect::<Vec<_>>()).unwrap()),
            Err(failed) => Err(told(failed.fault)),
        }
    }

    async fn map(code: &str, object: &str, arg: &str) -> Result<String, String> {
        map_all(code, &[[object, arg]]).await
    }

    async fn reduce(code: &str, inputs: &str, arg: Term) -> Result<String, String> {
        let Term::List(inputs) = term(inputs) else { panic!("a list") };
        let call = ReduceCall { code: code.into(), arg };
        match JavaScript::new(LIMITS).reduce(call, Reduction::default(), inputs, true).await.unwrap() {
            Ok((reduction, left)) => {
                assert!(left.is_empty() && reduction.called);
                Ok(json::render_list(&reduction.made).unwrap())
            }
            Err(fault) => Err(told(fault)),
        }
    }

    #[tokio::test]
    async fn functions_are_named_or_written_out() {
        let object = r#"{"key":"k","values":[{"data":"{\"a\":1}"}]}"#;
        assert_eq!(map("Riak.mapValues", object, "1").await.unwrap(), r#"["{\"a\":1}"]"#);
        assert_eq!(map("Riak.mapValuesJson", object, "1").await.unwrap(), r#"[{"a":1}]"#);
        assert_eq!(map("Riak.mapByFields", object, r#"{"a":1}"#).await.unwrap(), r#"[{"a":1}]"#);
        assert_eq!(map("Riak.mapByFields", object, r#"{"a":2}"#).await.unwrap(), "[]");
        assert_eq!(
            map("function(v, d, arg) { return [v.key, d, arg] }; ", object, "[5]").await.unwrap(),
            r#"["k","undefined",[5]]"#
        );
        let both = map_all("v => [v] // a comment", &[["1", "1"], ["2", "1"]]).await;
        assert_eq!(both.unwrap(), "[1,2]");
    }

    #[tokio::test]
    async fn built_in_reduces_do_what_riaks_do() {
        let marker = r#"{"not_found":{"bucket":"b","key":"k","keydata":"undefined"}}"#;
        let mixed = format!("[3,{marker},10]");
        for (code, inputs, want) in [
            ("Riak.reduceSum", &*mixed, "[13]"),
            ("Riak.reduceSum", "[]", "[0]"),
            ("Riak.filterNotFound", &*mixed, "[3,10]"),
            ("Riak.reduceMin", "[3,1,10]", "[1]"),
            ("Riak.reduceMin", "[]", "[]"),
            ("Riak.reduceMax", "[3,1,10]", "[10]"),
            ("Riak.reduceMax", "[]", "[]"),
            ("Riak.reduceSort", "[3,1,10]", "[1,10,3]"),
            ("Riak.reduceNumericSort", "[3,1,10]", "[1,3,10]"),
        ] {
            assert_eq!(reduce(code, inputs, none()).await.unwrap(), want, "{code} {inputs}");
        }
        let comparator = term(r#""function(a, b) { return b - a }""#);
        assert_eq!(reduce("Riak.reduceSort", "[3,1,10]", comparator).await.unwrap(), "[10,3,1]");
        assert_eq!(reduce("Riak.reduceLimit", "[3,1,10]", term("3")).await.unwrap(), "[3,1]");
        assert_eq!(reduce("Riak.reduceSlice", "[3,1,10]", term("[1,2]")).await.unwrap(), "[1]");
        assert_eq!(reduce("Riak.reduceSlice", "[3,1,10]", term("[1,4]")).await.unwrap(), "[3,1,10]");
    }

    #[tokio::test]
    async fn reduces_are_called_batch_by_batch() {
        // This returns how many values each call got, including its earlier results.
        let sizes = "function(values) { return values.filter(v => v.calls).concat([{calls: values.length}]) }";
        let inputs = format!("[{}]", vec!["1"; 45].join(","));
        let made = reduce(sizes, &inputs, none()).await.unwrap();
        assert_eq!(made, r#"[{"calls":20},{"calls":21},{"calls":7}]"#);
        let only = reduce(sizes, &inputs, term(r#"{"reduce_phase_only_1":true}"#)).await.unwrap();
        assert_eq!(only, r#"[{"calls":45}]"#);
        let sized = reduce(sizes, &inputs, term(r#"{"reduce_phase_batch_size":40}"#)).await.unwrap();
        assert_eq!(sized, r#"[{"calls":40},{"calls":6}]"#);
        let size = |arg: &str| batch_size(&term(&format!(r#"{{"reduce_phase_batch_size":{arg}}}"#)), 45, true);
        assert_eq!([size("2"), size("0"), size("-3"), size("2.5"), size("\"2\""), size("null")], [2, 1, 1, 3, 45, 45]);
        let property = Term::Tuple(vec![Term::atom("reduce_phase_batch_size"), Term::Integer(2)]);
        assert_eq!(batch_size(&Term::List(vec![property]), 45, true), 2);
        assert_eq!(batch_size(&Term::List(vec![Term::atom("reduce_phase_only_1")]), 45, false), usize::MAX);
        assert_eq!(reduce("function() { return [7] }", "[]", none()).await.unwrap(), "[7]");
        // Inputs that do not fill a batch wait for more.
        let call = ReduceCall { code: sizes.into(), arg: none() };
        let inputs = vec![Term::Integer(1); 25];
        let going = JavaScript::new(LIMITS).reduce(call, Reduction::default(), inputs, false).await.unwrap();
        let (reduction, left) = going.unwrap();
        assert_eq!((reduction.made.len(), left.len()), (1, 5));
    }

    #[tokio::test]
    async fn what_a_function_throws_is_told() {
        assert_eq!(map("function() { throw 'no' }", "1", "1").await.unwrap_err(), "no");
        assert_eq!(map("function() { nope() }", "1", "1").await.unwrap_err(), "ReferenceError: nope is not defined");
        assert!(map("function( {", "1", "1").await.unwrap_err().starts_with("SyntaxError: "));
        assert_eq!(map("Riak.nope", "1", "1").await.unwrap_err(), "no function: Riak.nope");
        assert_eq!(map("function() { return 1 }", "1", "1").await.unwrap_err(), "non_list_result");
        assert!(
            map("function() { var a = []; a[0] = a; return a }", "1", "1").await.unwrap_err().starts_with("TypeError")
        );
        assert_eq!(reduce("function() { return 1 }", "[1]", none()).await.unwrap_err(), "non_list_result");
    }

    #[tokio::test]
    async fn time_memory_and_stack_have_bounds() {
        let hurried = JavaScript::new(JavaScriptLimits { batch_timeout: Duration::from_millis(50), ..LIMITS });
        for forever in [
            "function() { for (;;) {} }",
            // A function cannot catch its interruption.
            "function() { for (;;) { try { for (;;) {} } catch (e) {} } }",
            "function() { return [/(a+)+b/.test('a'.repeat(100))] }",
            // The time limit does not use the clock that functions can change.
            "function() { Date.now = function() { return 0 }; while (Date.now() < 1) {} return [] }",
        ] {
            let ended = hurried.map(forever.into(), vec![[none(), none(), none()]]).await;
            assert!(matches!(ended, Err(JobError::Timeout)), "{forever}");
        }
        let eats = "function() { var a = []; for (;;) a.push(new Array(1000).fill(1)); }";
        assert_eq!(map(eats, "1", "1").await.unwrap_err(), "InternalError: out of memory");
        let deep = "function f() { return [f()] }";
        assert!(map(deep, "1", "1").await.unwrap_err().starts_with("RangeError"), "the stack");
        let many = "function() { return new Array(20000).fill(1) }";
        assert_eq!(map(many, "1", "1").await.unwrap_err(), "too many values at byte 19999");
    }

    #[tokio::test]
    async fn there_are_no_files_no_network_and_no_other_clock_than_that_of_dates() {
        let names = [
            "require",
            "process",
            "std",
            "os",
            "fetch",
            "XMLHttpRequest",
            "setTimeout",
            "print",
            "console",
            "performance",
        ];
        let types = format!("function() {{ return [{}] }}", names.map(|name| format!("typeof {name}")).join(","));
        let none = vec![r#""undefined""#; names.len()].join(",");
        assert_eq!(map(&types, "1", "1").await.unwrap(), format!("[{none}]"));
        assert!(map("function() { return import('fs') }", "1", "1").await.is_err());
    }

    #[tokio::test]
    async fn the_clock_moves_by_whole_milliseconds() {
        let waits = "function() { var now = Date.now(); while (new Date().getTime() < now + 5) {} \
            return [Number.isInteger(Date.now()), new Date(now).getUTCFullYear() > 2020] }";
        assert_eq!(map(waits, "1", "1").await.unwrap(), "[true,true]");
    }

    #[tokio::test]
    async fn interpreters_share_nothing() {
        let javascript = JavaScript::new(LIMITS);
        let leaves =
            || javascript.map("function() { Riak = 1; left = 1; return [] }".into(), vec![[none(), none(), none()]]);
        assert!(leaves().await.unwrap().is_ok());
        let finds = "function() { return [typeof left, typeof Riak] }".to_owned();
        let found = javascript.map(finds, vec![[none(), none(), none()]]).await.unwrap().ok().unwrap();
        assert_eq!(found, vec![vec![Term::binary(b"undefined"), Term::binary(b"object")]]);
    }
}
