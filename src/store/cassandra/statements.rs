//! The CQL statements that read and change rows. There are few for each table, and each is prepared once.

use std::fmt::Write;
use std::ops::Bound;

use bytes::Bytes;

use super::database::{Change, Part, Partition, Query, Slice, Table};
use crate::domain::dot::Time;

/// The most values that a statement has.
const VALUES_MAX: usize = 9;

/// The columns of a table.
pub(super) struct Columns {
    pub(super) table: &'static str,
    pub(super) partition: &'static [&'static str],
    pub(super) row: &'static [&'static str],
    pub(super) values: &'static [&'static str],
}

impl Table {
    pub(super) fn columns(self) -> Columns {
        let (table, partition, row, values): (_, &[&str], &[&str], &[&str]) = match self {
            Self::Objects => ("objects", &["bucket_type", "bucket", "key"], &["s", "a", "p"], &["v", "m"]),
            Self::Names => ("names", &["bucket_type", "bucket", "shard"], &["key", "a"], &["w", "d"]),
            Self::Buckets => ("buckets", &["bucket_type"], &["bucket", "a"], &["w"]),
            Self::Terms => ("terms", &["bucket_type", "bucket", "idx", "shard"], &["term", "key", "a"], &["w"]),
        };
        Columns { table, partition, row, values }
    }
}

/// How a part of a key is bounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Edge {
    Open,
    Included,
    Excluded,
}

impl Edge {
    fn of(bound: &Bound<Part>) -> Self {
        match bound {
            Bound::Unbounded => Self::Open,
            Bound::Included(_) => Self::Included,
            Bound::Excluded(_) => Self::Excluded,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Verb {
    Select,
    SelectReversed,
    /// Only rows whose next part is one of a list.
    SelectAmong,
    /// Which of the columns are written.
    Put([bool; 2]),
    Clear(usize),
    Delete,
}

/// A statement without its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Statement {
    table: Table,
    verb: Verb,
    /// Parts of the row key that are given.
    prefix_parts: usize,
    edges: [Edge; 2],
}

/// A value that is bound to a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// A part of a key.
    Part(&'a Part),
    /// The value of a column.
    Blob(&'a Bytes),
    /// Several parts of a key, for a column that must have one of them.
    Parts(&'a Vec<Part>),
    /// A timestamp.
    Time(Time),
}

impl Statement {
    /// The statement that reads rows, and its values in their order.
    pub fn of_query(query: &Query) -> (Self, Vec<Value<'_>>) {
        let mut values: Vec<Value<'_>> = query.partition.key.iter().map(Value::Part).collect();
        let verb = match (query.among.is_empty(), query.is_reversed) {
            (true, false) => Verb::Select,
            (true, true) => Verb::SelectReversed,
            (false, _) => Verb::SelectAmong,
        };
        let statement = Self::of_slice(query.partition.table, verb, &query.rows, &mut values);
        if verb == Verb::SelectAmong {
            values.push(Value::Parts(&query.among));
        }
        (statement, values)
    }

    /// The statement that changes rows, and its values in their order.
    pub fn of_change<'a>(partition: &'a Partition, change: &'a Change) -> (Self, Vec<Value<'a>>) {
        let table = partition.table;
        let place = partition.key.iter().map(Value::Part);
        let of_row = |verb, row: &[Part]| Self { table, verb, prefix_parts: row.len(), edges: [Edge::Open; 2] };
        let (Change::Put { time, .. } | Change::Clear { time, .. } | Change::Delete { time, .. }) = change;
        let mut values = Vec::with_capacity(VALUES_MAX);
        values.push(Value::Time(*time));
        let statement = match change {
            Change::Put { row, columns, .. } => {
                values.extend(columns.iter().flatten().map(Value::Blob));
                values.extend(place.chain(row.iter().map(Value::Part)));
                of_row(Verb::Put(columns.each_ref().map(Option::is_some)), row)
            }
            Change::Clear { row, column, .. } => {
                values.extend(place.chain(row.iter().map(Value::Part)));
                of_row(Verb::Clear(*column), row)
            }
            Change::Delete { rows, .. } => {
                values.extend(place);
                Self::of_slice(table, Verb::Delete, rows, &mut values)
            }
        };
        (statement, values)
    }

    fn of_slice<'a>(table: Table, verb: Verb, rows: &'a Slice, values: &mut Vec<Value<'a>>) -> Self {
        values.extend(rows.prefix.iter().map(Value::Part));
        for bound in [&rows.from, &rows.to] {
            if let Bound::Included(part) | Bound::Excluded(part) = bound {
                values.push(Value::Part(part));
            }
        }
        Self { table, verb, prefix_parts: rows.prefix.len(), edges: [Edge::of(&rows.from), Edge::of(&rows.to)] }
    }

    /// The text, with a placeholder for each value.
    pub fn text(self, keyspace: &str) -> String {
        let Columns { table, partition, row, values } = self.table.columns();
        let table = format!("{keyspace}.{table}");
        let mut text = match self.verb {
            Verb::Select | Verb::SelectReversed | Verb::SelectAmong => {
                let dated = values.iter().map(|value| format!(",{value},WRITETIME({value})"));
                format!("SELECT {}{} FROM {table}", row.join(","), dated.collect::<String>())
            }
            Verb::Put(written) => {
                let written = values.iter().zip(written).filter(|(_, is_written)| *is_written);
                let set: Vec<String> = written.map(|(value, _)| format!("{value}=?")).collect();
                format!("UPDATE {table} USING TIMESTAMP ? SET {}", set.join(","))
            }
            Verb::Clear(column) => format!("DELETE {} FROM {table} USING TIMESTAMP ?", values[column]),
            Verb::Delete => format!("DELETE FROM {table} USING TIMESTAMP ?"),
        };
        let given = partition.iter().chain(&row[..self.prefix_parts]).map(|part| format!("{part}=?"));
        let part = |at: usize| row.get(at).copied().unwrap_or_default();
        let (next, bounded) =
            (part(self.prefix_parts), part(self.prefix_parts + usize::from(self.verb == Verb::SelectAmong)));
        let edge = |(edge, signs): (Edge, [&str; 2])| match edge {
            Edge::Open => None,
            Edge::Included => Some(format!("{bounded}{}?", signs[0])),
            Edge::Excluded => Some(format!("{bounded}{}?", signs[1])),
        };
        let edges = self.edges.into_iter().zip([[">=", ">"], ["<=", "<"]]).filter_map(edge);
        let among = (self.verb == Verb::SelectAmong).then(|| format!("{next} IN ?"));
        let conditions: Vec<String> = given.chain(edges).chain(among).collect();
        let _ = write!(text, " WHERE {}", conditions.join(" AND "));
        if self.verb == Verb::SelectReversed {
            let _ = write!(text, " ORDER BY {} DESC", row[0]);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(number: i64) -> Part {
        Part::Number(number)
    }

    fn check(of: (Statement, Vec<Value<'_>>), text: &str) {
        let (statement, values) = of;
        assert_eq!(statement.text("ks"), text);
        assert_eq!(text.matches('?').count(), values.len(), "{text}");
    }

    #[test]
    fn statements_have_a_mark_for_each_value() {
        let key = vec![Part::Blob("t".into()), Part::Blob("b".into()), Part::Blob("k".into())];
        let partition = Partition { table: Table::Objects, key };
        let place = "bucket_type=? AND bucket=? AND key=?";
        let slice =
            Slice { prefix: vec![part(2), part(7)], from: Bound::Included(part(1)), to: Bound::Excluded(part(2)) };
        let query = |rows, among| Query {
            partition: partition.clone(),
            rows,
            among,
            is_reversed: false,
            page_rows_max: 1,
            after: None,
        };
        let (whole, some) = (query(slice.clone(), Vec::new()), query(Slice::of(slice.prefix.clone()), vec![part(1)]));
        check(
            Statement::of_query(&some),
            &format!(
                "SELECT s,a,p,v,WRITETIME(v),m,WRITETIME(m) FROM ks.objects WHERE {place} AND s=? AND a=? AND p IN ?"
            ),
        );
        check(
            Statement::of_query(&whole),
            &format!(
                "SELECT s,a,p,v,WRITETIME(v),m,WRITETIME(m) FROM ks.objects WHERE {place} AND s=? AND a=? AND p>=? AND p<?"
            ),
        );
        let time = Time(5);
        let change = |change| (partition.clone(), change);
        let (place_of, delete) = change(Change::Delete { rows: slice, time });
        check(
            Statement::of_change(&place_of, &delete),
            &format!("DELETE FROM ks.objects USING TIMESTAMP ? WHERE {place} AND s=? AND a=? AND p>=? AND p<?"),
        );
        let row = vec![part(0), part(7), Part::Blob("p".into())];
        let columns = [Some("v".into()), None];
        let (place_of, put) = change(Change::Put { row: row.clone(), columns, time });
        check(
            Statement::of_change(&place_of, &put),
            &format!("UPDATE ks.objects USING TIMESTAMP ? SET v=? WHERE {place} AND s=? AND a=? AND p=?"),
        );
        let (place_of, clear) = change(Change::Clear { row, column: 1, time });
        check(
            Statement::of_change(&place_of, &clear),
            &format!("DELETE m FROM ks.objects USING TIMESTAMP ? WHERE {place} AND s=? AND a=? AND p=?"),
        );
        let whole = Partition { table: Table::Buckets, key: vec![Part::Blob("t".into())] };
        let query = Query { partition: whole, ..query(Slice::of(Vec::new()), Vec::new()) };
        check(Statement::of_query(&query), "SELECT bucket,a,w,WRITETIME(w) FROM ks.buckets WHERE bucket_type=?");
    }
}
