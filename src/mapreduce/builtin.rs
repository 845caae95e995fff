//! The functions that Riak provides in its module `riak_kv_mapreduce`, and the function of link phases. All are pure
//! functions of terms.

use bytes::Bytes;

use super::error::Fault;
use super::filter::parse_integer;
use super::input::MapInput;
use super::job::LinkMatch;
use crate::domain::content::Content;
use crate::support::erlang::Term;
use crate::support::erlang::print::QUOTED_BYTES_MAX;

/// The name of Riak's module.
pub(super) const MODULE: &str = "riak_kv_mapreduce";

/// An object, as map functions get it.
#[derive(Clone, Debug)]
pub(super) enum Mapped {
    /// There is no such object.
    NotFound,
    /// The object has these values. Tombstones are among them.
    Found(Vec<Content>),
    /// The object has data type content. The functions cannot read that.
    DataType,
}

/// A function of a map or link phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MapFunction {
    Identity,
    ObjectValue,
    ObjectValueList,
    Links(LinkMatch),
}

/// A function of a reduce phase. Each can be applied to a part of the inputs first, and then to the results with the
/// rest. The final result is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReduceFunction {
    Identity,
    SetUnion,
    Sum,
    PropertyListSum,
    Sort,
    CountInputs,
    StringToInteger,
}

impl MapFunction {
    pub(super) fn find(name: &[u8]) -> Option<Self> {
        match name {
            b"map_identity" => Some(Self::Identity),
            b"map_object_value" => Some(Self::ObjectValue),
            b"map_object_value_list" => Some(Self::ObjectValueList),
            _ => None,
        }
    }

    /// Applies the function to an object.
    pub(super) fn apply(&self, input: &MapInput, object: &Mapped, arg: &Term) -> Result<Vec<Term>, Fault> {
        match (self, object) {
            (Self::Links(links), _) => Ok(follow(links, object)),
            (Self::Identity, Mapped::NotFound) => Ok(vec![not_found()]),
            // The result is the object itself. Reduce phases can count or sort it, but clients cannot get it.
            (Self::Identity, _) => Ok(vec![record(input, None)]),
            (Self::ObjectValue | Self::ObjectValueList, Mapped::NotFound) => missing(&input.key_data, arg),
            (Self::ObjectValue, _) => Ok(vec![value(object)?]),
            // The function works on values that are lists, and clients can only store bytes.
            (Self::ObjectValueList, _) => value(object).and(Err(Fault::no_list())),
        }
    }
}

/// The arguments of Riak's function, as its error reports show them: the object or its marker, and the key data.
pub(super) fn given(input: &MapInput, object: &Mapped) -> Term {
    let key_data = input.key_data.clone();
    let contents = match object {
        Mapped::NotFound => return Term::Tuple(vec![not_found(), input.name(), key_data]),
        Mapped::Found(contents) => &contents[..],
        Mapped::DataType => &[],
    };
    let content = |(metadata, value)| Term::Tuple(vec![Term::atom("r_content"), metadata, value]);
    let contents = values(contents).map(content).collect();
    Term::Tuple(vec![Term::atom("ok"), record(input, Some(Term::List(contents))), key_data])
}

fn record(input: &MapInput, contents: Option<Term>) -> Term {
    let members = [Term::atom("r_object"), input.bucket.clone(), input.key.clone()];
    Term::Record(members.into_iter().chain(contents).collect())
}

/// Values with their metadata. The metadata is empty, because this is only printed.
fn values(contents: &[Content]) -> impl Iterator<Item = (Term, Term)> {
    contents.iter().map(|content| (Term::List(Vec::new()), Term::Binary(content.value.clone())))
}

/// The marker for an object that does not exist.
fn not_found() -> Term {
    Term::Tuple(vec![Term::atom("error"), Term::atom("notfound")])
}

/// The only value of an object.
fn value(object: &Mapped) -> Result<Term, Fault> {
    let reason = match object {
        Mapped::Found(contents) => match &contents[..] {
            [content] => return Ok(Term::Binary(content.value.clone())),
            siblings => {
                let siblings = values(siblings).map(|(metadata, value)| Term::Tuple(vec![metadata, value])).collect();
                Term::Tuple(vec![Term::atom("badmatch"), Term::List(siblings)])
            }
        },
        _ => Term::atom("data_type"),
    };
    Err(Fault::error(reason, ("riak_object", "get_value"), Vec::new()))
}

/// The results for an object that does not exist, which the phase's argument selects.
///
/// # Errors
/// When the argument selects none.
fn missing(key_data: &Term, arg: &Term) -> Result<Vec<Term>, Fault> {
    match arg {
        Term::Binary(action) => match &action[..] {
            b"filter_notfound" => return Ok(Vec::new()),
            b"include_notfound" => return Ok(vec![not_found()]),
            b"include_keydata" => return Ok(vec![key_data.clone()]),
            _ => {}
        },
        Term::Tuple(parts) => {
            if let [kind, Term::List(members)] = &parts[..]
                && kind.is_atom("struct")
                && let [Term::Tuple(member)] = &members[..]
                && let [Term::Binary(name), substitute] = &member[..]
                && &name[..] == b"sub"
            {
                return match substitute {
                    Term::List(substitutes) => Ok(substitutes.clone()),
                    _ => Err(Fault::no_list()),
                };
            }
        }
        _ => {}
    }
    Err(Fault::error(
        Term::atom("function_clause"),
        (MODULE, "notfound_map_action"),
        vec![not_found(), key_data.clone(), arg.clone()],
    ))
}

/// The matching links of all values, sorted. A link that one value has twice comes twice. If several values have the
/// same link, each of them except the first loses one, because that is how Riak merges links.
fn follow(links: &LinkMatch, object: &Mapped) -> Vec<Term> {
    let Mapped::Found(contents) = object else { return Vec::new() };
    let wanted = |want: &Option<Bytes>, have: &Option<Bytes>| want.is_none() || want == have;
    let part = |part: &Option<Bytes>| part.clone().map_or_else(|| Term::atom("undefined"), Term::Binary);
    let of_each =
        contents.iter().enumerate().flat_map(|(value, content)| content.links.iter().map(move |link| (value, link)));
    let mut found: Vec<_> = of_each
        .filter(|(_, link)| wanted(&links.bucket, &link.bucket) && wanted(&links.tag, &link.tag))
        .map(|(value, link)| (Term::List(vec![part(&link.bucket), part(&link.key), part(&link.tag)]), value))
        .collect();
    found.sort_by(|(a, _), (b, _)| a.compare_exactly(b));
    let mut last: Option<(Term, usize)> = None;
    found.retain(|(link, value)| {
        let is_merged = last.as_ref().is_some_and(|(other, of)| other == link && of != value);
        last = Some((link.clone(), *value));
        !is_merged
    });
    found.into_iter().map(|(link, _)| link).collect()
}

impl ReduceFunction {
    pub(super) fn find(name: &[u8]) -> Option<Self> {
        match name {
            b"reduce_identity" => Some(Self::Identity),
            b"reduce_set_union" => Some(Self::SetUnion),
            b"reduce_sum" => Some(Self::Sum),
            b"reduce_plist_sum" => Some(Self::PropertyListSum),
            b"reduce_sort" => Some(Self::Sort),
            b"reduce_count_inputs" => Some(Self::CountInputs),
            b"reduce_string_to_integer" => Some(Self::StringToInteger),
            _ => None,
        }
    }

    /// Applies the function to some inputs.
    pub(super) fn apply(self, mut inputs: Vec<Term>) -> Result<Vec<Term>, Fault> {
        match self {
            Self::Identity => {
                let named: Result<Vec<_>, _> = inputs.into_iter().map(bucket_and_key).collect();
                named.map(|named| named.into_iter().rev().collect())
            }
            Self::SetUnion => {
                inputs.sort_by(Term::compare_exactly);
                inputs.dedup();
                Ok(inputs)
            }
            Self::Sum => {
                let numbers = inputs.into_iter().filter(|input| !is_not_found(input));
                Ok(vec![numbers.into_iter().try_fold(Term::Integer(0), add)?])
            }
            Self::PropertyListSum => property_list_sum(inputs),
            Self::Sort => {
                inputs.sort_by(Term::compare);
                Ok(inputs)
            }
            Self::CountInputs => {
                // Like Riak, this takes an integer for the count of earlier inputs.
                let counts = inputs.into_iter().map(|input| match input {
                    Term::Integer(_) => input,
                    _ => Term::Integer(1),
                });
                Ok(vec![counts.into_iter().try_fold(Term::Integer(0), add)?])
            }
            Self::StringToInteger => {
                inputs.into_iter().filter(|input| !is_not_found(input)).map(string_to_integer).collect()
            }
        }
    }
}

fn is_not_found(input: &Term) -> bool {
    match input {
        Term::Tuple(parts) => matches!(&parts[..], [kind, _] | [kind, _, _] if kind.is_atom("not_found")),
        _ => false,
    }
}

/// Turns `{B,K}`, with or without key data, into `[B,K]`. Results of earlier calls have that form already.
fn bucket_and_key(input: Term) -> Result<Term, Fault> {
    if let Some((first, second)) = input.as_pair() {
        let (bucket, key) = first.as_pair().unwrap_or((first, second));
        return Ok(Term::List(vec![bucket.clone(), key.clone()]));
    }
    if matches!(&input, Term::List(parts) if parts.len() == 2) {
        return Ok(input);
    }
    // Riak's function throws this.
    let thrown = Term::Tuple(vec![Term::atom("unhandled_entry"), input]);
    Err(Fault::Other(Term::Tuple(vec![Term::atom("bad_return_value"), thrown])))
}

/// Adds two numbers. The sum is a float if one of them is.
fn add(a: Term, b: Term) -> Result<Term, Fault> {
    let float = |integer: i128| integer as f64;
    let sum = match (&a, &b) {
        (Term::Integer(a), Term::Integer(b)) => a.checked_add(*b).map(Term::Integer),
        (Term::Integer(a), Term::Float(b)) => Some(Term::Float(float(*a) + b)),
        (Term::Float(a), Term::Integer(b)) => Some(Term::Float(a + float(*b))),
        (Term::Float(a), Term::Float(b)) => Some(Term::Float(a + b)),
        _ => None,
    };
    match sum {
        Some(Term::Float(sum)) if !sum.is_finite() => None,
        sum => sum,
    }
    .ok_or_else(|| Fault::error(Term::atom("badarith"), ("erlang", "+"), vec![b, a]))
}

/// Adds the numbers of each name. The inputs are pairs of a name and a number, or lists of such pairs inside each
/// other.
fn property_list_sum(inputs: Vec<Term>) -> Result<Vec<Term>, Fault> {
    let mut pairs = Vec::new();
    match inputs.first() {
        None => return Ok(Vec::new()),
        Some(Term::Tuple(_)) => pairs = inputs,
        Some(_) => inputs.into_iter().for_each(|input| flatten(input, &mut pairs)),
    }
    let mut named = Vec::with_capacity(pairs.len());
    for pair in pairs {
        match pair.as_pair() {
            Some((name, number)) => named.push((name.clone(), number.clone())),
            None => return Err(Fault::error(Term::atom("function_clause"), (MODULE, "reduce_plist_sum"), vec![pair])),
        }
    }
    named.sort_by(|(a, _), (b, _)| a.compare_exactly(b));
    let mut sums: Vec<(Term, Term)> = Vec::new();
    for (name, number) in named {
        match sums.last_mut() {
            Some((last, sum)) if *last == name => {
                let so_far = std::mem::replace(sum, Term::Integer(0));
                *sum = add(so_far, number)?;
            }
            _ => sums.push((name, number)),
        }
    }
    Ok(sums.into_iter().map(|(name, sum)| Term::Tuple(vec![name, sum])).collect())
}

fn flatten(term: Term, out: &mut Vec<Term>) {
    match term {
        Term::List(terms) => terms.into_iter().for_each(|term| flatten(term, out)),
        other => out.push(other),
    }
}

fn string_to_integer(input: Term) -> Result<Term, Fault> {
    let text = match &input {
        Term::Integer(_) => return Ok(input),
        Term::Binary(bytes) => Some(bytes.to_vec()),
        Term::List(_) => input.as_characters(),
        _ => return Err(Fault::error(Term::atom("function_clause"), (MODULE, "value_to_integer"), vec![input])),
    };
    match text.as_ref().and_then(|text| parse_integer(text)) {
        Some(integer) => Ok(Term::Integer(integer)),
        None => {
            let text = text.map_or(input, |text| Term::characters(text.get(..QUOTED_BYTES_MAX).unwrap_or(&text)));
            Err(Fault::error(Term::atom("badarg"), ("erlang", "list_to_integer"), vec![text]))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::content::Link;
    use crate::support::erlang::tests::terms;
    use crate::support::erlang::{json, print};
    use proptest::prelude::*;

    fn input() -> MapInput {
        MapInput { bucket: Term::binary(b"b"), key: Term::binary(b"k"), key_data: Term::Integer(7) }
    }

    fn reason(fault: Fault) -> Term {
        match fault {
            Fault::Error { reason, .. } | Fault::Other(reason) => reason,
        }
    }

    fn content(value: &'static str) -> Content {
        Content { value: value.into(), ..Content::default() }
    }

    fn map(function: &MapFunction, object: Mapped, arg: &str) -> Result<Vec<Term>, Term> {
        let arg = json::parse(arg.as_bytes(), 100).unwrap();
        function.apply(&input(), &object, &arg).map_err(reason)
    }

    fn terms_of(json: &str) -> Vec<Term> {
        match json::parse(json.as_bytes(), 1000).unwrap() {
            Term::List(terms) => terms,
            other => panic!("{other:?}"),
        }
    }

    fn reduce(function: ReduceFunction, inputs: Vec<Term>) -> Result<Vec<Term>, Term> {
        function.apply(inputs).map_err(reason)
    }

    fn pair(a: Term, b: Term) -> Term {
        Term::Tuple(vec![a, b])
    }

    #[test]
    fn a_value_is_emitted_as_it_is() {
        let found = Mapped::Found(vec![content("{\"n\":1}")]);
        assert_eq!(map(&MapFunction::ObjectValue, found, "null"), Ok(vec![Term::binary(b"{\"n\":1}")]));
        let tombstone = Content { deleted: true, ..content("x") };
        assert_eq!(map(&MapFunction::ObjectValue, Mapped::Found(vec![tombstone]), "1"), Ok(vec![Term::binary(b"x")]));
        let siblings = Mapped::Found(vec![content("1"), content("2")]);
        let refused = map(&MapFunction::ObjectValue, siblings, "1").unwrap_err();
        assert_eq!(print::term(&refused, 100), r#"{badmatch,[{[],<<"1">>},{[],<<"2">>}]}"#);
        assert_eq!(map(&MapFunction::ObjectValue, Mapped::DataType, "1"), Err(Term::atom("data_type")));
    }

    #[test]
    fn a_value_that_is_no_list_fails_where_lists_are_wanted() {
        let fault = map(&MapFunction::ObjectValueList, Mapped::Found(vec![content("1")]), "1");
        assert_eq!(fault, Err(Term::atom("non_list_result")));
        assert_eq!(map(&MapFunction::ObjectValue, Mapped::NotFound, r#"{"sub":1}"#), fault);
    }

    #[test]
    fn the_argument_says_what_stands_for_a_missing_object() {
        for function in [MapFunction::ObjectValue, MapFunction::ObjectValueList] {
            let missing = |arg: &str| map(&function, Mapped::NotFound, arg);
            let marker = pair(Term::atom("error"), Term::atom("notfound"));
            assert_eq!(missing(r#""filter_notfound""#), Ok(vec![]));
            assert_eq!(missing(r#""include_notfound""#), Ok(vec![marker]));
            assert_eq!(missing(r#""include_keydata""#), Ok(vec![Term::Integer(7)]));
            assert_eq!(missing(r#"{"sub":[1,2]}"#), Ok(vec![Term::Integer(1), Term::Integer(2)]));
            for arg in [r#""nonsense""#, "null", "[]", r#"{"sub":[],"x":1}"#, "{}"] {
                assert_eq!(missing(arg), Err(Term::atom("function_clause")), "{arg}");
            }
        }
    }

    #[test]
    fn an_object_itself_has_no_json_form() {
        let objects = map(&MapFunction::Identity, Mapped::Found(vec![content("1")]), "1").unwrap();
        assert!(json::render_list(&objects).is_err());
        assert_eq!(reduce(ReduceFunction::CountInputs, objects), Ok(vec![Term::Integer(1)]));
    }

    #[test]
    fn links_are_filtered_and_sorted() {
        let link = |bucket: &'static str, key: &'static str, tag: Option<&'static str>| Link {
            bucket: Some(bucket.into()),
            key: Some(key.into()),
            tag: tag.map(Bytes::from),
        };
        let one = vec![link("b", "2", Some("t")), link("c", "1", Some("t")), link("b", "1", None)];
        let two = vec![link("b", "2", Some("t")), link("b", "3", Some("u"))];
        let contents = vec![Content { links: one, ..content("") }, Content { links: two, ..content("") }];
        let follow = |bucket: Option<&'static str>, tag: Option<&'static str>| {
            let links = LinkMatch { bucket: bucket.map(Bytes::from), tag: tag.map(Bytes::from) };
            map(&MapFunction::Links(links), Mapped::Found(contents.clone()), "1").unwrap()
        };
        let all = r#"[["b","1","undefined"],["b","2","t"],["b","3","u"],["c","1","t"]]"#;
        assert_eq!(json::render_list(&follow(None, None)).unwrap(), all);
        assert_eq!(follow(Some("b"), Some("t")), terms_of(r#"[["b","2","t"]]"#));
        assert_eq!(follow(None, Some("t")), terms_of(r#"[["b","2","t"],["c","1","t"]]"#));
        assert_eq!(follow(Some("x"), None), vec![]);
        let links = LinkMatch { bucket: None, tag: None };
        assert_eq!(map(&MapFunction::Links(links), Mapped::NotFound, "1"), Ok(vec![]));
    }

    #[test]
    fn links_come_as_often_as_a_value_has_them() {
        let times = |link: &'static str, count| {
            let link = Link { bucket: Some("b".into()), key: Some(link.into()), tag: None };
            vec![link; count]
        };
        let followed = |values: &[&[(&'static str, usize)]]| {
            let links = values.iter().map(|links| links.iter().flat_map(|&(link, count)| times(link, count)).collect());
            let contents = links.map(|links| Content { links, ..content("") }).collect();
            let all = MapFunction::Links(LinkMatch { bucket: None, tag: None });
            map(&all, Mapped::Found(contents), "1").unwrap().len()
        };
        assert_eq!(followed(&[&[("k", 2)]]), 2);
        // Erlang's `lists:umerge` takes one away from each further value that has the link.
        assert_eq!(followed(&[&[("k", 1)], &[("k", 1)]]), 1);
        assert_eq!(followed(&[&[("k", 2)], &[("k", 2)], &[("k", 2)]]), 4);
        assert_eq!(followed(&[&[("a", 2), ("b", 2)], &[("a", 1), ("b", 2)], &[("b", 2), ("c", 1)]]), 7);
    }

    #[test]
    fn identity_names_keys() {
        let (b, k) = (Term::binary(b"b"), Term::binary(b"k"));
        let key = pair(b.clone(), k.clone());
        let inputs = vec![key.clone(), pair(key, Term::Integer(1)), Term::List(vec![b, k])];
        assert_eq!(reduce(ReduceFunction::Identity, inputs), Ok(terms_of(r#"[["b","k"],["b","k"],["b","k"]]"#)));
        let first = reduce(ReduceFunction::Identity, terms_of(r#"["0","1"]"#)).unwrap_err();
        assert_eq!(print::term(&first, 100), r#"{bad_return_value,{unhandled_entry,<<"0">>}}"#);
    }

    #[test]
    fn sets_and_sorts() {
        assert_eq!(
            reduce(ReduceFunction::SetUnion, terms_of(r#"["b",1,"a","b",1.0,1]"#)),
            Ok(terms_of(r#"[1,1.0,"a","b"]"#))
        );
        let mixed = terms_of(r#"["b",[1],{"a":1},null,2,1.5,"a"]"#);
        assert_eq!(reduce(ReduceFunction::Sort, mixed), Ok(terms_of(r#"[1.5,2,null,{"a":1},[1],"a","b"]"#)));
    }

    #[test]
    fn sums_and_counts() {
        let gone = pair(Term::atom("not_found"), Term::Integer(1));
        assert_eq!(reduce(ReduceFunction::Sum, vec![]), Ok(terms_of("[0]")));
        assert_eq!(reduce(ReduceFunction::Sum, terms_of("[1,2]")), Ok(terms_of("[3]")));
        assert_eq!(reduce(ReduceFunction::Sum, terms_of("[1,0.5]")), Ok(terms_of("[1.5]")));
        assert_eq!(reduce(ReduceFunction::Sum, vec![gone.clone(), Term::Integer(1)]), Ok(terms_of("[1]")));
        assert_eq!(reduce(ReduceFunction::Sum, terms_of(r#"["1"]"#)), Err(Term::atom("badarith")));
        let huge = vec![Term::Integer(i128::MAX), Term::Integer(1)];
        assert_eq!(reduce(ReduceFunction::Sum, huge.clone()), Err(Term::atom("badarith")));
        let huge_floats = vec![Term::Float(f64::MAX), Term::Float(f64::MAX)];
        assert_eq!(reduce(ReduceFunction::Sum, huge_floats), Err(Term::atom("badarith")));
        assert_eq!(reduce(ReduceFunction::CountInputs, vec![]), Ok(terms_of("[0]")));
        assert_eq!(reduce(ReduceFunction::CountInputs, terms_of(r#"["a",[1],3]"#)), Ok(terms_of("[5]")));
        assert_eq!(reduce(ReduceFunction::CountInputs, huge), Err(Term::atom("badarith")));
    }

    #[test]
    fn property_lists_are_summed_by_name() {
        let entry = |name: &'static str, number: i128| pair(Term::atom(name), Term::Integer(number));
        let want = Ok(vec![entry("a", 3), entry("b", 5)]);
        let flat = vec![entry("b", 1), entry("a", 1), entry("a", 2), entry("b", 4)];
        assert_eq!(reduce(ReduceFunction::PropertyListSum, flat.clone()), want);
        let nested = flat.into_iter().map(|entry| Term::List(vec![Term::List(vec![entry])])).collect();
        assert_eq!(reduce(ReduceFunction::PropertyListSum, nested), want);
        assert_eq!(reduce(ReduceFunction::PropertyListSum, vec![]), Ok(vec![]));
        let keys = vec![pair(Term::binary(b"b"), Term::binary(b"1")), pair(Term::binary(b"b"), Term::binary(b"2"))];
        assert_eq!(reduce(ReduceFunction::PropertyListSum, keys), Err(Term::atom("badarith")));
        assert_eq!(reduce(ReduceFunction::PropertyListSum, terms_of("[1]")), Err(Term::atom("function_clause")));
    }

    #[test]
    fn strings_become_integers() {
        let mut inputs = terms_of(r#"["10","-1",5]"#);
        inputs.push(Term::characters(b"20"));
        assert_eq!(reduce(ReduceFunction::StringToInteger, inputs), Ok(terms_of("[10,-1,5,20]")));
        for bad in [r#"["x"]"#, r#"[""]"#, r#"[" 1"]"#, r#"["1.0"]"#, "[[300]]"] {
            assert_eq!(reduce(ReduceFunction::StringToInteger, terms_of(bad)), Err(Term::atom("badarg")), "{bad}");
        }
        assert_eq!(reduce(ReduceFunction::StringToInteger, terms_of("[null]")), Err(Term::atom("function_clause")));
    }

    proptest! {
        /// [`ReduceFunction`] promises this of all functions, and reduce phases rely on it.
        #[test]
        fn batches_make_no_difference(inputs in prop::collection::vec(terms(), 0..12), at in 0usize..12) {
            let at = at.min(inputs.len());
            for function in [ReduceFunction::SetUnion, ReduceFunction::Sort, ReduceFunction::CountInputs] {
                let Ok(whole) = reduce(function, inputs.clone()) else { continue };
                let Ok(mut batch) = reduce(function, inputs[..at].to_vec()) else { continue };
                batch.extend_from_slice(&inputs[at..]);
                prop_assert_eq!(reduce(function, batch), Ok(whole));
            }
        }
    }
}
