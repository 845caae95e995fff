//! Riak's texts for refused updates of data types.

use crate::domain::cell::FieldKind;
use crate::domain::datatype::UpdateError;
use crate::support::erlang::print::binary;

/// The reason, printed as an Erlang term.
pub(crate) fn update_error(error: &UpdateError) -> String {
    match error {
        UpdateError::MemberNotPresent(member) => format!("{{precondition,{{not_present,{}}}}}", binary(member)),
        UpdateError::FieldNotPresent(field) => {
            let module = match field.kind {
                FieldKind::Counter => "riak_dt_emcntr",
                FieldKind::Set => "riak_dt_orswot",
                FieldKind::Register => "riak_dt_lwwreg",
                FieldKind::Flag => "riak_dt_od_flag",
                FieldKind::Map => "riak_dt_map",
            };
            format!("{{precondition,{{not_present,{{{},{module}}}}}}}", binary(&field.name))
        }
        UpdateError::FieldExists => error.to_string(),
        UpdateError::CounterOverflow => "counter_overflow".into(),
    }
}

/// The text for a request that fails after its write. Without it, a client might repeat the write.
pub(crate) fn applied_but(reason: &str) -> String {
    format!("the update was applied, but its result cannot be returned: {reason}")
}
