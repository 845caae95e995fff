//! Riak's error texts for MapReduce jobs (`riak-behaviour.md#mapreduce`). Where Riak explains a malformed job at
//! length, these texts are shorter.

use super::index_failure::index_failure;
use super::store_error::stream_error;
use crate::mapreduce::{
    Caller, Failure, Fault, FilterError, InputsError, JobError, PhaseRefusal, QueryError, SendingError,
};
use crate::support::erlang::Term;
use crate::support::erlang::json::{self, ParseError, RenderError};
use crate::support::erlang::print::{atom, binary, term};

/// The number of bytes that a text shows of a term on which a phase has failed.
const SHOWN_BYTES_MAX: usize = 500;
/// The number of bytes that a text shows of a malformed job. Riak shows all of it.
const JOB_SHOWN_BYTES_MAX: usize = 64 * 1024;
/// The beginning of the text for a result that JSON cannot hold.
const UNRENDERED: &str = "Error processing stream message: exit:";

/// The error in a part of a job, in two forms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Explanation {
    /// As Erlang prints it, for Riak's protocol.
    pub printed: String,
    /// As plain text, for HTTP.
    pub text: String,
}

/// The text for an invalid or failed job in Riak's protocol.
pub(crate) fn job(error: &JobError) -> String {
    match error {
        JobError::UnknownContentType(content_type) => format!("{{unknown_content_type,{}}}", binary(content_type)),
        JobError::InvalidJson(ParseError::String { .. }) => "not_json".into(),
        JobError::InvalidJson(error) => format!("{{invalid_json,{}}}", binary(error.to_string().as_bytes())),
        JobError::NotAnObject => "not_json".into(),
        JobError::MissingField => "missing_field".into(),
        JobError::InvalidTerm(error) => format!("{{badarg,{}}}", binary(error.to_string().as_bytes())),
        JobError::NotAPropertyList => "function_clause".into(),
        JobError::NotATimeout(timeout) => format!("{{badarg,{{timeout,{}}}}}", shown(timeout)),
        JobError::Inputs(error) => format!("{{inputs,{}}}", inputs(error).printed),
        JobError::Query(error) => format!("{{query,{}}}", query(error).printed),
        JobError::Phase { phase, reason } => format!("Phase {phase}: {}", phase_refusal(reason, phase.caller)),
        // The Python client looks for the second line in Riak's error, and turns it into the first.
        JobError::ErlangSource => {
            "May have tried erlang strfun when not allowed\noriginal error: worker_startup_failed".into()
        }
        JobError::Sending(error) => format!("Error sending inputs: {}", sending(error)),
        JobError::Failed(failure) => failed(failure),
        JobError::Render(RenderError::NoForm(result)) => {
            format!("{UNRENDERED}{{json_encode,{{bad_term,{}}}}}", shown(result))
        }
        JobError::Render(RenderError::NotUtf8(text)) => {
            let text = shown(&Term::Binary(text.clone()));
            format!("{UNRENDERED}{{ucs,{{bad_utf8_character_code,{text}}}}}")
        }
        JobError::Timeout => "timeout".into(),
        JobError::Encode(_) | JobError::TooManyInputs { .. } | JobError::TooMuchMemory { .. } => error.to_string(),
        JobError::Interrupted => error.to_string(),
    }
}

fn shown(shown: &Term) -> String {
    term(shown, SHOWN_BYTES_MAX)
}

/// A string, as Erlang prints it.
fn text(text: &str) -> String {
    term(&Term::characters(text.as_bytes()), JOB_SHOWN_BYTES_MAX)
}

/// An error with several texts, which Riak prints as a list.
fn texts(texts: &[&str]) -> Explanation {
    let printed: Vec<_> = texts.iter().map(|part| text(part)).collect();
    Explanation { printed: format!("[{}]", printed.join(",")), text: texts.concat() }
}

/// An error in a job in external term format: what was expected, and what was found.
fn explained(explanation: &str, found: &Term) -> Explanation {
    let found = term(found, JOB_SHOWN_BYTES_MAX);
    Explanation { printed: format!("{{{},{found}}}", text(explanation)), text: format!("{explanation}\n   {found}\n") }
}

/// An error that has the same form everywhere.
fn plain(text: String) -> Explanation {
    Explanation { printed: text.clone(), text }
}

/// A part of a JSON job. It is shown as it was written, if possible.
fn part(part: &Term) -> String {
    json::excerpt(part, JOB_SHOWN_BYTES_MAX).unwrap_or_else(|_| shown(part))
}

/// The error in the inputs of a job.
pub(crate) fn inputs(error: &InputsError) -> Explanation {
    match error {
        InputsError::None => {
            let said = "No inputs were given.\n";
            Explanation { printed: text(said), text: said.into() }
        }
        InputsError::Unrecognized(inputs) => {
            texts(&["Unrecognized format of \"inputs\" field:", "   ", &part(inputs), "\n"])
        }
        InputsError::UnrecognizedTerm(inputs) => {
            let forms = "Inputs must be a binary bucket, a tuple of bucket and key-filters, a list of target tuples, or a \
                search, index, or modfun tuple:";
            explained(forms, inputs)
        }
        InputsError::NotKeys(keys) => explained("Inputs target tuples must be {B,K} or {{B,K},KeyData}:", keys),
        InputsError::Index(error) => {
            let failures: Vec<_> = error.0.iter().map(index_failure).collect();
            plain(format!("[{}]", failures.join(",")))
        }
        InputsError::IndexValues { index, values } => {
            let failure = |value| format!("{{field_parsing_failed,{{{},{}}}}}", binary(index), shown(value));
            plain(format!("[{}]", values.iter().map(failure).collect::<Vec<_>>().join(",")))
        }
    }
}

/// The error in the query of a job.
pub(crate) fn query(error: &QueryError) -> Explanation {
    match error {
        QueryError::NotAList(query) => {
            texts(&["The value of the \"query\" field was not a list:\n   ", &part(query), "\n"])
        }
        QueryError::NotSteps(query) => explained("Query takes a list of step tuples", query),
        QueryError::UnrecognizedPhase(phase) => {
            let forms = "\n\nValid formats are:\n   {\"map\":{...spec...}}\n   {\"reduce\":{...spec...}}\n   \
                {\"link\":{...spec}}\n";
            texts(&["Unrecognized format of query phase:\n   ", &part(phase), forms])
        }
        QueryError::Keep(phase) => texts(&["The \"keep\" field was not a boolean value in:\n   ", &part(phase), "\n"]),
        QueryError::Link(step) => {
            let must = "\n\n \"bucket\" and \"tag\" fields must have string values.\n";
            texts(&["Invalid link step specification:\n   ", &part(step), must])
        }
        QueryError::NoLanguage(step) => {
            texts(&["No \"language\" was specified for the phase:\n", "   ", &part(step), "\n"])
        }
        QueryError::UnknownLanguage(step) => texts(&["Unknown language in phase:\n", "   ", &part(step), "\n"]),
        QueryError::NoFunction { language, phase } => {
            let what = format!("No function specified in {language} phase:\n   ");
            texts(&[&what, &part(phase), "\n"])
        }
        QueryError::TooManyPhases { max } => texts(&[&format!("There are more than {max} phases.\n")]),
    }
}

/// The reason why a phase cannot be run.
pub(crate) fn phase_refusal(reason: &PhaseRefusal, caller: Caller) -> String {
    let (what, arity) = match caller {
        Caller::Map => ("PhaseSpec", 3),
        Caller::Reduce => ("arg", 2),
    };
    match (reason, caller) {
        (PhaseRefusal::NotExported { module, function }, _) => {
            format!("{what} specifies {}:{}/{arity}, which is not exported", atom(module), atom(function))
        }
        (PhaseRefusal::NoModule { module }, _) => format!(
            "invalid module named in {what} function:\n must be a valid module name (failed to load {}: nofile)",
            atom(module)
        ),
        (PhaseRefusal::NotCallable, Caller::Map) => {
            "The PhaseSpec part of the argument for riak_kv_mrc_map must be of \
            one of the following forms:\n   {modfun, Module :: atom(), Function :: atom()}\n   \
            {qfun, Function :: function()}\n   {strfun, Source :: string()}\n   \
            {strfun, {Bucket :: binary(), Key :: binary()}}\n"
                .into()
        }
        (PhaseRefusal::NotCallable, Caller::Reduce) => {
            "riak_kv_w_reduce requires a function as argument, not a tuple".into()
        }
    }
}

/// The reason why the inputs of a job cannot be read.
pub(crate) fn sending(error: &SendingError) -> String {
    match error {
        SendingError::Filter(error) => format!("{{error,{}}}", filter(error)),
        SendingError::NoSuchType(_) => format!("{{error,{error}}}"),
        SendingError::Engine(error) => format!("{{error,{}}}", stream_error(error)),
        SendingError::Key(fault) => shown(&ended(fault)),
        SendingError::SearchUnavailable => {
            format!("{{error,{}}}", text(&error.to_string()))
        }
        SendingError::Function { module, function, arg } => {
            format!("{{{{modfun,{},{},{}}},error,undef,[]}}", atom(module), atom(function), shown(arg))
        }
    }
}

fn filter(error: &FilterError) -> String {
    match error {
        FilterError::Unknown(name) => format!("{{bad_filter,{}}}", shown(name)),
        FilterError::Undefined(name) => format!("{{undef,{name}}}"),
        FilterError::Arguments(name) => format!("{{bad_filter_arguments,{name}}}"),
        FilterError::Value { name, value } => format!("{{badarg,{name},{}}}", shown(value)),
    }
}

/// The failure of a function, as a JSON object.
pub(crate) fn failed(failure: &Failure) -> String {
    let text = |term: &Term| Term::binary(shown(term).as_bytes());
    let mut members = vec![("phase", Term::Integer(failure.phase.into()))];
    match (&failure.fault, &failure.input) {
        (Fault::Error { reason, place }, Some(input)) => members.extend([
            ("error", text(reason)),
            ("input", text(input)),
            ("type", Term::binary(b"error")),
            ("stack", text(&Term::List(vec![place.clone()]))),
        ]),
        (Fault::Other(reason), Some(input)) => members.extend([("error", text(reason)), ("input", text(input))]),
        (fault, None) => {
            let null = || Term::atom("null");
            members.extend([("error", text(&ended(fault))), ("input", null()), ("type", null()), ("stack", null())]);
        }
    }
    let members = members.into_iter().map(|(name, value)| Term::Tuple(vec![Term::binary(name.as_bytes()), value]));
    // Text and numbers can always be rendered.
    json::render_list(&members.collect::<Vec<_>>()).unwrap_or_default()
}

/// What a log may have of the text of an error, if that is one of a [`job`] with stored values in it.
pub(crate) fn without_values(text: &[u8]) -> Option<String> {
    if text.starts_with(UNRENDERED.as_bytes()) {
        return Some("a result cannot be written as JSON".to_owned());
    }
    let phase = text.strip_prefix(b"{\"phase\":")?.split(|byte| !byte.is_ascii_digit()).next()?;
    Some(format!("phase {} failed", phase.escape_ascii()))
}

/// The exit reason of Riak's process if nothing in it catches the fault.
fn ended(fault: &Fault) -> Term {
    match fault {
        Fault::Error { reason, place } => Term::Tuple(vec![reason.clone(), Term::List(vec![place.clone()])]),
        Fault::Other(reason) => reason.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mapreduce::{Job, PhaseName};
    use crate::support::erlang::external::TermLimits;

    #[track_caller]
    fn check(error: JobError, text: &str) {
        assert_eq!(job(&error), text);
    }

    #[track_caller]
    fn check_json(job: &str, text: &str) {
        let limits = TermLimits { depth_max: 64, terms_max: 1000 };
        check(Job::parse(&job.to_owned().into(), &"application/json".into(), limits).unwrap_err(), text);
    }

    #[test]
    fn malformed_jobs_are_told_as_riak_tells_them() {
        check(JobError::UnknownContentType("text/plain".into()), r#"{unknown_content_type,<<"text/plain">>}"#);
        check_json("1", "not_json");
        check_json(r#"{"query":[]}"#, "missing_field");
        let check_inputs = |inputs: &str, text: &str| check_json(&format!(r#"{{"inputs":{inputs},"query":[]}}"#), text);
        check_inputs("[]", r#"{inputs,"No inputs were given.\n"}"#);
        let query = r#"{query,["The value of the \"query\" field was not a list:\n   ","1","\n"]}"#;
        check_json(r#"{"inputs":"b","query":1}"#, query);
        let inputs = r#"{inputs,["Unrecognized format of \"inputs\" field:","   ","{\"a\":1}","\n"]}"#;
        check_inputs(r#"{"a":1}"#, inputs);
        let inputs = r#"{"bucket":"b","index":"n_int","start":"x","end":null}"#;
        let values = r#"{field_parsing_failed,{<<"n_int">>,null}},{field_parsing_failed,{<<"n_int">>,<<"x">>}}"#;
        check_inputs(inputs, &format!("{{inputs,[{values}]}}"));
        check_inputs(r#"{"bucket":"b","index":"n","key":1}"#, r#"{inputs,[{unknown_field_type,<<"n">>}]}"#);
        check_json("x", r#"{invalid_json,<<"the JSON is malformed at byte 0">>}"#);
        check_json("\"x", "not_json");
    }

    #[test]
    fn malformed_jobs_in_terms_are_told_in_terms() {
        let found = || Term::List(vec![Term::binary(b"b"), Term::atom("end")]);
        let inputs =
            r#"{inputs,{"Inputs must be a binary bucket, a tuple of bucket and key-filters, a list of target tuples, "#
                .to_owned()
                + r#"or a search, index, or modfun tuple:",[<<"b">>,'end']}}"#;
        check(InputsError::UnrecognizedTerm(found()).into(), &inputs);
        let keys = r#"{inputs,{"Inputs target tuples must be {B,K} or {{B,K},KeyData}:",[<<"b">>,'end']}}"#;
        check(InputsError::NotKeys(found()).into(), keys);
        let query = r#"{query,{"Query takes a list of step tuples",[<<"b">>,'end']}}"#;
        check(QueryError::NotSteps(found()).into(), query);
    }

    #[test]
    fn phases_that_cannot_be_run_are_named() {
        let refused =
            |caller, is_last, reason| JobError::Phase { phase: PhaseName { index: 0, caller, is_last }, reason };
        let unexported = PhaseRefusal::NotExported { module: "riak_kv_mapreduce".into(), function: "f".into() };
        check(
            refused(Caller::Map, true, unexported.clone()),
            "Phase 0: PhaseSpec specifies riak_kv_mapreduce:f/3, which is not exported",
        );
        check(
            refused(Caller::Reduce, false, unexported),
            "Phase {reduce,0}: arg specifies riak_kv_mapreduce:f/2, which is not exported",
        );
        check(
            refused(Caller::Map, true, PhaseRefusal::NoModule { module: "nope".into() }),
            "Phase 0: invalid module named in PhaseSpec function:\n must be a valid module name (failed to load nope: \
             nofile)",
        );
    }

    #[test]
    fn failures_of_functions_are_json_objects() {
        let error = || Fault::Error { reason: Term::atom("badarith"), place: Term::atom("here") };
        let input = || Some(Term::binary(b"b\"\xff"));
        let text = |fault, input| failed(&Failure { phase: 3, fault, input });
        let given = r#"{"phase":3,"error":"badarith","input":"<<98,34,255>>","type":"error","stack":"[here]"}"#;
        assert_eq!(text(error(), input()), given);
        let gathered = r#"{"phase":3,"error":"{badarith,[here]}","input":null,"type":null,"stack":null}"#;
        assert_eq!(text(error(), None), gathered);
        let no_list = || Fault::Other(Term::atom("non_list_result"));
        assert_eq!(text(no_list(), input()), r#"{"phase":3,"error":"non_list_result","input":"<<98,34,255>>"}"#);
        let gathered = r#"{"phase":3,"error":"non_list_result","input":null,"type":null,"stack":null}"#;
        assert_eq!(text(no_list(), None), gathered);
        let long = text(error(), Some(Term::binary(&[b'a'; 1000])));
        let parsed: serde_json::Value = serde_json::from_str(&long).unwrap();
        assert!(parsed["input"].as_str().unwrap().len() <= SHOWN_BYTES_MAX + 3);
    }

    #[test]
    fn inputs_that_cannot_be_had_are_told_as_such() {
        let unknown = SendingError::Filter(FilterError::Unknown(Term::binary(b"nope")));
        check(unknown.into(), r#"Error sending inputs: {error,{bad_filter,<<"nope">>}}"#);
        check(SendingError::SearchUnavailable.into(), r#"Error sending inputs: {error,"search not enabled"}"#);
        let function = SendingError::Function { module: "m".into(), function: "f".into(), arg: Term::Integer(1) };
        check(function.into(), "Error sending inputs: {{modfun,m,f,1},error,undef,[]}");
        let key = Fault::Error { reason: Term::atom("badarg"), place: Term::atom("here") };
        check(SendingError::Key(key).into(), "Error sending inputs: {badarg,[here]}");
    }
}
