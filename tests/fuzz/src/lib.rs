//! Code that the targets in `targets/` share. Each target is a program with libFuzzer. `run.sh` runs them.
#![warn(missing_docs, unreachable_pub)]

pub mod conversation;
pub mod heap;
pub mod requests;
