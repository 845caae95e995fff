//! The statements of lightweight transactions, and their levels.

use std::time::Duration;

use scylla::client::session::Session;
use scylla::deserialize::row::ColumnIterator;
use scylla::errors::PrepareError;
use scylla::response::query_result::QueryResult;
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use scylla::statement::{Consistency as Level, SerialConsistency};

use super::connection::Datacenters;
use super::errors::strange;
use crate::store::cassandra::database::DatabaseError;

/// The timeout of lightweight transactions. They take several round trips among the replicas.
const DECISION_TIMEOUT: Duration = Duration::from_secs(3);
/// A request waits for a claim, so a failed node must not hold it up for long. Claims are safe to repeat.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(800);
/// A node's clock is of no use if the answer takes longer.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The levels of a transaction among the servers of these datacenters: for its write, and for its condition.
fn levels(datacenters: Datacenters) -> (Level, SerialConsistency) {
    match datacenters {
        Datacenters::Single => (Level::LocalQuorum, SerialConsistency::LocalSerial),
        Datacenters::Each | Datacenters::Local => (Level::Quorum, SerialConsistency::Serial),
    }
}

/// The levels of a transaction that changes records or settings. With `local`, every datacenter must have an acknowledged
/// change, because its servers use their local copy during a network partition.
pub(in crate::store::cassandra) fn metadata_levels(datacenters: Datacenters) -> (Level, SerialConsistency) {
    let (level, serial) = levels(datacenters);
    (if datacenters == Datacenters::Local { Level::EachQuorum } else { level }, serial)
}

/// A copy of a statement with another consistency level.
pub(in crate::store::cassandra) fn at_level(statement: &PreparedStatement, level: Level) -> PreparedStatement {
    let mut statement = statement.clone();
    statement.set_consistency(level);
    statement
}

/// An empty batch for a transaction. The levels of the statements in a batch have no effect.
pub(in crate::store::cassandra) fn batch(datacenters: Datacenters) -> Batch {
    let (level, serial) = metadata_levels(datacenters);
    let mut batch = Batch::new(BatchType::Unlogged);
    batch.set_consistency(level);
    batch.set_serial_consistency(Some(serial));
    batch.set_request_timeout(Some(DECISION_TIMEOUT));
    batch
}

/// The statements of lightweight transactions, and the one that reads the clock of a node.
pub(in crate::store::cassandra) struct Decisions {
    pub(in crate::store::cassandra) read_clock: PreparedStatement,
    pub(in crate::store::cassandra) read_slot: PreparedStatement,
    pub(in crate::store::cassandra) read_slots: PreparedStatement,
    pub(in crate::store::cassandra) make_slot: PreparedStatement,
    pub(in crate::store::cassandra) change_slot: PreparedStatement,
    pub(in crate::store::cassandra) read_version: PreparedStatement,
    pub(in crate::store::cassandra) read_records: PreparedStatement,
    pub(in crate::store::cassandra) raise_version: PreparedStatement,
    pub(in crate::store::cassandra) put_record: PreparedStatement,
    pub(in crate::store::cassandra) remove_record: PreparedStatement,
    pub(in crate::store::cassandra) read_setting: PreparedStatement,
    pub(in crate::store::cassandra) make_setting: PreparedStatement,
    pub(in crate::store::cassandra) claim: PreparedStatement,
    pub(in crate::store::cassandra) renew_claim: PreparedStatement,
    pub(in crate::store::cassandra) read_claim: PreparedStatement,
    pub(in crate::store::cassandra) give_up: PreparedStatement,
}

impl Decisions {
    pub(in crate::store::cassandra) async fn prepare(
        session: &Session,
        keyspace: &str,
        datacenters: Datacenters,
    ) -> Result<Self, PrepareError> {
        let prepare = async |text: &str, is_read: bool| {
            // Leases are decided within a datacenter, because each datacenter has its own.
            let (level, serial) = levels(if text.contains(" ks.leases ") { Datacenters::Single } else { datacenters });
            let is_brief = text.contains(" ks.claims ") && datacenters == Datacenters::Single;
            let text = text.replace(" ks.", &format!(" {keyspace}."));
            let mut statement = session.prepare(text).await?;
            statement.set_request_timeout(Some(if is_brief { CLAIM_TIMEOUT } else { DECISION_TIMEOUT }));
            statement.set_serial_consistency(Some(serial));
            // A read at this level completes transactions that were interrupted.
            statement.set_consistency(match serial {
                _ if !is_read => level,
                SerialConsistency::LocalSerial => Level::LocalSerial,
                SerialConsistency::Serial => Level::Serial,
            });
            statement.set_is_idempotent(is_read);
            Ok::<_, PrepareError>(statement)
        };
        let (decided, changed) = (async |text| prepare(text, true).await, async |text| prepare(text, false).await);
        let mut read_clock = session.prepare("SELECT currentTimestamp() FROM system.local").await?;
        read_clock.set_request_timeout(Some(CLOCK_TIMEOUT));
        read_clock.set_consistency(Level::One);
        // Every server reads this each second. A serial read would compete with those who change the records.
        let mut read_version = decided("SELECT epoch FROM ks.records WHERE scope = 'all' LIMIT 1").await?;
        read_version.set_consistency(Level::LocalQuorum);
        // Many requests may read the same setting at once, and serial reads would compete. A type is used only after its
        // setting was written to more than half of the replicas.
        let mut read_setting = decided("SELECT value FROM ks.settings WHERE name = ?").await?;
        read_setting.set_consistency(levels(datacenters).0);
        let mut read_claim = decided("SELECT holder FROM ks.claims WHERE id = ?").await?;
        read_claim.set_consistency(Level::LocalQuorum);
        Ok(Self {
            read_clock,
            read_slot: decided("SELECT actor, holder, seq, bound FROM ks.leases WHERE dc = ? AND slot = ?").await?,
            read_slots: decided("SELECT actor, holder, seq, bound FROM ks.leases WHERE dc = ? AND slot IN ?").await?,
            make_slot: changed(
                "INSERT INTO ks.leases (actor, holder, seq, bound, address, dc, slot) \
                 VALUES (?, ?, ?, ?, ?, ?, ?) IF NOT EXISTS",
            )
            .await?,
            change_slot: changed(
                "UPDATE ks.leases SET actor = ?, holder = ?, seq = ?, bound = ?, address = ? \
                 WHERE dc = ? AND slot = ? IF seq = ?",
            )
            .await?,
            read_version,
            read_records: decided("SELECT epoch, name, value FROM ks.records WHERE scope = 'all'").await?,
            raise_version: changed("UPDATE ks.records SET epoch = ? WHERE scope = 'all' IF epoch = ?").await?,
            put_record: changed("INSERT INTO ks.records (scope, name, value) VALUES ('all', ?, ?)").await?,
            remove_record: changed("DELETE FROM ks.records WHERE scope = 'all' AND name = ?").await?,
            read_setting,
            make_setting: changed("INSERT INTO ks.settings (name, value) VALUES (?, ?) IF NOT EXISTS").await?,
            claim: changed("INSERT INTO ks.claims (id, holder) VALUES (?, ?) IF NOT EXISTS USING TTL ?").await?,
            renew_claim: changed("UPDATE ks.claims USING TTL ? SET holder = ? WHERE id = ? IF holder = ?").await?,
            read_claim,
            give_up: changed("DELETE FROM ks.claims WHERE id = ? IF holder = ?").await?,
        })
    }
}

/// Whether the condition of a lightweight transaction held. The first column of the answer says so.
pub(in crate::store::cassandra) fn is_applied(result: QueryResult) -> Result<bool, DatabaseError> {
    let rows = result.into_rows_result().map_err(strange)?;
    let mut row = rows.first_row::<ColumnIterator<'_, '_>>().map_err(strange)?;
    let applied = row.next().and_then(Result::ok).and_then(|column| column.slice);
    Ok(applied.is_some_and(|applied| applied.as_slice() == [1]))
}

#[cfg(test)]
#[test]
fn changes_of_records_are_decided_among_all_datacenters_that_write() {
    let of = |datacenters| (batch(datacenters).get_consistency(), batch(datacenters).get_serial_consistency());
    assert_eq!(of(Datacenters::Single), (Some(Level::LocalQuorum), Some(SerialConsistency::LocalSerial)));
    assert_eq!(of(Datacenters::Each), (Some(Level::Quorum), Some(SerialConsistency::Serial)));
    assert_eq!(of(Datacenters::Local), (Some(Level::EachQuorum), Some(SerialConsistency::Serial)));
}
