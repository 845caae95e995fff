//! Riak's configuration file, `riak.conf` (`docs/reference/riak-conf.md`).

mod convert;
mod file;
pub(super) mod keys;

pub(crate) use self::convert::convert_riak_conf;
