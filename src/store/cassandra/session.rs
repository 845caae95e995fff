//! The database over the network.

use std::collections::hash_map::Entry;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ahash::{HashMap, HashMapExt};
use bytes::{Buf, Bytes};
use parking_lot::{RwLock, RwLockWriteGuard};
use scylla::client::session::Session;
use scylla::cluster::metadata::Strategy;
use scylla::deserialize::row::{ColumnIterator, RawColumn};
use scylla::frame::response::result::{ColumnType, NativeType};
use scylla::response::query_result::QueryRowsResult;
use scylla::response::{PagingState, PagingStateResponse};
use scylla::serialize::SerializationError;
use scylla::serialize::row::SerializeRow;
use scylla::serialize::value::SerializeValue;
use scylla::serialize::writers::{CellWriter, WrittenCellProof};
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use scylla::statement::{Consistency as Level, Statement as Unprepared};
use scylla::value::CqlTimestamp;

use super::database::{
    Answer, Bookmark, ClockReading, Column, Consistency, Database, DatabaseError, Mutation, Objection, Page, Part,
    Partition, Query, Row, Slot, Table, Topology,
};
use super::driver::admin_statements;
use super::driver::connection::Connection;
use super::driver::errors::{Witness, strange, told};
use super::driver::health::only;
use super::driver::spurious_wakeups::without_yields;
use super::driver::transactions::{self, Decisions, at_level, is_applied};
use super::driver::values::{NO_VALUES, Values};
use super::long_names::{NAME_BYTES_KEPT, cut};
use super::objections::Objections;
use super::statements::{Statement, Value};
use crate::domain::dot::{ActorId, Time};
use crate::domain::key::DEFAULT_TYPE;
use crate::support::join::join_all;
use crate::support::telemetry::task;

pub(crate) use super::driver::connection::SessionError;
pub use super::driver::connection::{ClusterOptions, Datacenters, connect};

/// Gives a statement the options of a read or a write of rows. The driver's kinds of statements share no trait.
macro_rules! set_options {
    ($statement:ident, $level:expr, $timeout:expr, $witness:expr) => {
        $statement.set_consistency($level);
        $statement.set_request_timeout(Some($timeout));
        // All statements have timestamps, so a repetition changes nothing.
        $statement.set_is_idempotent(true);
        $statement.set_history_listener($witness.clone());
    };
}

/// How many partitions are listed at a time.
const PARTITIONS_TOGETHER: i32 = 1_000;

/// A session with the database.
pub struct CassandraSession {
    pub(super) session: Arc<Session>,
    pub(super) datacenter: String,
    datacenters: Datacenters,
    keyspaces_by_replicas: Vec<(u32, String)>,
    server_name: String,
    identity: u64,
    // Never held across an await.
    known: Arc<RwLock<Known>>,
    pub(super) decisions: Decisions,
    /// The level that reads from a quorum in every datacenter.
    pub(super) each_quorum: Level,
    objections: Objections,
    connection: Connection,
}

/// The form in which a statement is sent.
enum Sent {
    Prepared(PreparedStatement),
    Text(Unprepared),
}

/// The index of the main keyspace. It has all tables, and the objects of most bucket types.
const MAIN: usize = 0;

/// The known keyspaces, and the prepared statements.
struct Known {
    keyspaces: Vec<String>,
    /// The keyspace of each bucket type, as an index.
    of_types: HashMap<Bytes, usize>,
    /// A statement is `None` while it is being prepared.
    prepared: HashMap<(usize, Statement), Option<PreparedStatement>>,
}

impl Known {
    fn learn(&mut self, bucket_type: &Bytes, keyspace: String) -> usize {
        let place = self.keyspaces.iter().position(|known| *known == keyspace).unwrap_or(self.keyspaces.len());
        if place == self.keyspaces.len() {
            self.keyspaces.push(keyspace);
        }
        // A slice would keep all the bytes that arrived with the request.
        self.of_types.insert(Bytes::copy_from_slice(bucket_type), place);
        place
    }
}

/// The table `settings` has the keyspace of each bucket type. The name of the setting begins like this, and ends with
/// the name of the type in hexadecimal.
const KEYSPACE_OF: &str = "keyspace of ";

fn setting_of(bucket_type: &Bytes) -> String {
    bucket_type.iter().fold(KEYSPACE_OF.to_owned(), |name, byte| format!("{name}{byte:02x}"))
}

fn bucket_type_of(setting: &str) -> Option<Bytes> {
    let digits = setting.strip_prefix(KEYSPACE_OF)?;
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok()).collect()
}

impl CassandraSession {
    /// Prepares a session for the store. The caller has checked the tables, and knows the number of the cluster.
    pub(super) async fn new(
        connection: Connection,
        options: &ClusterOptions,
        identity: u64,
    ) -> Result<Self, SessionError> {
        let session = connection.session.clone();
        let decisions = Decisions::prepare(&session, &options.keyspace, options.datacenters).await?;
        let known =
            Known { keyspaces: vec![options.keyspace.clone()], of_types: HashMap::new(), prepared: HashMap::new() };
        Ok(Self {
            datacenter: options.datacenter.clone(),
            datacenters: options.datacenters,
            keyspaces_by_replicas: options.keyspaces_by_replicas.clone(),
            server_name: options.server_name.clone(),
            identity,
            known: Arc::new(RwLock::new(known)),
            decisions,
            each_quorum: admin_statements::each_quorum(&session).await?,
            objections: Objections::watch(session.clone(), options.clone(), admin_statements::release(&session).await?),
            connection,
            session,
        })
    }

    async fn setting(&self, name: &str) -> Result<Option<String>, DatabaseError> {
        let statement = &self.decisions.read_setting;
        if self.datacenters != Datacenters::Local {
            return self.read_setting(statement, name).await;
        }
        // A type's keyspace never changes, so a local value is final. A missing value may just not have arrived yet.
        match self.read_setting(&at_level(statement, Level::LocalQuorum), name).await? {
            None => self.read_setting(&at_level(statement, self.each_quorum), name).await,
            found => Ok(found),
        }
    }

    async fn read_setting(&self, statement: &PreparedStatement, name: &str) -> Result<Option<String>, DatabaseError> {
        let value = self.ask(statement, (name,)).await?.maybe_first_row::<(String,)>().map_err(strange)?;
        Ok(value.map(|(value,)| value))
    }

    fn known_mut(&self) -> RwLockWriteGuard<'_, Known> {
        // Every change is a single step, so the value is never half changed.
        self.known.write()
    }

    pub(super) fn main_keyspace(&self) -> String {
        self.known.read().keyspaces[MAIN].clone()
    }

    pub(super) async fn keyspace_name(&self, partition: &Partition) -> Result<String, DatabaseError> {
        let keyspace = self.keyspace(partition).await?;
        Ok(self.known.read().keyspaces[keyspace].clone())
    }

    /// The keyspace of a partition. It depends on the bucket type.
    async fn keyspace(&self, partition: &Partition) -> Result<usize, DatabaseError> {
        let bucket_type = match partition.key.first() {
            Some(Part::Blob(bucket_type)) if bucket_type != DEFAULT_TYPE => bucket_type,
            _ => return Ok(MAIN),
        };
        if let Some(&keyspace) = self.known.read().of_types.get(bucket_type) {
            return Ok(keyspace);
        }
        // Without a setting, the type is not in use yet. The future is large, and few requests need it.
        let Some(keyspace) = Box::pin(self.setting(&setting_of(bucket_type))).await? else { return Ok(MAIN) };
        Ok(self.known_mut().learn(bucket_type, keyspace))
    }

    /// A statement, prepared if it is ready. The driver prepares it on all nodes, and waits for each of them without a
    /// timeout. So a task does that, and meanwhile requests send the text.
    fn statement(&self, keyspace: usize, statement: Statement) -> Sent {
        let key = (keyspace, statement);
        if let Some(Some(prepared)) = self.known.read().prepared.get(&key) {
            return Sent::Prepared(prepared.clone());
        }
        let mut known = self.known_mut();
        let text = statement.text(&known.keyspaces[keyspace]);
        if let Entry::Vacant(entry) = known.prepared.entry(key) {
            entry.insert(None);
            let (session, known, text) = (self.session.clone(), self.known.clone(), text.clone());
            task::spawn("statement preparation", async move {
                let prepared = session.prepare(text).await;
                let mut known = known.write();
                match prepared {
                    Ok(prepared) => known.prepared.insert(key, Some(prepared)),
                    // The next request tries again, and reports the error for its own text.
                    Err(_) => known.prepared.remove(&key),
                };
            });
        }
        Sent::Text(Unprepared::new(text))
    }

    /// Reads the rows of a statement.
    async fn ask(
        &self,
        statement: &PreparedStatement,
        values: impl SerializeRow,
    ) -> Result<QueryRowsResult, DatabaseError> {
        let (mut statement, witness) = (statement.clone(), Witness::new());
        statement.set_history_listener(witness.clone());
        let found = self.session.execute_unpaged(&statement, values).await.map_err(|error| witness.told(error))?;
        found.into_rows_result().map_err(strange)
    }

    pub(super) fn read_at(&self, query: Query, level: Level, timeout: Duration) -> Answer<'_, Page> {
        Box::pin(async move {
            let (statement, values) = Statement::of_query(&query);
            let statement = self.statement(self.keyspace(&query.partition).await?, statement);
            let page_rows = i32::try_from(query.page_rows_max).unwrap_or(i32::MAX).max(1);
            let after = match &query.after {
                Some(Bookmark(after)) => PagingState::new_from_raw_bytes(&after[..]),
                None => PagingState::start(),
            };
            let witness = Witness::new();
            let answer = match statement {
                Sent::Prepared(mut prepared) => {
                    prepared.set_page_size(page_rows);
                    // Each statement names its columns, and their types never change.
                    prepared.set_use_cached_result_metadata(true);
                    set_options!(prepared, level, timeout, witness);
                    without_yields(pin!(self.session.execute_single_page(&prepared, values, after))).await
                }
                Sent::Text(mut text) => {
                    text.set_page_size(page_rows);
                    set_options!(text, level, timeout, witness);
                    // This is rare, so its future should not make that of every read larger.
                    Box::pin(self.session.query_single_page(text, &values as Values<'_>, after)).await
                }
            };
            let (result, next) = answer.map_err(|error| witness.told(error))?;
            let found = result.into_rows_result().map_err(strange)?;
            let mut rows = Vec::with_capacity(found.rows_num());
            for columns in found.rows::<ColumnIterator<'_, '_>>().map_err(strange)? {
                rows.push(row(query.partition.table, columns.map_err(strange)?)?);
            }
            let next = match next {
                PagingStateResponse::HasMorePages { state } => {
                    state.as_bytes_slice().map(|state| Bookmark(Bytes::copy_from_slice(state)))
                }
                PagingStateResponse::NoMorePages => None,
            };
            Ok(Page { rows, next })
        })
    }

    pub(super) async fn read_slots(
        &self,
        statement: &PreparedStatement,
        values: impl SerializeRow,
    ) -> Result<Vec<Slot>, DatabaseError> {
        let (found, mut slots) = (self.ask(statement, values).await?, Vec::new());
        for row in found.rows::<(i64, Option<Bytes>, i64, i64)>().map_err(strange)? {
            let (actor, holder, version, bound) = row.map_err(strange)?;
            slots.push(Slot {
                actor: ActorId(actor.cast_unsigned()),
                holder: holder.and_then(|holder| holder[..].try_into().ok()).map(u128::from_be_bytes),
                version: version.cast_unsigned(),
                bound: Time(bound.cast_unsigned()),
            });
        }
        Ok(slots)
    }

    pub(super) async fn read_records(
        &self,
        statement: &PreparedStatement,
    ) -> Result<(u64, Vec<(Bytes, Bytes)>), DatabaseError> {
        let found = self.ask(statement, ()).await?;
        let (mut version, mut records) = (0, Vec::new());
        for row in found.rows::<(Option<i64>, Option<Bytes>, Option<Bytes>)>().map_err(strange)? {
            let (epoch, name, value) = row.map_err(strange)?;
            version = epoch.unwrap_or_default().cast_unsigned();
            // Without records, there is one row with only the version.
            records.extend(name.zip(value));
        }
        Ok((version, records))
    }

    /// Runs a lightweight transaction. Returns whether its condition held.
    async fn decide(&self, statement: &PreparedStatement, values: impl SerializeRow) -> Result<bool, DatabaseError> {
        is_applied(self.session.execute_unpaged(statement, values).await.map_err(told)?)
    }
}

impl SerializeValue for Value<'_> {
    fn serialize<'b>(
        &self,
        column: &ColumnType,
        writer: CellWriter<'b>,
    ) -> Result<WrittenCellProof<'b>, SerializationError> {
        let number = match *self {
            Self::Blob(bytes) | Self::Part(Part::Blob(bytes)) => {
                return writer.set_value(bytes).map_err(SerializationError::new);
            }
            Self::Part(Part::Number(number)) => *number,
            Self::Parts(parts) => {
                let parts: Vec<Value> = parts.iter().map(Value::Part).collect();
                return SerializeValue::serialize(&parts, column, writer);
            }
            Self::Time(time) => time.0.cast_signed(),
        };
        // Some columns have shorter numbers.
        let bytes = number.to_be_bytes();
        let width = match column {
            ColumnType::Native(NativeType::TinyInt) => 1,
            ColumnType::Native(NativeType::SmallInt) => 2,
            _ => bytes.len(),
        };
        writer.set_value(&bytes[bytes.len() - width..]).map_err(SerializationError::new)
    }
}

fn level(consistency: Consistency) -> Level {
    match consistency {
        Consistency::One => Level::LocalOne,
        Consistency::Quorum => Level::LocalQuorum,
        Consistency::All | Consistency::AllIfHealthy => Level::All,
    }
}

fn part(column: &RawColumn<'_, '_>) -> Part {
    match column.spec.typ() {
        ColumnType::Native(NativeType::Blob) => Part::Blob(column.slice.map(|it| it.to_bytes()).unwrap_or_default()),
        _ => Part::Number(column.slice.map_or(0, |slice| number(slice.as_slice()))),
    }
}

/// A signed number of any width.
fn number(bytes: &[u8]) -> i64 {
    let start = if bytes.first().is_some_and(|&byte| byte >= 0x80) { -1 } else { 0 };
    bytes.iter().fold(start, |number, &byte| number << 8 | i64::from(byte))
}

fn row(table: Table, mut columns: ColumnIterator<'_, '_>) -> Result<Row, DatabaseError> {
    let mut next = || columns.next().ok_or_else(|| strange("a column is missing"))?.map_err(strange);
    let described = table.columns();
    let mut row = Row { key: Vec::with_capacity(described.row.len()), columns: [None, None] };
    for _ in described.row {
        row.key.push(part(&next()?));
    }
    for (stored, _) in row.columns.iter_mut().zip(described.values) {
        let (value, time) = (next()?.slice, next()?.slice);
        *stored = value.zip(time).map(|(value, time)| {
            // A slice would keep the whole answer in memory.
            let time = Time(number(time.as_slice()).cast_unsigned());
            Column { value: value.to_bytes(), time }
        });
    }
    Ok(row)
}

impl Database for CassandraSession {
    fn read(&self, query: Query, consistency: Consistency, timeout: Duration) -> Answer<'_, Page> {
        Box::pin(async move {
            let needed = match consistency {
                Consistency::AllIfHealthy => Box::pin(self.only_local_replicas(&query.partition)).await?,
                _ => Vec::new(),
            };
            let reading = self.read_at(query, level(consistency), timeout);
            self.connection.health.guard(&needed, DatabaseError::NO_NODE, reading).await
        })
    }

    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, timeout: Duration) -> Answer<'a, ()> {
        let interrupted = DatabaseError::TimedOut { wanted: 1, had: 0 };
        Box::pin(self.connection.health.guard(&[], interrupted, async move {
            let Mutation { partition, changes } = mutation;
            let keyspace = self.keyspace(partition).await?;
            let level = match consistency {
                Consistency::Quorum if self.datacenters == Datacenters::Each => Level::EachQuorum,
                consistency => level(consistency),
            };
            let statement = |change| {
                let (statement, values) = Statement::of_change(partition, change);
                (self.statement(keyspace, statement), values)
            };
            let (mut statements, values): (Vec<_>, Vec<_>) = changes.iter().map(statement).unzip();
            let witness = Witness::new();
            let answer = match &mut statements[..] {
                [] => return Ok(()),
                [Sent::Prepared(prepared)] => {
                    set_options!(prepared, level, timeout, witness);
                    without_yields(pin!(self.session.execute_unpaged(prepared, &values[0]))).await
                }
                _ => {
                    let statements = statements.into_iter().map(|statement| match statement {
                        Sent::Prepared(prepared) => prepared.into(),
                        Sent::Text(text) => text.into(),
                    });
                    let mut batch = Batch::new_with_statements(BatchType::Unlogged, statements.collect());
                    let values: Vec<_> = values.iter().map(|values| values as Values<'_>).collect();
                    set_options!(batch, level, timeout, witness);
                    without_yields(pin!(self.session.batch(&batch, &values[..]))).await
                }
            };
            answer.map(drop).map_err(|error| witness.told(error))
        }))
    }

    fn partitions(&self, table: Table, after: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        Box::pin(async move {
            // The bookmark has the number of the keyspace, and then that of the database.
            let mut after = after.map(|Bookmark(after)| after).unwrap_or_default();
            let number = if after.is_empty() { 0 } else { usize::from(after.get_u8()) };
            let further = self.keyspaces_by_replicas.iter().map(|(_, keyspace)| keyspace.clone());
            let keyspaces: Vec<String> = [self.main_keyspace()].into_iter().chain(further).collect();
            let Some(keyspace) = keyspaces.get(number) else { return Ok((Vec::new(), None)) };
            let described = table.columns();
            let columns = described.partition.join(",");
            let mut question =
                Unprepared::new(format!("SELECT DISTINCT {columns} FROM {keyspace}.{}", described.table));
            question.set_page_size(PARTITIONS_TOGETHER);
            question.set_consistency(Level::LocalQuorum);
            let state =
                if after.is_empty() { PagingState::start() } else { PagingState::new_from_raw_bytes(&after[..]) };
            let (result, next) = self.session.query_single_page(question, NO_VALUES, state).await.map_err(told)?;
            let found = result.into_rows_result().map_err(strange)?;
            let mut partitions = Vec::with_capacity(found.rows_num());
            for columns in found.rows::<ColumnIterator<'_, '_>>().map_err(strange)? {
                let key = columns.map_err(strange)?.map(|column| Ok(part(&column.map_err(strange)?)));
                partitions.push(Partition { table, key: key.collect::<Result<_, DatabaseError>>()? });
            }
            let bookmark = |number: usize, state: &[u8]| {
                let number = u8::try_from(number).unwrap_or(u8::MAX);
                Bookmark([&[number], state].concat().into())
            };
            let next = match next {
                PagingStateResponse::HasMorePages { state } => {
                    Some(bookmark(number, state.as_bytes_slice().map(|state| &state[..]).unwrap_or_default()))
                }
                PagingStateResponse::NoMorePages => (number + 1 < keyspaces.len()).then(|| bookmark(number + 1, &[])),
            };
            Ok((partitions, next))
        })
    }

    fn replicas<'a>(&'a self, partition: &'a Partition) -> Answer<'a, Option<u32>> {
        Box::pin(async move {
            let keyspace = self.keyspace(partition).await?;
            let state = self.session.get_cluster_state();
            let strategy =
                state.get_keyspace(&self.known.read().keyspaces[keyspace]).map(|keyspace| &keyspace.strategy);
            let Some(Strategy::NetworkTopologyStrategy { datacenter_repfactors }) = strategy else { return Ok(None) };
            Ok(datacenter_repfactors.get(&self.datacenter).and_then(|&replicas| replicas.try_into().ok()))
        })
    }

    fn topology(&self) -> Option<&dyn Topology> {
        if self.datacenters == Datacenters::Local { Some(self) } else { None }
    }

    fn writing_datacenters(&self) -> Option<&dyn Topology> {
        if self.datacenters == Datacenters::Single { None } else { Some(self) }
    }

    fn objection(&self) -> Option<Objection> {
        self.objections.current()
    }

    fn is_cut_off(&self) -> bool {
        self.connection.health.is_cut_off()
    }

    fn identity(&self) -> Answer<'_, u64> {
        Box::pin(async { Ok(self.identity) })
    }

    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> Answer<'a, ()> {
        Box::pin(async move {
            let of_replicas = self.keyspaces_by_replicas.iter().find(|(count, _)| *count == replicas);
            let keyspace = match of_replicas {
                Some((_, keyspace)) => keyspace.clone(),
                None => self.main_keyspace(),
            };
            let setting = setting_of(&cut(bucket_type, NAME_BYTES_KEPT));
            // An earlier choice stays.
            self.decide(&self.decisions.make_setting, (&setting, keyspace)).await?;
            if self.datacenters == Datacenters::Local {
                // Read repair copies the choice to every datacenter before the type becomes active.
                self.read_setting(&at_level(&self.decisions.read_setting, self.each_quorum), &setting).await?;
            }
            Ok(())
        })
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        Box::pin(async move {
            let main = self.main_keyspace();
            let settings = self.session.query_unpaged(format!("SELECT name FROM {main}.settings"), NO_VALUES).await;
            let settings = settings.map_err(told)?.into_rows_result().map_err(strange)?;
            let mut types = vec![Bytes::from_static(DEFAULT_TYPE)];
            for setting in settings.rows::<(String,)>().map_err(strange)? {
                types.extend(bucket_type_of(&setting.map_err(strange)?.0));
            }
            Ok(types)
        })
    }

    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool> {
        Box::pin(async move {
            let holder = holder.to_be_bytes();
            let ttl_s = lifetime.as_secs_f64().ceil() as i32;
            if renews {
                return self.decide(&self.decisions.renew_claim, (ttl_s, &holder[..], &claimed[..], &holder[..])).await;
            }
            let answer = self.session.execute_unpaged(&self.decisions.claim, (&claimed[..], &holder[..], ttl_s)).await;
            let answer = answer.map_err(told)?.into_rows_result().map_err(strange)?;
            let mut columns = answer.first_row::<ColumnIterator<'_, '_>>().map_err(strange)?;
            // An earlier attempt may have succeeded although its answer was lost.
            Ok(columns.any(|column| {
                let column = column.ok().and_then(|column| Some((column.spec.name(), column.slice?.as_slice())));
                column == Some(("[applied]", &[1])) || column == Some(("holder", &holder))
            }))
        })
    }

    fn appears_claimed<'a>(&'a self, claimed: &'a Bytes) -> Answer<'a, bool> {
        Box::pin(async move {
            let answer = self.session.execute_unpaged(&self.decisions.read_claim, (&claimed[..],)).await;
            Ok(answer.map_err(told)?.into_rows_result().map_err(strange)?.rows_num() > 0)
        })
    }

    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()> {
        Box::pin(async move {
            self.decide(&self.decisions.give_up, (&claimed[..], &holder.to_be_bytes()[..])).await.map(drop)
        })
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        Box::pin(async move {
            let state = self.session.get_cluster_state();
            let nodes = state.get_nodes_info().iter().filter(|node| node.is_connected());
            let readings = nodes.map(async |node| {
                let mut question = self.decisions.read_clock.clone();
                question.set_load_balancing_policy(Some(only(node)));
                let (asked, since) = (SystemTime::now(), Instant::now());
                let answer = self.session.execute_unpaged(&question, ()).await.ok()?;
                let (CqlTimestamp(node_ms),) = answer.into_rows_result().ok()?.first_row().ok()?;
                let round_trip = since.elapsed();
                let here = (asked + round_trip / 2).duration_since(UNIX_EPOCH).ok()?;
                // The answer has whole milliseconds, so on average the clock is half a millisecond ahead of it.
                let ahead_us = node_ms * 1000 + 500 - i64::try_from(here.as_micros()).ok()?;
                Some(ClockReading { ahead_us, round_trip })
            });
            // Nodes that do not answer are left out.
            Ok(join_all(readings).await.into_iter().flatten().collect())
        })
    }

    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>> {
        Box::pin(async move {
            Ok(self.read_slots(&self.decisions.read_slot, (&self.datacenter, number.cast_signed())).await?.pop())
        })
    }

    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool> {
        Box::pin(async move {
            let (actor, version) = (slot.actor.0.cast_signed(), slot.version.cast_signed());
            let holder = slot.holder.map(|holder| holder.to_be_bytes().to_vec());
            let bound = slot.bound.0.cast_signed();
            let (name, datacenter, number) = (&self.server_name, &self.datacenter, number.cast_signed());
            match since.map(u64::cast_signed) {
                None => {
                    let values = (actor, holder, version, bound, name, datacenter, number);
                    self.decide(&self.decisions.make_slot, values).await
                }
                Some(since) => {
                    let values = (actor, holder, version, bound, name, datacenter, number, since);
                    self.decide(&self.decisions.change_slot, values).await
                }
            }
        })
    }

    fn records_version(&self) -> Answer<'_, u64> {
        Box::pin(async move {
            let found = self.ask(&self.decisions.read_version, ()).await?;
            let version = found.maybe_first_row::<(Option<i64>,)>().map_err(strange)?;
            Ok(version.and_then(|(version,)| version).unwrap_or_default().cast_unsigned())
        })
    }

    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        Box::pin(async move {
            let records = self.read_records(&self.decisions.read_records).await?;
            if self.datacenters == Datacenters::Local {
                // Read repair completes the copy that each datacenter falls back to during a network partition.
                self.ask(&at_level(&self.decisions.read_records, self.each_quorum), ()).await?;
            }
            Ok(records)
        })
    }

    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool> {
        Box::pin(async move {
            let Decisions { raise_version, put_record, remove_record, .. } = &self.decisions;
            let mut batch = transactions::batch(self.datacenters);
            batch.append_statement(raise_version.clone());
            let versions = (version.cast_signed(), since.cast_signed());
            let result = match value {
                Some(value) => {
                    batch.append_statement(put_record.clone());
                    self.session.batch(&batch, &[&versions as Values<'_>, &(&name[..], &value[..])][..]).await
                }
                None => {
                    batch.append_statement(remove_record.clone());
                    self.session.batch(&batch, &[&versions as Values<'_>, &(&name[..],)][..]).await
                }
            };
            is_applied(result.map_err(told)?)
        })
    }
}
