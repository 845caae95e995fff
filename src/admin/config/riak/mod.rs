//! Riak's configuration file, `riak.conf` (`docs/reference/riak-admin.md#converting-riakconf`).

mod companions;
mod convert;
mod file;
pub(super) mod keys;

pub(crate) use self::companions::check_companions;
pub(crate) use self::convert::convert_riak_conf;
