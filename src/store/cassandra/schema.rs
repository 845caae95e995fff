//! The tables: their columns and options, the statements that create them, and the check of existing tables.

use std::collections::BTreeSet;

use crate::support::sorting::CollectTree;

/// The release of the database, as far as tables differ by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Cassandra 4.
    Cassandra4,
    /// Cassandra 5 and later.
    Cassandra5,
    /// ScyllaDB.
    Scylla,
}

/// Why a table that does not exist cannot be used.
pub(super) const MISSING: &str = "it is missing";

/// After this time, a read also asks another replica. The default adapts to recent reads, and begins at 2.5 seconds.
pub(super) const SPECULATIVE_RETRY: &str = "speculative_retry = '50ms'";

/// The version of the tables. A server works on no other.
pub(crate) const SCHEMA_VERSION: u32 = 1;

/// A keyspace with the tables, and the settings that its servers share.
#[derive(Clone, Debug)]
pub struct Schema<'a> {
    pub keyspace: &'a str,
    /// The number of replicas in each datacenter, such as `'dc1': 3`.
    pub replication: &'a str,
    /// Further keyspaces for objects, each with its number of replicas in these datacenters.
    pub keyspaces_by_replicas: &'a [(u32, String)],
    /// Names and numbers for the table `settings`. A server with other numbers does not start.
    pub settings: &'a [(&'static str, u64)],
    /// A random number that identifies this cluster.
    pub identity: u64,
}

/// The definition of a table.
struct Shape {
    name: &'static str,
    /// Names and types.
    columns: &'static [(&'static str, &'static str)],
    partition: &'static [&'static str],
    /// The clustering columns, in whose order rows are stored.
    row: &'static [&'static str],
    /// Whether servers write its rows under timestamps of their own. Every keyspace has these tables. The others are
    /// written only with lightweight transactions, and only the main keyspace has them.
    is_timed: bool,
}

const SHAPES: &[Shape] = &[
    Shape {
        name: "objects",
        columns: &[
            ("bucket_type", "blob"),
            ("bucket", "blob"),
            ("key", "blob"),
            ("s", "tinyint"),
            ("a", "bigint"),
            ("p", "blob"),
            ("v", "blob"),
            ("m", "blob"),
        ],
        partition: &["bucket_type", "bucket", "key"],
        row: &["s", "a", "p"],
        is_timed: true,
    },
    Shape {
        name: "names",
        columns: &[
            ("bucket_type", "blob"),
            ("bucket", "blob"),
            ("shard", "smallint"),
            ("key", "blob"),
            ("a", "bigint"),
            ("w", "blob"),
            ("d", "blob"),
        ],
        partition: &["bucket_type", "bucket", "shard"],
        row: &["key", "a"],
        is_timed: true,
    },
    Shape {
        name: "buckets",
        columns: &[("bucket_type", "blob"), ("bucket", "blob"), ("a", "bigint"), ("w", "blob")],
        partition: &["bucket_type"],
        row: &["bucket", "a"],
        is_timed: true,
    },
    Shape {
        name: "terms",
        columns: &[
            ("bucket_type", "blob"),
            ("bucket", "blob"),
            ("idx", "blob"),
            ("shard", "smallint"),
            ("term", "blob"),
            ("key", "blob"),
            ("a", "bigint"),
            ("w", "blob"),
        ],
        partition: &["bucket_type", "bucket", "idx", "shard"],
        row: &["term", "key", "a"],
        is_timed: true,
    },
    Shape {
        name: "records",
        columns: &[("scope", "text"), ("epoch", "bigint static"), ("name", "blob"), ("value", "blob")],
        partition: &["scope"],
        row: &["name"],
        is_timed: false,
    },
    Shape {
        name: "leases",
        columns: &[
            ("dc", "text"),
            ("slot", "int"),
            ("actor", "bigint"),
            ("holder", "blob"),
            ("seq", "bigint"),
            ("bound", "bigint"),
            ("address", "text"),
        ],
        partition: &["dc", "slot"],
        row: &[],
        is_timed: false,
    },
    Shape {
        name: "settings",
        columns: &[("name", "text"), ("value", "text")],
        partition: &["name"],
        row: &[],
        is_timed: false,
    },
    Shape {
        name: "claims",
        columns: &[("id", "blob"), ("holder", "blob")],
        partition: &["id"],
        row: &[],
        is_timed: false,
    },
];

impl Shape {
    fn statement(&self, keyspace: &str, options: &str) -> String {
        let columns: String = self.columns.iter().map(|(name, kind)| format!("  {name} {kind},\n")).collect();
        let key: Vec<_> = [format!("({})", self.partition.join(", "))]
            .into_iter()
            .chain(self.row.iter().map(|&column| column.to_owned()))
            .collect();
        let with = if self.is_timed { format!("{options}\n  AND ") } else { String::new() };
        format!(
            "CREATE TABLE IF NOT EXISTS {keyspace}.{} (\n{columns}  PRIMARY KEY ({})\n) WITH {with}{SPECULATIVE_RETRY}",
            self.name,
            key.join(", ")
        )
    }

    /// Its columns in the form of [`column_text`].
    fn columns(&self) -> BTreeSet<String> {
        let place = |of: &[&str], name: &str| of.iter().position(|&column| column == name);
        let columns = self.columns.iter().map(|&(name, kind)| {
            let (kind, is_static) = kind.strip_suffix(" static").map_or((kind, false), |kind| (kind, true));
            let (role, place) = match (place(self.partition, name), place(self.row, name)) {
                (Some(place), _) => ("partition_key", place),
                (_, Some(place)) => ("clustering", place),
                _ if is_static => ("static", 0),
                _ => ("regular", 0),
            };
            column_text(name, kind, role, place, role == "clustering")
        });
        columns.collect_tree()
    }
}

/// Describes a column for comparison: its name, its type, its role and place in the key, and whether its order is
/// ascending.
fn column_text(name: &str, kind: &str, role: &str, place: usize, is_rising: bool) -> String {
    format!("{name} {kind} {role} {place} {is_rising}")
}

pub(super) fn has_table(name: &str) -> bool {
    SHAPES.iter().any(|shape| shape.name == name)
}

/// The tables of the main keyspace, or of a further one.
fn shapes(is_main: bool) -> impl Iterator<Item = &'static Shape> {
    SHAPES.iter().filter(move |shape| is_main || shape.is_timed)
}

/// A column in `system_schema.columns`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FoundColumn {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) role: String,
    /// Its place in the key. It is -1 for columns outside the key.
    pub(super) place: i32,
    pub(super) order: String,
}

/// A table in `system_schema.tables`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FoundTable {
    pub(super) name: String,
    pub(super) gc_grace_seconds: i32,
    pub(super) default_time_to_live: i32,
    /// ScyllaDB has no such option: its reads always repair.
    pub(super) read_repair: Option<String>,
    pub(super) columns: Vec<FoundColumn>,
}

/// The first table of a keyspace that cannot be used, and the reason.
pub(super) fn fault_of(found: &[FoundTable], is_main: bool) -> Option<(&'static str, &'static str)> {
    shapes(is_main).find_map(|shape| {
        let Some(table) = found.iter().find(|table| table.name == shape.name) else {
            return Some((shape.name, MISSING));
        };
        let columns = table.columns.iter().map(|column| {
            let place = usize::try_from(column.place).unwrap_or_default();
            column_text(&column.name, &column.kind, &column.role, place, column.order == "asc")
        });
        if columns.collect_tree::<BTreeSet<_>>() != shape.columns() {
            return Some((shape.name, "its columns differ from the schema that this release expects"));
        }
        if table.gc_grace_seconds == 0 {
            return Some((shape.name, "its gc_grace_seconds is 0, so deleted data would come back"));
        }
        if table.default_time_to_live > 0 {
            return Some((shape.name, "it has a default_time_to_live, so stored data would be lost"));
        }
        let repairs = table.read_repair.as_ref().is_none_or(|read_repair| read_repair == "BLOCKING");
        (!repairs).then_some((
            shape.name,
            "its read_repair is not BLOCKING, so a read could return older data than the read before it",
        ))
    })
}

/// Tables use leveled compaction. Rows are overwritten often and read in slices, so each row should be in few files, and
/// tombstones should soon be compacted with the rows that they delete.
fn table_options(release: Release, replicas: u32) -> String {
    let by_release = match release {
        Release::Cassandra4 => {
            "compaction = {'class': 'LeveledCompactionStrategy', 'sstable_size_in_mb': 160, \
             'unchecked_tombstone_compaction': true, 'tombstone_compaction_interval': 86400}\n  \
             AND read_repair = 'BLOCKING'"
        }
        Release::Cassandra5 => {
            "compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'L10', \
             'unchecked_tombstone_compaction': true, 'tombstone_compaction_interval': 86400}\n  \
             AND read_repair = 'BLOCKING'"
        }
        // A single replica is never repaired, and ScyllaDB refuses the mode below for it.
        Release::Scylla if replicas == 1 => {
            "compaction = {'class': 'LeveledCompactionStrategy'}\n  AND tombstone_gc = {'mode': 'timeout'}"
        }
        // Tombstones are kept until a repair.
        Release::Scylla => {
            "compaction = {'class': 'LeveledCompactionStrategy'}\n  \
             AND tombstone_gc = {'mode': 'repair', 'propagation_delay_in_seconds': '3600'}"
        }
    };
    format!(
        "{by_release}\n  AND gc_grace_seconds = 864000\n  AND bloom_filter_fp_chance = 0.01\n  AND default_time_to_live = 0"
    )
}

impl Schema<'_> {
    /// The statements that create the main keyspace and its tables, unless they exist. The last one marks them as
    /// complete.
    pub fn statements(&self, release: Release) -> Vec<String> {
        let Self { keyspace, replication, settings, identity, .. } = self;
        let tables = keyspace_statements(keyspace, replication, true, release);
        let records = format!("UPDATE {keyspace}.records SET epoch = 1 WHERE scope = 'all' IF epoch = null");
        let version = ("schema_version", u64::from(SCHEMA_VERSION));
        let settings = [("cluster_id", *identity)].into_iter().chain(settings.iter().copied()).chain([version]);
        let settings = settings.map(|(name, value)| {
            format!("INSERT INTO {keyspace}.settings (name, value) VALUES ('{name}', '{value}') IF NOT EXISTS")
        });
        tables.into_iter().chain([records]).chain(settings).collect()
    }

    /// The statements that create a further keyspace and its tables, unless they exist.
    pub(super) fn further_statements(&self, replicas: u32, keyspace: &str, release: Release) -> Vec<String> {
        let datacenters = self.replication.split(',').filter_map(|entry| Some(entry.split_once(':')?.0.trim()));
        let replication: Vec<_> = datacenters.map(|datacenter| format!("{datacenter}: {replicas}")).collect();
        keyspace_statements(keyspace, &replication.join(", "), false, release)
    }

    /// The statements for all keyspaces as a script for `cqlsh`.
    pub fn script(&self, release: Release) -> String {
        let further = self.keyspaces_by_replicas.iter();
        let further = further.flat_map(|(replicas, keyspace)| self.further_statements(*replicas, keyspace, release));
        let statements = further.chain(self.statements(release)).map(|statement| statement + ";\n");
        statements.collect::<Vec<_>>().join("\n")
    }
}

/// The datacenters of a text such as `'dc1': 3`, each with its number of replicas.
pub(super) fn replicas_in(replication: &str) -> impl Iterator<Item = (&str, u32)> {
    replication.split(',').filter_map(|entry| {
        let [datacenter, replicas] =
            <[&str; 2]>::from(entry.split_once(':')?).map(|part| part.trim().trim_matches('\''));
        Some((datacenter, replicas.parse().ok()?))
    })
}

fn keyspace_statements(keyspace: &str, replication: &str, is_main: bool, release: Release) -> Vec<String> {
    let replicas = replicas_in(replication).map(|(_, replicas)| replicas);
    let options = table_options(release, replicas.fold(0, u32::saturating_add));
    // Up to 2025.3, a keyspace with tablets refuses lightweight transactions.
    let tablets = if release == Release::Scylla { "\n  AND tablets = {'enabled': false}" } else { "" };
    let create = format!(
        "CREATE KEYSPACE IF NOT EXISTS {keyspace}\n  \
         WITH replication = {{'class': 'NetworkTopologyStrategy', {replication}}}\n  AND durable_writes = true{tablets}"
    );
    [create].into_iter().chain(shapes(is_main).map(|shape| shape.statement(keyspace, &options))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tables as the database describes them after they were created.
    fn created() -> Vec<FoundTable> {
        let table = |shape: &Shape| FoundTable {
            name: shape.name.to_owned(),
            gc_grace_seconds: 864_000,
            default_time_to_live: 0,
            read_repair: Some("BLOCKING".to_owned()),
            columns: shape
                .columns()
                .iter()
                .map(|text| {
                    let [name, kind, role, place, is_rising] = text.split(' ').collect::<Vec<_>>()[..] else {
                        panic!()
                    };
                    FoundColumn {
                        name: name.to_owned(),
                        kind: kind.to_owned(),
                        role: role.to_owned(),
                        place: if role.ends_with("ular") || role == "static" { -1 } else { place.parse().unwrap() },
                        order: if is_rising == "true" { "asc" } else { "none" }.to_owned(),
                    }
                })
                .collect(),
        };
        SHAPES.iter().map(table).collect()
    }

    #[test]
    fn tables_with_which_data_would_be_lost_are_refused() {
        assert_eq!(fault_of(&created(), true), None);
        assert_eq!(fault_of(&created()[..4], false), None);
        assert_eq!(fault_of(&created()[..4], true), Some(("records", MISSING)));
        let fault = |change: fn(&mut Vec<FoundTable>)| {
            let mut tables = created();
            change(&mut tables);
            fault_of(&tables, true).map(|(table, fault)| format!("{table}: {fault}")).unwrap_or_default()
        };
        assert!(fault(|tables| drop(tables.remove(0))).starts_with("objects: it is missing"));
        assert!(fault(|tables| tables[1].gc_grace_seconds = 0).starts_with("names: its gc_grace_seconds"));
        assert!(fault(|tables| tables[3].default_time_to_live = 1).starts_with("terms: it has a default_time"));
        assert!(fault(|tables| tables[0].read_repair = Some("NONE".into())).starts_with("objects: its read_repair"));
        assert!(fault(|tables| tables[0].columns.truncate(7)).starts_with("objects: its columns"));
        let turned = |tables: &mut Vec<FoundTable>| {
            tables[2].columns.iter_mut().for_each(|column| column.order = "desc".to_owned());
        };
        assert!(fault(turned).starts_with("buckets: its columns"));
        assert!(fault(|tables| tables[2].columns[0].kind = "int".into()).starts_with("buckets: its columns"));
    }

    #[test]
    fn the_tables_for_scylla_have_no_options_that_it_refuses() {
        let schema =
            |replication| Schema { keyspace: "k", replication, keyspaces_by_replicas: &[], settings: &[], identity: 1 };
        let cases = [("'a': 3", 3, "repair"), ("'a': 1, 'b': '1'", 1, "repair"), ("'a': 1", 1, "timeout")];
        for (replication, further, mode) in cases {
            let schema = schema(replication);
            for statements in
                [schema.statements(Release::Scylla), schema.further_statements(further, "f", Release::Scylla)]
            {
                assert!(statements[0].ends_with("AND tablets = {'enabled': false}"), "{}", statements[0]);
                assert!(statements[1].contains(&format!("tombstone_gc = {{'mode': '{mode}'")), "{}", statements[1]);
                assert!(statements[1].contains("'LeveledCompactionStrategy'"), "{}", statements[1]);
            }
            assert!(!schema.script(Release::Cassandra5).contains("tablets"));
        }
    }

    #[test]
    fn further_keyspaces_have_their_replicas_in_the_same_datacenters() {
        let schema = Schema {
            keyspace: "ombak",
            replication: "'dc1': 3, 'dc2' : 2",
            keyspaces_by_replicas: &[(5, "ombak_n5".to_owned())],
            settings: &[],
            identity: 1,
        };
        let script = schema.script(Release::Cassandra5);
        let created: Vec<_> =
            script.lines().filter_map(|line| line.strip_prefix("CREATE TABLE IF NOT EXISTS ")).collect();
        let further = ["ombak_n5.objects (", "ombak_n5.names (", "ombak_n5.buckets (", "ombak_n5.terms ("];
        assert_eq!(created[..4], further);
        assert!(created[4..].iter().all(|table| table.starts_with("ombak.")));
        assert_eq!(created.len(), 4 + SHAPES.len());
        assert!(script.contains("{'class': 'NetworkTopologyStrategy', 'dc1': 5, 'dc2': 5}"));
    }
}
