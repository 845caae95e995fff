//! Warns when a `TYPE/BUCKET` argument has no slash, and is the name of a bucket type. A failed check is ignored, because
//! the command reports its own errors.

use std::ffi::OsStr;
use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use super::connection::Server;
use super::http_client::HttpClient;
use super::output::warn;
use crate::admin::control::{self, ControlReply, ControlRequest};
use crate::api::pbc::client::{self, Client};
use crate::api::pbc::message::generated::RpbGetBucketTypeReq;

/// A server that does not respond must not delay the command's own timeout for long.
const PATIENCE: Duration = Duration::from_secs(5);

/// An argument that selects a bucket of the default type without saying so.
#[derive(Clone, Copy)]
pub(crate) struct BareName<'a>(pub(crate) &'a str);

impl<'a> BareName<'a> {
    pub(crate) fn of(argument: &'a OsStr) -> Option<Self> {
        argument.to_str().filter(|name| !name.contains('/') && *name != "default").map(Self)
    }

    pub(crate) fn warn_if(self, is_type: bool) {
        if is_type {
            let name = self.0.escape_debug();
            warn(format_args!(
                "using the bucket default/{name}, not the bucket type {name}: write {name}/BUCKET for a bucket of that \
                 type, or default/{name} to avoid this warning"
            ));
        }
    }

    /// Asks over the control socket. Returns whether a server answered.
    pub(crate) async fn check_locally(self, data_dir: &Path) -> bool {
        let reply = timeout(PATIENCE, control::ask(data_dir, &ControlRequest::BucketTypeList)).await;
        let Ok(Ok(ControlReply::BucketTypeList { types })) = reply else { return false };
        self.warn_if(types.iter().any(|entry| entry.name == self.0));
        true
    }

    /// Fails only if the connection cannot be used any more.
    pub(super) async fn check_over_pbc(self, client: &mut Client) -> Result<(), client::ClientError> {
        let request = RpbGetBucketTypeReq { r#type: Some(self.0.to_owned().into()) };
        match client.props(&client::Request::GetBucketType(request)).await {
            Err(client::ClientError::Refused { .. }) => Ok(()),
            props => props.map(|_| self.warn_if(true)),
        }
    }

    pub(super) async fn check_over_http(self, server: &Server) {
        let check = HttpClient::with(server, async |mut client| {
            self.warn_if(client.listed_type(self.0).await.is_some());
            Ok(())
        });
        drop(timeout(PATIENCE, check).await);
    }
}

/// See [`BareName::check_locally`].
pub(crate) async fn warn_if_type(argument: Option<&OsStr>, data_dir: &Path) {
    if let Some(name) = argument.and_then(BareName::of) {
        name.check_locally(data_dir).await;
    }
}
