//! With `cassandra_datacenters = "single"`, the table `settings` names the only datacenter whose servers may write.
//!
//! Leases cannot decide this, because during a network partition the other side's leases look expired.

use scylla::client::session::Session;

use super::database::Objection;
use super::driver::admin_statements::{self, LeaseRow, microseconds_since_1970};
use super::driver::connection::{ClusterOptions, Datacenters, SessionError, connect};
use super::lease::RETIRED;
use super::settings;

const SETTING: &str = "writing_datacenter";

/// Returns an objection if another datacenter is the writing one.
pub(super) async fn objection(session: &Session, options: &ClusterOptions) -> Result<Option<Objection>, SessionError> {
    let stored = settings::read(session, &options.keyspace, SETTING).await?;
    Ok(stored.filter(|name| *name != options.datacenter).map(|writing| Objection::OtherDatacenter { writing }))
}

/// Refuses a server outside the writing datacenter. The first server makes its own datacenter the writing one.
pub(super) async fn check(session: &Session, options: &ClusterOptions) -> Result<(), SessionError> {
    if settings::read(session, &options.keyspace, SETTING).await?.is_none() {
        check_idle(session, options, false).await?;
        settings::choose(session, &everywhere(options), SETTING, &options.datacenter).await?;
    }
    objection(session, options).await?.map_or(Ok(()), |objection| Err(SessionError::Unfit(objection.to_string())))
}

/// Makes this datacenter the writing one. Unless the operator accepts a loss, every datacenter must be reachable.
pub(crate) async fn take_over(options: &ClusterOptions, accepts_loss: bool) -> Result<(), SessionError> {
    let session = &connect(options).await?;
    let mode = settings::read(session, &options.keyspace, settings::DATACENTERS).await?;
    if let Some(mode) = mode.filter(|mode| mode != "single") {
        return Err(SessionError::Unfit(format!("cassandra_datacenters is {mode:?}, so every datacenter may write")));
    }
    check_idle(session, options, accepts_loss).await?;
    let scope = if accepts_loss { options.clone() } else { everywhere(options) };
    settings::choose(session, &scope, SETTING, &options.datacenter).await?;
    settings::replace(session, &scope, SETTING, &options.datacenter).await
}

/// The options with which a change of the settings waits for every datacenter.
fn everywhere(options: &ClusterOptions) -> ClusterOptions {
    ClusterOptions { datacenters: Datacenters::Local, ..options.clone() }
}

/// Checks that no server holds a lease in another datacenter.
async fn check_idle(session: &Session, options: &ClusterOptions, accepts_loss: bool) -> Result<(), SessionError> {
    for other in admin_statements::datacenters(session).into_iter().filter(|name| *name != options.datacenter) {
        let reason = match admin_statements::current_leases(session, &options.keyspace, &other).await? {
            Some(leases) if leases.iter().any(is_held) => {
                format!("servers are writing in the datacenter {other}, and only one may: stop them first")
            }
            None if !accepts_loss => format!(
                "a datacenter is unreachable, so servers may be writing in {other}. If they have stopped for good, \
                 run `ombak cassandra take-over --accept-loss`"
            ),
            _ => continue,
        };
        return Err(SessionError::Unfit(reason));
    }
    Ok(())
}

fn is_held((holder, bound, _): &LeaseRow) -> bool {
    holder.as_ref().is_some_and(|holder| *holder != RETIRED.to_be_bytes()) && *bound > microseconds_since_1970()
}
