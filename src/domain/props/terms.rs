//! Properties as Erlang terms. Every front end that takes properties as JSON, or shows them as text, converts them
//! here.

use bytes::Bytes;

use super::rules::unsupported_precision;
use super::{AAE_TREE_EXCLUDE, Hook, ModFun, Property, PropertyError, Reason, ReplicationMode, SyncOnWrite};
use crate::domain::quorum::Quorum;
use crate::support::erlang::json::{self, Object};
use crate::support::erlang::{Term, print};

impl Property {
    /// The property with this name, and a value that was read from JSON. If it cannot have the value, it is
    /// [`Unfit`](Self::Unfit).
    pub fn from_term(name: &str, value: Term) -> Self {
        read(name, value).unwrap_or_else(|reason| Self::Unfit(PropertyError::new(name, reason)))
    }

    /// The value as Riak keeps it.
    pub fn to_term(&self) -> Term {
        match self {
            Self::NVal(number)
            | Self::OldVclock(number)
            | Self::YoungVclock(number)
            | Self::BigVclock(number)
            | Self::SmallVclock(number)
            | Self::HllPrecision(number) => Term::Integer((*number).into()),
            Self::AllowMult(is_so)
            | Self::LastWriteWins(is_so)
            | Self::BasicQuorum(is_so)
            | Self::NotfoundOk(is_so)
            | Self::Search(is_so)
            | Self::Consistent(is_so)
            | Self::WriteOnce(is_so)
            | Self::DvvEnabled(is_so)
            | Self::StatTracked(is_so) => Term::atom(if *is_so { "true" } else { "false" }),
            Self::Pr(quorum)
            | Self::R(quorum)
            | Self::W(quorum)
            | Self::Pw(quorum)
            | Self::Dw(quorum)
            | Self::Rw(quorum)
            | Self::NodeConfirms(quorum) => quorum.symbol().map_or_else(|| Term::Integer(quorum.0.into()), Term::atom),
            Self::Precommit(hooks) | Self::Postcommit(hooks) => Term::List(hooks.iter().map(hook_term).collect()),
            Self::ChashKeyfun(ModFun { module, function }) => {
                Term::Tuple(vec![Term::Atom(module.clone()), Term::Atom(function.clone())])
            }
            Self::Linkfun(ModFun { module, function }) => {
                Term::Tuple(vec![Term::atom("modfun"), Term::Atom(module.clone()), Term::Atom(function.clone())])
            }
            Self::Backend(name) | Self::SearchIndex(name) => Term::Binary(name.clone()),
            Self::Datatype(name) => Term::Atom(name.clone()),
            Self::Repl(mode) => Term::atom(match mode {
                ReplicationMode::Off => "false",
                ReplicationMode::RealTime => "realtime",
                ReplicationMode::FullSync => "fullsync",
                ReplicationMode::Both => "true",
            }),
            Self::SyncOnWrite(when) => Term::atom(when.name()),
            Self::ExpireAfterMs(ms) | Self::ChangesRetentionMs(ms) => Term::Integer((*ms).into()),
            Self::ExpireAtField(name) => Term::binary(name.as_bytes()),
            Self::Indexes(indexes) => Self::Other(String::new(), indexes.to_json()).to_term(),
            Self::Other(_, value) => {
                json::parse(value.as_bytes(), usize::MAX).unwrap_or_else(|_| Term::binary(value.as_bytes()))
            }
            // No bucket has such a property.
            Self::Unfit(_) => Term::atom("undefined"),
        }
    }
}

fn hook_term(hook: &Hook) -> Term {
    match hook {
        Hook::ModFun(hook) => structure([("mod", &hook.module), ("fun", &hook.function)]),
        Hook::Name(name) => structure([("name", name)]),
    }
}

fn structure<const N: usize>(members: [(&str, &Bytes); N]) -> Term {
    let member =
        |(name, value): (&str, &Bytes)| Term::Tuple(vec![Term::binary(name.as_bytes()), Term::Binary(value.clone())]);
    Term::Tuple(vec![Term::atom("struct"), Term::List(members.map(member).into())])
}

fn printed(term: &Term) -> String {
    print::term(term, usize::MAX)
}

/// Reads the value of a property.
fn read(name: &str, value: Term) -> Result<Property, Reason> {
    Ok(match name {
        "n_val" => Property::NVal(integer(&value)?),
        "old_vclock" => Property::OldVclock(integer(&value)?),
        "young_vclock" => Property::YoungVclock(integer(&value)?),
        "big_vclock" => Property::BigVclock(integer(&value)?),
        "small_vclock" => Property::SmallVclock(integer(&value)?),
        "hll_precision" => match integer(&value) {
            Ok(precision) => Property::HllPrecision(precision),
            Err(_) => return Err(Reason::Text(unsupported_precision(&printed(&value)))),
        },
        "allow_mult" => Property::AllowMult(boolean(&value)?),
        "last_write_wins" => Property::LastWriteWins(boolean(&value)?),
        "basic_quorum" => Property::BasicQuorum(boolean(&value)?),
        "notfound_ok" => Property::NotfoundOk(boolean(&value)?),
        "search" => Property::Search(boolean(&value)?),
        "stat_tracked" => Property::StatTracked(boolean(&value)?),
        "dvv_enabled" => Property::DvvEnabled(boolean(&value)?),
        AAE_TREE_EXCLUDE => Property::Other(name.to_owned(), boolean(&value)?.to_string()),
        "write_once" => match boolean(&value) {
            Ok(value) => Property::WriteOnce(value),
            Err(_) => return Err(Reason::Text("cannot update write_once property".into())),
        },
        "consistent" => match &value {
            Term::Atom(word) if word == "true" || word == "false" => Property::Consistent(word == "true"),
            other => {
                let text = "is not a valid value for consistent. Use \"true\" or \"false\"";
                return Err(Reason::Text(format!("{} {text}", printed(other))));
            }
        },
        "pr" => Property::Pr(quorum(&value)?),
        "r" => Property::R(quorum(&value)?),
        "w" => Property::W(quorum(&value)?),
        "pw" => Property::Pw(quorum(&value)?),
        "dw" => Property::Dw(quorum(&value)?),
        "rw" => Property::Rw(quorum(&value)?),
        "node_confirms" => Property::NodeConfirms(quorum(&value)?),
        "sync_on_write" => {
            let word = SyncOnWrite::VALUES.into_iter().find(|word| is_text(&value, word.name()));
            Property::SyncOnWrite(word.ok_or(Reason::Atom("not_valid_sync_param"))?)
        }
        "datatype" => match value {
            Term::Binary(name) => Property::Datatype(name),
            other => {
                let text = "not supported for bucket datatype property";
                return Err(Reason::Text(format!("{} {text}", printed(&other))));
            }
        },
        "backend" => Property::Backend(string(name, &value)?),
        "search_index" => Property::SearchIndex(string(name, &value)?),
        "precommit" => Property::Precommit(hooks(name, &value)?),
        "postcommit" => Property::Postcommit(hooks(name, &value)?),
        "chash_keyfun" => Property::ChashKeyfun(mod_fun(name, &value)?),
        "linkfun" => Property::Linkfun(mod_fun(name, &value)?),
        "repl" => Property::Repl(replication(name, &value)?),
        "active" | "claimant" => return Err(Reason::Text(format!("Cannot modify {name} property"))),
        _ => match json::render(&value) {
            Ok(json) => Property::extension(name, &json)?,
            Err(error) => return Err(Reason::Text(error.to_string())),
        },
    })
}

fn integer(value: &Term) -> Result<u32, Reason> {
    let Term::Integer(integer) = value else { return Err(Reason::Atom("not_integer")) };
    u32::try_from(*integer).map_err(|_| Reason::Atom("not_integer"))
}

fn is_text(value: &Term, text: &str) -> bool {
    value.as_binary().is_some_and(|bytes| bytes == text.as_bytes())
}

fn boolean(value: &Term) -> Result<bool, Reason> {
    if let Term::Integer(number @ (0 | 1)) = value {
        return Ok(*number == 1);
    }
    let text = value.as_binary().map(|text| text.to_ascii_lowercase());
    let is = |word: &str| value.is_atom(word) || text.as_deref() == Some(word.as_bytes());
    if is("true") || is("false") { Ok(is("true")) } else { Err(Reason::Atom("not_boolean")) }
}

fn quorum(value: &Term) -> Result<Quorum, Reason> {
    // In the protocol, the numbers at the top of the range stand for words. In JSON they are no quorums.
    let number = integer(value).ok().map(Quorum).filter(|quorum| quorum.symbol().is_none());
    let is_meant = |quorum: &Quorum| quorum.symbol().is_some_and(|word| is_text(value, word));
    let symbol = [Quorum::ONE, Quorum::QUORUM, Quorum::ALL].into_iter().find(is_meant);
    number.or(symbol).ok_or(Reason::Atom("not_valid_quorum"))
}

fn must_be(name: &str, what: &str) -> Reason {
    Reason::Text(format!("{name} must be {what}"))
}

fn string(name: &str, value: &Term) -> Result<Bytes, Reason> {
    value.as_binary().cloned().ok_or_else(|| must_be(name, "a string"))
}

fn replication(name: &str, value: &Term) -> Result<ReplicationMode, Reason> {
    match value {
        Term::Atom(word) if word == "true" => Ok(ReplicationMode::Both),
        Term::Atom(word) if word == "false" => Ok(ReplicationMode::Off),
        Term::Binary(word) if word == "realtime" => Ok(ReplicationMode::RealTime),
        Term::Binary(word) if word == "fullsync" => Ok(ReplicationMode::FullSync),
        _ => Err(must_be(name, "true, false, \"realtime\" or \"fullsync\"")),
    }
}

fn mod_fun(name: &str, value: &Term) -> Result<ModFun, Reason> {
    let part = |part| Object::of(value)?.get(part)?.as_binary().cloned();
    match (part("mod"), part("fun")) {
        (Some(module), Some(function)) => Ok(ModFun { module, function }),
        _ => Err(must_be(name, "{\"mod\": MODULE, \"fun\": FUNCTION}")),
    }
}

fn hooks(name: &str, value: &Term) -> Result<Vec<Hook>, Reason> {
    let hook = |hook: &Term| match Object::of(hook).and_then(|hook| hook.get("name")?.as_binary()) {
        Some(name) => Ok(Hook::Name(name.clone())),
        None => mod_fun(name, hook).map(Hook::ModFun),
    };
    let Term::List(hooks) = value else { return Err(must_be(name, "a list of hooks")) };
    hooks.iter().map(hook).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::props::BucketProps;

    #[test]
    fn what_a_bucket_shows_may_be_given_to_another() {
        let hook = Hook::ModFun(ModFun { module: "m".into(), function: "f".into() });
        let given = [
            Property::Precommit(vec![hook, Hook::Name("name".into())]),
            Property::Backend("b".into()),
            Property::R(Quorum::ALL),
            Property::SyncOnWrite(SyncOnWrite::One),
            Property::Other("colour".into(), "\"green\"".into()),
        ];
        let props = given.into_iter().fold(BucketProps::of_default_type(3), |mut props, property| {
            props.set(property);
            props
        });
        for property in props.properties() {
            let given = match &property {
                // In JSON a function is an object, and an atom is a string.
                Property::ChashKeyfun(named) | Property::Linkfun(named) => {
                    structure([("mod", &named.module), ("fun", &named.function)])
                }
                _ => match property.to_term() {
                    Term::Atom(word) if word != "true" && word != "false" => Term::Binary(word),
                    term => term,
                },
            };
            assert_eq!(Property::from_term(property.name(), given), property);
        }
    }
}
