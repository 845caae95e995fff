//! The encoding of cells and names, for all stores with rows. Encoded keys have the same order as the things that they
//! name. Every later release can read the output of an earlier one.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

pub(crate) mod cell_tree;
pub(crate) mod content_record;
pub(crate) mod parts;
pub(crate) mod payload;
pub(crate) mod place;
pub(crate) mod varint;
