//! Lists the slots of servers, and retires them. See `lease` for what a slot is.

use std::time::Duration;

use super::database::{Database, Slot};
use super::driver::admin_statements::{self, LeaseRow, microseconds_since_1970};
use super::driver::connection::{ClusterOptions, connect_locally};
use super::lease::{RETIRED, next_version};
use super::setup::{self, SetupError};
use crate::domain::dot::Time;

/// In the table `leases`, this stands between the name of a server and its place.
pub(crate) const PLACE_FOLLOWS: &str = " on ";

/// A slot as people see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SlotState {
    pub datacenter: String,
    /// Its number there.
    pub number: u32,
    /// The name of the server that has changed the slot last. If another server has the same name, it is followed by the
    /// place where the server runs.
    pub server: String,
    /// What the slot is used for.
    pub usage: Usage,
    /// How far the last time that the actor may have used is in the future. The next server begins after this time.
    pub ahead: Duration,
}

/// What a slot is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    /// A server writes as its actor.
    Held,
    /// Any server may take it.
    Free,
    /// No server takes it any more.
    Retired,
}

impl Usage {
    /// The word for it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Free => "free",
            Self::Retired => "retired",
        }
    }
}

/// All slots of the cluster, in their order.
pub(crate) async fn slots(options: &ClusterOptions) -> Result<Vec<SlotState>, SetupError> {
    Ok(list(options).await?.0)
}

/// Like [`slots`], but also returns the datacenters for which only a possibly outdated local copy could be read.
pub(crate) async fn list(options: &ClusterOptions) -> Result<(Vec<SlotState>, Vec<String>), SetupError> {
    let session = connect_locally(options).await?;
    let (mut slots, mut outdated) = (Vec::new(), Vec::new());
    for datacenter in admin_statements::datacenters(&session) {
        let mut leases = admin_statements::leases(&session, &options.keyspace, &datacenter).await?;
        if datacenter != options.datacenter {
            match admin_statements::current_leases(&session, &options.keyspace, &datacenter).await? {
                Some(current) => leases = current,
                None => outdated.push(datacenter.clone()),
            }
        }
        slots.extend((0..).zip(leases).map(|(number, lease)| state(&datacenter, number, lease)));
    }
    let servers: Vec<String> = slots.iter().map(|slot| slot.server.clone()).collect();
    for slot in &mut slots {
        slot.server = short_name(&slot.server, &servers).to_owned();
    }
    Ok((slots, outdated))
}

fn state(datacenter: &str, number: u32, (holder, bound, server): LeaseRow) -> SlotState {
    let ahead = Duration::from_micros(bound.saturating_sub(microseconds_since_1970()).max(0).cast_unsigned());
    let usage = match holder {
        Some(holder) if holder == RETIRED.to_be_bytes() => Usage::Retired,
        Some(_) if !ahead.is_zero() => Usage::Held,
        _ => Usage::Free,
    };
    SlotState { datacenter: datacenter.to_owned(), number, server: server.unwrap_or_default(), usage, ahead }
}

/// The name of a server without its place, if that tells it from all others.
fn short_name<'a>(server: &'a str, all: &[String]) -> &'a str {
    fn name(server: &str) -> &str {
        server.split_once(PLACE_FOLLOWS).map_or(server, |(name, _)| name)
    }
    if all.iter().any(|other| other != server && name(other) == name(server)) { server } else { name(server) }
}

/// Retires a slot of this datacenter, so that no server takes it again. If a server has it, that server takes another one
/// within some seconds. Returns `false` if there is no such slot, or a server has just changed it.
pub(crate) async fn retire(options: &ClusterOptions, number: u32) -> Result<bool, SetupError> {
    let session = setup::open(options).await?;
    let Some(slot) = session.slot(number).await? else { return Ok(false) };
    let (version, bound) = (next_version(&session, slot.version), Time(i64::MAX.cast_unsigned()));
    let retired = Slot { holder: Some(RETIRED), version, bound, ..slot };
    Ok(session.put_slot(number, Some(slot.version), &retired).await?)
}
