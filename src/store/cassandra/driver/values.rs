//! One type for the values of all statements. The driver's request code is large, and would otherwise be compiled again
//! for each type of values.

use scylla::serialize::row::SerializeRow;

pub(in crate::store::cassandra) type Values<'a> = &'a (dyn SerializeRow + Sync);

pub(in crate::store::cassandra) const NO_VALUES: Values<'static> = &();
