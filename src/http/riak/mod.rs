//! Riak's HTTP API.

mod access;
pub(super) mod ask;
pub(super) mod cached;
mod condition;
pub(super) mod decide;
pub(super) mod error;
mod fold;
mod json;
mod multipart;
mod negotiate;
mod parameter;
pub(super) mod resource;
pub(super) mod route;
