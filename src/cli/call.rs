//! Sends a request with one result to the control socket.

use std::path::Path;

use serde::de::DeserializeOwned;

use super::CliError;
use crate::control::{self, Call, CallReply};

pub(super) async fn call<T: DeserializeOwned>(data_dir: &Path, call: &Call) -> Result<T, CliError> {
    result(control::call(data_dir, call).await?)
}

pub(super) fn result<T>(reply: CallReply<T>) -> Result<T, CliError> {
    match reply {
        CallReply::Done { result } => Ok(result),
        CallReply::Failed { reason } => Err(CliError::failed(reason)),
    }
}
