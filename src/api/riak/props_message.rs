//! Converts bucket properties between messages and the domain.

use bytes::Bytes;

use crate::api::pbc::message::generated::RpbBucketProps;
use crate::api::pbc::message::generated::rpb_bucket_props::RpbReplMode;
use crate::api::pbc::message::generated::{RpbCommitHook, RpbModFun};
use crate::domain::props::{
    AAE_TREE_EXCLUDE, BucketProps, Hook, ModFun, Property, PropsChange, ReplicationMode, SyncOnWrite,
};
use crate::domain::quorum::Quorum;
use crate::support::erlang::Term;

/// A missing or unknown part of a message with properties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Defect {
    #[error("an unknown replication mode")]
    UnknownReplication,
    #[error("a function in the bucket properties must specify both a module and a function name")]
    HalfFunction,
}

/// The changes of properties that a message asks for.
pub(crate) fn from_message(message: RpbBucketProps) -> Result<PropsChange, Defect> {
    let mut properties = Vec::new();
    let mut take = |property: Option<Property>| properties.extend(property);
    // The order is that of `Property`. Riak reports errors in the reverse order.
    take(message.n_val.map(Property::NVal));
    take(message.old_vclock.map(Property::OldVclock));
    take(message.young_vclock.map(Property::YoungVclock));
    take(message.big_vclock.map(Property::BigVclock));
    take(message.small_vclock.map(Property::SmallVclock));
    take(message.hll_precision.map(Property::HllPrecision));
    take(message.allow_mult.map(Property::AllowMult));
    take(message.last_write_wins.map(Property::LastWriteWins));
    take(message.basic_quorum.map(Property::BasicQuorum));
    take(message.notfound_ok.map(Property::NotfoundOk));
    take(message.search.map(Property::Search));
    take(message.consistent.map(Property::Consistent));
    take(message.write_once.map(Property::WriteOnce));
    take((message.has_precommit == Some(true)).then(|| Property::Precommit(hooks(message.precommit))));
    take((message.has_postcommit == Some(true)).then(|| Property::Postcommit(hooks(message.postcommit))));
    take(message.chash_keyfun.map(whole_mod_fun).transpose()?.map(Property::ChashKeyfun));
    take(message.linkfun.map(whole_mod_fun).transpose()?.map(Property::Linkfun));
    take(message.backend.map(detached).map(Property::Backend));
    take(message.search_index.map(detached).map(Property::SearchIndex));
    take(message.pr.map(Quorum).map(Property::Pr));
    take(message.r.map(Quorum).map(Property::R));
    take(message.w.map(Quorum).map(Property::W));
    take(message.pw.map(Quorum).map(Property::Pw));
    take(message.dw.map(Quorum).map(Property::Dw));
    take(message.rw.map(Quorum).map(Property::Rw));
    if let Some(number) = message.repl {
        let mode = RpbReplMode::try_from(number).map_err(|_| Defect::UnknownReplication)?;
        take(Some(Property::Repl(match mode {
            RpbReplMode::False => ReplicationMode::Off,
            RpbReplMode::Realtime => ReplicationMode::RealTime,
            RpbReplMode::Fullsync => ReplicationMode::FullSync,
            RpbReplMode::True => ReplicationMode::Both,
        })));
    }
    take(message.datatype.map(detached).map(Property::Datatype));
    take(message.node_confirms.map(Quorum).map(Property::NodeConfirms));
    take(message.sync_on_write.map(|word| Property::from_term("sync_on_write", Term::Binary(word))));
    take(message.aae_tree_exclude.map(|is_so| Property::Other(AAE_TREE_EXCLUDE.to_owned(), is_so.to_string())));
    Ok(PropsChange { properties })
}

/// A copy to be kept. A slice would keep the whole frame in memory for as long as the bucket has properties.
pub(crate) fn detached(bytes: Bytes) -> Bytes {
    Bytes::copy_from_slice(&bytes)
}

/// The message with which clients see the properties (`riak-behaviour.md#bucket-properties`).
pub(crate) fn to_message(props: &BucketProps) -> RpbBucketProps {
    let mut message =
        RpbBucketProps { has_precommit: Some(true), has_postcommit: Some(true), ..RpbBucketProps::default() };
    for property in props.properties() {
        match property {
            Property::NVal(value) => message.n_val = Some(value),
            Property::OldVclock(value) => message.old_vclock = Some(value),
            Property::YoungVclock(value) => message.young_vclock = Some(value),
            Property::BigVclock(value) => message.big_vclock = Some(value),
            Property::SmallVclock(value) => message.small_vclock = Some(value),
            Property::HllPrecision(value) => message.hll_precision = Some(value),
            Property::AllowMult(value) => message.allow_mult = Some(value),
            Property::LastWriteWins(value) => message.last_write_wins = Some(value),
            Property::BasicQuorum(value) => message.basic_quorum = Some(value),
            Property::NotfoundOk(value) => message.notfound_ok = Some(value),
            Property::Search(value) => message.search = Some(value),
            Property::Consistent(value) => message.consistent = Some(value),
            Property::WriteOnce(value) => message.write_once = Some(value),
            Property::Precommit(hooks) => message.precommit = hooks.into_iter().map(hook_message).collect(),
            Property::Postcommit(hooks) => message.postcommit = hooks.into_iter().map(hook_message).collect(),
            Property::ChashKeyfun(modfun) => message.chash_keyfun = Some(mod_fun_message(modfun)),
            Property::Linkfun(modfun) => message.linkfun = Some(mod_fun_message(modfun)),
            Property::Backend(name) => message.backend = Some(name),
            Property::SearchIndex(name) => message.search_index = Some(name),
            Property::Pr(quorum) => message.pr = Some(quorum.0),
            Property::R(quorum) => message.r = Some(quorum.0),
            Property::W(quorum) => message.w = Some(quorum.0),
            Property::Pw(quorum) => message.pw = Some(quorum.0),
            Property::Dw(quorum) => message.dw = Some(quorum.0),
            Property::Rw(quorum) => message.rw = Some(quorum.0),
            Property::Repl(mode) => message.repl = Some(replication_message(mode).into()),
            Property::Datatype(name) => message.datatype = Some(name),
            // These are set below, or have no field in the message.
            Property::DvvEnabled(_)
            | Property::NodeConfirms(_)
            | Property::SyncOnWrite(_)
            | Property::StatTracked(_)
            | Property::ExpireAfterMs(_)
            | Property::ExpireAtField(_)
            | Property::Indexes(_)
            | Property::ChangesRetentionMs(_)
            | Property::Other(..)
            | Property::Unfit(_) => {}
        }
    }
    // Riak 3.2 lacks these three fields, so they are sent only if one of them differs from its default.
    message.aae_tree_exclude = props.extensions.inert.get(AAE_TREE_EXCLUDE).and_then(|value| value.parse().ok());
    if (props.node_confirms, props.sync_on_write, message.aae_tree_exclude) != (0, SyncOnWrite::Backend, None) {
        message.node_confirms = Some(props.node_confirms);
        message.sync_on_write = Some(props.sync_on_write.name().into());
    }
    message
}

fn replication_message(mode: ReplicationMode) -> RpbReplMode {
    match mode {
        ReplicationMode::Off => RpbReplMode::False,
        ReplicationMode::RealTime => RpbReplMode::Realtime,
        ReplicationMode::FullSync => RpbReplMode::Fullsync,
        ReplicationMode::Both => RpbReplMode::True,
    }
}

/// As in Riak, a hook without any name is dropped, and a function takes precedence over a name. A missing part of a
/// function becomes `undefined`, and then writes fail.
fn hooks(messages: Vec<RpbCommitHook>) -> Vec<Hook> {
    let part = |part: Option<Bytes>| part.map_or(Bytes::from_static(b"undefined"), detached);
    let hook = |hook: RpbCommitHook| match (hook.modfun, hook.name) {
        (Some(RpbModFun { module, function }), _) => {
            Some(Hook::ModFun(ModFun { module: part(module), function: part(function) }))
        }
        (None, Some(name)) => Some(Hook::Name(detached(name))),
        (None, None) => None,
    };
    messages.into_iter().filter_map(hook).collect()
}

fn whole_mod_fun(message: RpbModFun) -> Result<ModFun, Defect> {
    match message {
        RpbModFun { module: Some(module), function: Some(function) } => {
            Ok(ModFun { module: detached(module), function: detached(function) })
        }
        _ => Err(Defect::HalfFunction),
    }
}

fn hook_message(hook: Hook) -> RpbCommitHook {
    match hook {
        Hook::ModFun(modfun) => RpbCommitHook { modfun: Some(mod_fun_message(modfun)), name: None },
        Hook::Name(name) => RpbCommitHook { modfun: None, name: Some(name) },
    }
}

fn mod_fun_message(modfun: ModFun) -> RpbModFun {
    RpbModFun { module: Some(modfun.module), function: Some(modfun.function) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::datatype::DataType;

    #[test]
    fn what_get_returns_may_be_set_again() {
        let datatype = Property::Datatype(DataType::Hll.name().into());
        let types = [
            (BucketProps::of_default_type(3), true),
            (BucketProps::of_new_type(3), false),
            (BucketProps::created(3, PropsChange { properties: vec![datatype] }).unwrap(), false),
            (BucketProps::created(3, PropsChange { properties: vec![Property::WriteOnce(true)] }).unwrap(), false),
        ];
        for (props, is_default) in types {
            let change = from_message(to_message(&props)).unwrap();
            assert_eq!(props.changed(change, is_default), Ok(props));
        }
    }

    #[test]
    fn functions_that_lack_a_part() {
        let half = || RpbModFun { module: Some("m".into()), function: None };
        for props in [
            RpbBucketProps { chash_keyfun: Some(half()), ..RpbBucketProps::default() },
            RpbBucketProps { linkfun: Some(half()), ..RpbBucketProps::default() },
        ] {
            assert!(from_message(props).is_err());
        }
        let precommit = vec![RpbCommitHook { modfun: Some(half()), name: None }];
        let props = RpbBucketProps { precommit, has_precommit: Some(true), ..RpbBucketProps::default() };
        let hook = Hook::ModFun(ModFun { module: "m".into(), function: "undefined".into() });
        assert_eq!(from_message(props).unwrap().properties, [Property::Precommit(vec![hook])]);
    }

    #[test]
    fn an_unknown_replication_mode_is_refused() {
        assert!(from_message(RpbBucketProps { repl: Some(9), ..RpbBucketProps::default() }).is_err());
    }
}
