//! Requests with one result each. They are no [`ControlRequest`](super::ControlRequest), because programs may match all
//! variants of that.

use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::client::send;
use super::error::ControlError;
use crate::admin::types::map::MapPlace;
use crate::admin::types::wire_bytes::WireBytes;
use crate::admin::{Admin, AdminError};
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::engine::{EngineError, TypeError};
use crate::erlang::print;
use crate::group::Group;
use crate::receipt::Receipt;
use crate::riak::{property_json, props_reasons};
use crate::telemetry::task::caught;

/// A request. Buckets are named by their type and their own name.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub(crate) enum Call {
    /// Returns the [`NodeState`].
    Node,
    /// Writes, reads and deletes an object. Returns the [`NodeState`].
    Test,
    /// Returns the state and the properties of a type, as JSON for users.
    TypeProps {
        name: String,
    },
    /// Returns `{"props":{…}}`.
    BucketProps {
        bucket: (WireBytes, WireBytes),
    },
    SetBucketProps {
        bucket: (WireBytes, WireBytes),
        props_json: String,
    },
    ResetBucketProps {
        bucket: (WireBytes, WireBytes),
    },
    /// Returns a [`MapKeyPage`]: the first one, or that at the `next` of another.
    MapKeys {
        at: Option<(u32, WireBytes)>,
    },
    /// Returns the [`Status`](crate::group::Status).
    GroupStatus,
    GroupRemove {
        member: String,
    },
    /// Returns what may be lost.
    GroupRecover {
        is_forced: bool,
    },
}

/// The name and the health of a server.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeState {
    /// Its name, printed as an atom of Erlang.
    pub(crate) node: String,
    /// Why it is not ready for requests, if so.
    pub(crate) problem: Option<String>,
}

/// Some keys of all Atomix maps.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MapKeyPage {
    pub(crate) keys: Vec<MapPlace>,
    pub(crate) next: Option<(u32, WireBytes)>,
}

/// The reply. A failure has the same form as that of other requests.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub(crate) enum CallReply<T> {
    Done { result: T },
    Failed { reason: String },
}

/// Sends a request to the server of a data directory.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub(crate) async fn call<T: DeserializeOwned>(data_dir: &Path, call: &Call) -> Result<CallReply<T>, ControlError> {
    send(data_dir, call).await?.next_of_kind().await
}

/// Answers after everything that the reply depends on is durable.
pub(super) async fn answer(admin: &Admin, group: Option<&Group>, call: Call) -> CallReply<Json> {
    let settled = async {
        let mut receipt = Receipt::default();
        let result = carry_out(admin, group, call, &mut receipt).await;
        receipt.await.map_err(EngineError::from)?;
        result
    };
    let reason = match caught("a control request", settled).await {
        Ok(Ok(result)) => return CallReply::Done { result },
        Ok(Err(AdminError::Engine(EngineError::Props(error)))) => props_reasons(&error).join("; "),
        Ok(Err(error)) => error.to_string(),
        Err(panicked) => panicked.to_string(),
    };
    CallReply::Failed { reason }
}

async fn carry_out(
    admin: &Admin,
    group: Option<&Group>,
    call: Call,
    receipt: &mut Receipt,
) -> Result<Json, AdminError> {
    let named = |(WireBytes(bucket_type), WireBytes(bucket))| BucketName { bucket_type, bucket };
    let group = || group.ok_or(AdminError::NoGroup);
    Ok(match call {
        Call::Node => node_state(admin),
        Call::Test => admin.self_test(receipt).await.map(|()| node_state(admin))?,
        Call::TypeProps { name } => {
            let found = admin.engine.buckets().created_type(name.as_bytes()).ok_or(TypeError::Undefined)?;
            json!({ "name": name, "active": found.active, "props": shown(&found.props) })
        }
        Call::BucketProps { bucket } => json!({ "props": shown(&*admin.bucket_props(&named(bucket))?) }),
        Call::SetBucketProps { bucket, props_json } => {
            admin.set_bucket_props(named(bucket), &props_json).await.map(Json::from)?
        }
        Call::ResetBucketProps { bucket } => admin.reset_bucket_props(&named(bucket)).await.map(Json::from)?,
        Call::MapKeys { at } => {
            let (keys, next) = admin.map_keys(at).await?;
            json!(MapKeyPage { keys, next })
        }
        Call::GroupStatus => json!(group()?.status()),
        Call::GroupRemove { member } => group()?.remove(&member).await.map(Json::from)?,
        Call::GroupRecover { is_forced } => group()?.recover(is_forced).await.map(Json::from)?,
    })
}

fn node_state(admin: &Admin) -> Json {
    let problem = admin.report.health.check().into_iter().find_map(|checked| checked.problem);
    json!(NodeState { node: print::atom(&admin.node_name), problem })
}

fn shown(props: &BucketProps) -> Json {
    props.properties().iter().map(|property| (property.name(), property_json(property))).collect()
}
