//! The requests of the control socket.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::admin::types::inspection::Inspection;
use super::admin::types::map::{MapChange, MapPlace, StandbyRequest};
use super::admin::types::wire_bytes::WireBytes;
use super::message::security::SecurityWords;
use crate::backup::archive::MergeOptions;
use crate::backup::transfer::jsonl::ImportOptions;
use crate::backup::transfer::riak::Plan;
use crate::support::telemetry::monitor::RequestFilter;

/// Declares each request once, with its name on the socket and in metrics.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:literal: $variant:ident $({ $($field:ident: $type:ty),+ })?,)+) => {
        /// A request. `props_json` is `{"props":{…}}` as the user has typed it. A `bucket` is a type and a name.
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "request", deny_unknown_fields)]
        pub enum ControlRequest {
            $($(#[$doc])* #[serde(rename = $name)] $variant $({ $($field: $type),+ })?,)+
        }

        impl ControlRequest {
            pub(super) const NAMES: &[&str] = &[$($name),+];

            pub(super) fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $name,)+
                }
            }
        }
    };
}

requests! {
    // These get a `ControlReply`.
    "status": Status,
    /// Like `Status`, but a starting server answers it too.
    "startup_status": StartupStatus,
    "bucket_type_create": BucketTypeCreate { name: String, props_json: Option<String> },
    "bucket_type_activate": BucketTypeActivate { name: String },
    "bucket_type_update": BucketTypeUpdate { name: String, props_json: String },
    "bucket_type_status": BucketTypeStatus { name: String },
    "bucket_type_list": BucketTypeList,
    "map_get": MapGet { place: MapPlace },
    "map_change": MapChange { place: MapPlace, change: MapChange },
    "inspect": Inspect { inspection: Inspection },
    "security": Security { words: SecurityWords },

    // These get a `CallReply`, whose result may have any type.
    /// Returns the `NodeState`.
    "node": Node,
    /// Writes, reads and deletes an object. Returns the `NodeState`.
    "test": Test,
    /// A `ControlReply::Failed` follows the result if the server stops with unarchived writes.
    "stop": Stop,
    /// Returns the state and the properties of a type, as JSON for users.
    "type_props": TypeProps { name: String },
    "bucket_props": BucketProps { bucket: (WireBytes, WireBytes) },
    "set_bucket_props": SetBucketProps { bucket: (WireBytes, WireBytes), props_json: String },
    "reset_bucket_props": ResetBucketProps { bucket: (WireBytes, WireBytes) },
    /// Returns a list of warnings about properties that were just set.
    "props_warnings": PropsWarnings { updated_type: Option<String>, props_json: String },
    /// Returns a `MapKeyPage`: the first one, or that at the `next` of another.
    "map_keys": MapKeys { at: Option<(u32, WireBytes)> },
    /// Returns the `Location` of each partition.
    "group_locations": GroupLocations,
    "group_status": GroupStatus,
    "group_remove": GroupRemove { member: String },
    /// Returns what may be lost.
    "group_recover": GroupRecover { is_forced: bool },
    /// Returns each `Notice`.
    "notices": Notices,
    /// Returns a `Snapshot` of the next second.
    "top": Top,
    /// Returns the text of `riak-admin status`.
    "riak_status": RiakStatus,
    /// Returns the names of the ready-made types that nobody has created, changed or written to.
    "unused_types": UnusedTypes,
    /// Returns the `Promoted`.
    "promote": Promote { is_forced: bool },
    "promote_lossless": PromoteLossless,
    /// Returns why a standby or former primary is out of date, or null.
    "staleness": Staleness,
    /// Returns the URLs of the archives that the server has left.
    "leave_archive": LeaveArchive { is_forced: bool },

    // These take long, and have the rest of the connection to themselves.
    "map_backup": MapBackup { standby: StandbyRequest },
    "compact": Compact,
    /// Only the commands of 0.6.0 send this.
    "merge": Merge { history: u64, is_dry_run: bool, is_forced: bool },
    "merge_with": MergeWith { options: MergeOptions },
    "backup": Backup { format: u32, without_security: bool },
    "pin_tables": PinTables,
    "export": Export { bucket: Option<(Bytes, Bytes)> },
    "export_with": ExportWith { bucket: Option<(Bytes, Bytes)>, expiry_at: Duration },
    "export_documents": ExportDocuments { bucket: Option<(Bytes, Bytes)>, expiry_at: Option<Duration> },
    "import_jsonl": ImportJsonl,
    "import_jsonl_with": ImportJsonlWith { options: ImportOptions },
    "import_riak": ImportRiak { plan: Box<Plan> },
    "monitor": Monitor { filter: RequestFilter },
}

impl ControlRequest {
    /// The name under which `ombak top` lists the request's job as background work.
    pub(super) fn job_name(&self) -> Option<&'static str> {
        Some(match self {
            Self::MapBackup { .. } => "ombak map backup",
            Self::Compact => "ombak compact",
            Self::Merge { .. } | Self::MergeWith { .. } => "ombak archive merge",
            Self::Backup { .. } | Self::PinTables => "ombak backup",
            Self::Export { .. } | Self::ExportWith { .. } | Self::ExportDocuments { .. } => "ombak export",
            Self::ImportJsonl | Self::ImportJsonlWith { .. } | Self::ImportRiak { .. } => "ombak import",
            _ => return None,
        })
    }

    /// Whether a healthy server may need any amount of time for the first reply.
    pub(super) fn starts_long_job(&self) -> bool {
        matches!(
            self,
            Self::Promote { .. }
                | Self::PromoteLossless
                | Self::GroupRecover { .. }
                | Self::MapBackup { .. }
                | Self::Compact
                | Self::Merge { .. }
                | Self::MergeWith { .. }
                | Self::Backup { .. }
                | Self::PinTables
                | Self::Export { .. }
                | Self::ExportWith { .. }
                | Self::ExportDocuments { .. }
                | Self::ImportRiak { .. }
        )
    }
}
