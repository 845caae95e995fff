//! What the binary, the integration tests, the fuzzers and the benches need. Any release may change it.

pub mod client {
    pub use crate::api::pbc::client::encode_request;
}
pub mod config {
    pub use crate::admin::config::{Config, Settings, Sources, key_docs};
}
pub mod control {
    pub use crate::admin::control::{
        Admin, BucketTypeEntry, BucketTypeState, ControlError, ControlReply, ControlRequest, ControlServer, Inspected,
        InspectedField, InspectedKind, Inspection, LINE_SIZE_BYTES_MAX, MapAdmin, MapChange, MapPlace, Question,
        SOCKET_NAME, SecurityWords, StandbyFeeder, StandbyProgress, StandbyRequest, WireBytes, ask, send,
    };
}
#[cfg(target_os = "linux")]
pub mod disk_reads {
    pub use crate::support::disk_reads::read_at;
}
pub mod domain {
    pub mod atomix {
        pub use crate::domain::atomix::{Condition, MapKey, MapName, Partitions, fnv1a_32};
    }
    pub mod cell {
        pub use crate::domain::cell::{
            Cell, CellKey, CounterShare, Element, FieldKind, FieldName, Path, Payload, RegisterValue,
        };
    }
    pub mod content {
        pub use crate::domain::content::{Content, Link};
    }
    pub mod context {
        pub use crate::domain::context::{CausalContext, ObjectIdentity};
    }
    pub mod datatype {
        pub use crate::domain::datatype::{
            DataType, FieldOperation, FieldUpdate, FieldValue, MapOperation, Operation, SetOperation, UpdateError,
            Value,
        };
        pub mod limits {
            pub use crate::domain::datatype::limits::UpdateLimits;
        }
        pub mod value {
            pub use crate::domain::datatype::value::{Value, ValueBuilder};
        }
    }
    pub mod delta {
        pub use crate::domain::delta::Delta;
    }
    pub mod dot {
        pub use crate::domain::dot::{ActorId, Dot, Time};
    }
    pub mod floor {
        pub use crate::domain::floor::{Floor, FloorTarget};
    }
    pub mod hll {
        pub use crate::domain::hll::{Registers, Sketch};
    }
    pub mod index {
        pub use crate::domain::index::{IndexRange, Posting, normalize};
    }
    pub mod key {
        pub use crate::domain::key::{BucketName, DEFAULT_TYPE, ObjectName};
    }
    pub mod object {
        pub use crate::domain::object::ObjectLimits;
    }
    pub mod props {
        pub use crate::domain::props::{Property, PropsChange};
    }
    pub mod quorum {
        pub use crate::domain::quorum::{Level, Quorum};
    }
    pub mod riak_object {
        pub use crate::domain::riak_object::{RiakObject, StateError};
    }
    pub mod selection {
        pub use crate::domain::selection::{LiveCells, Selection};
    }
}
pub mod dump {
    pub use crate::backup::dump::{BlockWriter, DumpError, verify};
}
pub mod engine {
    pub use crate::engine::{DeleteMode, Engine, EngineError, EngineOptions, ReadOptions, Update, WriteOptions};
    pub mod atomix {
        pub use crate::engine::atomix::{MapOptions, Maps};
    }
}
pub mod erlang {
    pub use crate::support::erlang::Term;
    pub mod external {
        pub use crate::support::erlang::external::{TermLimits, decode, encode, encode_list};
    }
    pub mod json {
        pub use crate::support::erlang::json::{parse, render};
    }
    pub mod print {
        pub use crate::support::erlang::print::term;
    }
}
pub mod frame {
    pub use crate::api::pbc::frame::{Frame, FrameCodec, FrameError};
}
pub mod grpc {
    pub use crate::api::grpc::{
        FeedLogin, FeedOptions, FeedPhase, FeedProgress, GrpcOptions, GrpcServer, Tell, feed, generated,
    };
}
pub mod http {
    pub use crate::api::http::{Client, HttpOptions, HttpService};
}
pub mod mapreduce {
    pub use crate::mapreduce::{Job, MapReduceOptions};
}
pub mod message {
    pub use crate::api::pbc::message::{Reply, Request, generated};
    pub mod code {
        pub use crate::api::pbc::message::code::{Code, Direction};
    }
    pub mod map_op {
        pub use crate::api::pbc::message::map_op::{
            MapOp, MapOpError, MapOpLayout, MapOpLayoutOption, MapOpOptions, field_type,
        };
    }
}
pub mod net {
    pub use crate::support::net::{Accepting, Budget, Caller, Listener, Protocol, Stream};
}
pub mod program {
    pub use crate::admin::program::{definition, run};
}
pub mod receipt {
    pub use crate::support::receipt::{Receipt, StoreError};
}
pub mod riak {
    pub use crate::api::riak::{IndexQueries, Listings, PropsProblem};
}
pub mod security {
    pub use crate::security::{
        Algorithm, Audit, Directory, LoginLimits, Logins, Names, PasswordHash, RoleChange, Security, Source,
        TlsSupport, basic_authorization,
    };
}
pub mod server {
    pub mod options {
        pub use crate::admin::server::options::{engine_options, map_options};
    }
}
pub mod service {
    pub use crate::api::pbc::service::{Answer, ClientState, Service, ServiceOptions};
}
pub mod session {
    pub use crate::api::pbc::session::{Connection, Ended, SessionOptions, serve};
}
pub mod store {
    pub use crate::store::{
        CellPages, CellRange, Control, Demand, Objects, OpenObject, RecordStore, Records, Snapshot, Store,
    };
    pub mod cassandra {
        pub use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock, SystemClock};
        pub mod database {
            pub use crate::store::cassandra::database::{
                Answer, Bookmark, Change, ClockReading, Consistency, Database, Mutation, Page, Part, Partition, Query,
                Slot, Table,
            };
        }
        pub mod schema {
            pub use crate::store::cassandra::schema::Schema;
        }
        pub mod session {
            pub use crate::store::cassandra::session::{CassandraSession, ClusterOptions, Datacenters, connect};
        }
        pub mod setup {
            pub use crate::store::cassandra::setup::{create_schema, open};
        }
        pub mod statements {
            pub use crate::store::cassandra::statements::{Statement, Value};
        }
    }
    pub mod embedded {
        #[cfg(fuzzing)]
        pub use crate::store::embedded::fuzzing;
        pub use crate::store::embedded::{
            Disk, Durability, EmbeddedOptions, EmbeddedStore, OpenError, RowCounts, RowLimits, SystemDisk,
        };
    }
}
pub mod telemetry {
    pub use crate::support::telemetry::metrics;
    pub mod measure {
        pub use crate::support::telemetry::measure::Value;
    }
    pub mod report {
        pub use crate::support::telemetry::report::Report;
    }
}
pub mod tls {
    pub use crate::support::tls::{Entrance, Protocols, TlsClient, TlsClientFiles, TlsFiles, TlsServer};
}
