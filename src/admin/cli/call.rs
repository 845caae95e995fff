//! Sends a request with one result to the control socket.

use std::path::Path;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::CliError;
use crate::admin::control::{self, CallReply, ControlRequest};

pub(crate) async fn call<T: DeserializeOwned>(data_dir: &Path, request: &ControlRequest) -> Result<T, CliError> {
    result(control::ask(data_dir, request).await?)
}

pub(super) fn result<T: DeserializeOwned>(reply: CallReply<Value>) -> Result<T, CliError> {
    match reply {
        CallReply::Done { result } => Ok(control::decode_result(result)?),
        CallReply::Failed { reason } => Err(CliError::failed(reason)),
    }
}
