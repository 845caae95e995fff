//! Tests of objects with very many members and fields: the cost of operations on them, and their remains.

mod allocations;
mod churn;
mod counts;
mod fetch;
mod linear;
