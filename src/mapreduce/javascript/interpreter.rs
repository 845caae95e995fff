//! Runs one batch of calls in a new interpreter of QuickJS.

use rquickjs::context::EvalOptions;
use rquickjs::context::intrinsic::{Date, Eval, Json, MapSet, Promise, RegExp, RegExpCompiler};
use rquickjs::function::Args;
use rquickjs::{CatchResultExt, CaughtError, Context, Ctx, FromJs, Function, Runtime, Value};
use serde::{Deserialize, Serialize};

/// The functions that every interpreter has.
const BUILTIN: &str = include_str!("builtin.js");
/// The function that calls a reduce function batch by batch.
const REDUCE: &str = include_str!("reduce.js");
/// The stack size of an interpreter. Its thread has four times as much.
pub(super) const STACK_BYTES_MAX: usize = 512 * 1024;

/// Calls of one function.
#[derive(Serialize, Deserialize)]
pub(super) struct Batch {
    /// An expression whose value is the function.
    pub(super) code: String,
    /// Whether the calls go through `reduce.js`.
    pub(super) is_reduce: bool,
    /// The arguments of each call, in JSON.
    pub(super) calls: Vec<Vec<String>>,
    pub(super) memory_bytes_max: usize,
}

/// What came of a batch.
#[derive(Serialize, Deserialize)]
pub(super) struct ScriptOutcome {
    /// The results of the calls before the first failure, in JSON.
    pub(super) results: Vec<String>,
    pub(super) failure: Option<String>,
}

/// Runs a batch. QuickJS asks `ends` now and then, but not inside most of its built-in functions.
pub(super) fn run(batch: &Batch, ends: impl FnMut() -> bool + 'static) -> ScriptOutcome {
    let mut results = Vec::new();
    let failure = evaluate(batch, ends, &mut results).err();
    ScriptOutcome { results, failure }
}

fn evaluate(batch: &Batch, ends: impl FnMut() -> bool + 'static, results: &mut Vec<String>) -> Result<(), String> {
    let started = Runtime::new().and_then(|runtime| {
        runtime.set_memory_limit(batch.memory_bytes_max);
        runtime.set_max_stack_size(STACK_BYTES_MAX);
        runtime.set_interrupt_handler(Some(Box::new(ends)));
        // `import()` and `async` create promises. Without this class they would abort the process.
        Context::custom::<(Date, Eval, RegExpCompiler, RegExp, Json, MapSet, Promise)>(&runtime)
    });
    let context = started.map_err(|error| error.to_string())?;
    context.with(|ctx| {
        let interpreter = Interpreter { ctx };
        interpreter.begin()?;
        let reduce = batch.is_reduce.then(|| interpreter.function(REDUCE)).transpose()?;
        let function = interpreter.function(&batch.code)?;
        for arguments in &batch.calls {
            results.push(match &reduce {
                Some(reduce) => interpreter.call_with(reduce, function.clone().into_value(), arguments)?,
                None => interpreter.call(&function, arguments)?,
            });
        }
        Ok(())
    })
}

/// A running interpreter.
struct Interpreter<'js> {
    ctx: Ctx<'js>,
}

impl<'js> Interpreter<'js> {
    fn begin(&self) -> Result<(), String> {
        self.told(self.evaluate::<()>(BUILTIN))
    }

    /// Evaluates an expression whose value is a function.
    fn function(&self, code: &str) -> Result<Function<'js>, String> {
        // Clients send sources that end in a comment or a semicolon.
        let expression = format!("({}\n)", code.trim_end().trim_end_matches(';'));
        let value: Value<'js> = self.told(self.evaluate(&expression))?;
        value.into_function().ok_or_else(|| format!("no function: {code}"))
    }

    fn evaluate<T: FromJs<'js>>(&self, code: &str) -> rquickjs::Result<T> {
        // The functions of old clients do not work in strict mode.
        let mut options = EvalOptions::default();
        options.strict = false;
        self.ctx.eval_with_options(code, options)
    }

    /// Calls a function with arguments in JSON, and returns its result in JSON.
    fn call(&self, function: &Function<'js>, arguments: &[String]) -> Result<String, String> {
        self.told(self.apply(function, None, arguments))
    }

    /// Calls a function whose first argument has no JSON form.
    fn call_with(&self, function: &Function<'js>, first: Value<'js>, rest: &[String]) -> Result<String, String> {
        self.told(self.apply(function, Some(first), rest))
    }

    fn apply(&self, function: &Function<'js>, first: Option<Value<'js>>, rest: &[String]) -> rquickjs::Result<String> {
        let mut args = Args::new(self.ctx.clone(), rest.len() + usize::from(first.is_some()));
        if let Some(first) = first {
            args.push_arg(first)?;
        }
        for argument in rest {
            args.push_arg(self.ctx.json_parse(argument.as_str())?)?;
        }
        let result: Value<'js> = function.call_arg(args)?;
        match self.ctx.json_stringify(result)? {
            Some(text) => text.to_string(),
            // `undefined` has no form in JSON.
            None => Ok("null".to_owned()),
        }
    }

    /// Converts an exception to a text.
    fn told<T>(&self, result: rquickjs::Result<T>) -> Result<T, String> {
        result.catch(&self.ctx).map_err(|error| {
            match &error {
                CaughtError::Exception(exception) => {
                    let name = exception.get::<_, String>("name").unwrap_or_default();
                    format!("{name}: {}", exception.message().unwrap_or_default())
                }
                // QuickJS throws null if there is no memory for an error.
                CaughtError::Value(value) if value.is_null() => "InternalError: out of memory".to_owned(),
                CaughtError::Value(value) => match value.as_string().and_then(|text| text.to_string().ok()) {
                    Some(text) => text,
                    None => format!("{value:?}"),
                },
                CaughtError::Error(error) => error.to_string(),
            }
        })
    }
}
