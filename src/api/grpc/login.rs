//! Authenticates requests. If clients must log in, they do so with each request: by the header `authorization`, or by
//! the certificate of the connection.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::{Extensions, Status};
use tower::ServiceExt;

use super::connection::Peer;
use super::header::TERM_METADATA;
use crate::domain::atomix::MapName;
use crate::security::{Access, Credentials, Logins, NoAccess, Permission, Place, lower_case, parse_authorization};

/// Services that need no login: health and reflection.
const OPEN: [&str; 2] = ["/grpc.health.", "/grpc.reflection."];

/// What a primary calls at its backups. Members need no users: they show their certificates.
const GROUP: &str = "/ombak.group.";
const BACKUP: &str = "/atomix.pb.map.MapService/Backup";

/// Marks a request whose caller says that it is a member. While logins are required, its certificate must prove that.
#[derive(Clone)]
struct MemberCall(Option<Logins>);

impl MemberCall {
    /// The name in the caller's certificate. `None` if security is off.
    fn name(&self, extensions: &Extensions) -> Result<Option<Arc<str>>, Status> {
        self.0.as_ref().is_some_and(Logins::are_asked_for).then(|| member_name(extensions.get::<Peer>())).transpose()
    }
}

/// If a request has this extension, its login puts the user's name there for the log.
#[derive(Clone, Default)]
pub(super) struct LoggedUser(pub(super) Arc<OnceLock<String>>);

/// A service that adds the sender's [`Access`] to each request.
#[derive(Clone)]
pub(super) struct Guarded<S> {
    pub(super) inner: S,
    /// Checks logins. If it is `None`, every client has all permissions.
    pub(super) logins: Option<Logins>,
    /// Whether this server is a member of a group.
    pub(super) is_member: bool,
}

impl<S, A> Service<Request<A>> for Guarded<S>
where
    S: Service<Request<A>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
    A: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        // A request must not take a place that others wait for before it is authenticated.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        let is_open = OPEN.iter().any(|service| request.uri().path().starts_with(service));
        let logins = self.logins.clone().filter(|_| !is_open);
        let (inner, path) = (self.inner.clone(), request.uri().path());
        if self.is_member
            && (path.starts_with(GROUP) || path == BACKUP && request.headers().contains_key(TERM_METADATA))
        {
            return Box::pin(async move {
                let call = MemberCall(logins);
                if let Err(status) = call.name(request.extensions()) {
                    return Ok(status.into_http());
                }
                request.extensions_mut().insert(call);
                inner.oneshot(request).await
            });
        }
        Box::pin(async move {
            let access = match logins {
                None => Ok(Access::unlimited()),
                Some(logins) if !logins.are_asked_for() => Ok(logins.anonymous()),
                Some(logins) => log_in(&logins, request.headers(), request.extensions().get::<Peer>()).await,
            };
            let access = match access {
                Ok(access) => access,
                Err(status) => return Ok(status.into_http()),
            };
            if let Some((logged, user)) = request.extensions().get::<LoggedUser>().zip(access.user()) {
                logged.0.get_or_init(|| user.to_owned());
            }
            if let Some((peer, user)) = request.extensions().get::<Peer>().zip(access.user()) {
                peer.client.set_user(user);
            }
            request.extensions_mut().insert(access);
            let mut anonymous = None;
            match request.extensions().get::<Peer>() {
                Some(peer) if is_open => anonymous = Some(peer.login.begin_anonymous()),
                Some(peer) => peer.login.let_in(),
                None => {}
            }
            let response = inner.oneshot(request).await?;
            let Some(anonymous) = anonymous else { return Ok(response) };
            // The request lasts as long as the body of its answer.
            let holding = move |frame| {
                let _held = &anonymous;
                frame
            };
            Ok(response.map(|body| Body::new(body.map_frame(holding))))
        })
    }
}

fn member_name(peer: Option<&Peer>) -> Result<Arc<str>, Status> {
    let nobody = || {
        Status::unauthenticated(
            "security is enabled, so a member must present a certificate signed by a CA in tls_ca_file",
        )
    };
    peer.and_then(|peer| peer.common_name.clone()).ok_or_else(nobody)
}

/// Checks that a caller is the member with this name.
pub(super) fn permit_member(extensions: &Extensions, name: &str) -> Result<(), Status> {
    match extensions.get::<MemberCall>().map(|call| call.name(extensions)).transpose()? {
        Some(shown) if shown.as_ref().is_none_or(|shown| shown.eq_ignore_ascii_case(name)) => {
            extensions.get::<Peer>().inspect(|peer| peer.login.let_in());
            Ok(())
        }
        _ => Err(Status::permission_denied(
            "the common name in the client certificate does not match the primary's group_member setting",
        )),
    }
}

async fn log_in(logins: &Logins, headers: &HeaderMap, peer: Option<&Peer>) -> Result<Access, Status> {
    let Some(Peer { caller, is_secret: true, common_name, .. }) = peer else {
        if let Some(peer) = peer {
            peer.caller.log_plain_text();
        }
        return Err(Status::unauthenticated("security is enabled, so authentication requires TLS"));
    };
    let (user, password) = match headers.get("authorization") {
        Some(header) => parse_authorization(header.as_bytes()).ok_or_else(|| {
            let reason = "the authorization header is malformed";
            caller.log_refused(&reason);
            Status::unauthenticated(reason)
        })?,
        None => {
            let nobody = || Status::unauthenticated("security is enabled, please authenticate");
            (lower_case(common_name.as_deref().ok_or_else(nobody)?), Vec::new().into())
        }
    };
    let credentials = Credentials::new(user, password, caller.peer, common_name.as_deref().map(str::to_owned));
    logins.log_in_request(credentials, headers).await.ok_or_else(|| Status::unauthenticated("authentication failed"))
}

/// The permissions of a request's sender. A request that bypassed [`Guarded`] has none.
pub(super) fn sender(extensions: &Extensions) -> Result<Access, Status> {
    extensions.get::<Access>().cloned().ok_or_else(|| Status::unauthenticated("the request is not authenticated"))
}

/// Checks that a client has a permission on a map. Only the map's own name counts, not its protocol.
pub(super) fn permit(access: &Access, permission: Permission, map: &MapName) -> Result<(), Status> {
    permit_at(access, permission, Place::Bucket(&map.primitive_namespace, &map.primitive_name))
}

/// Checks that a client has a permission.
pub(super) fn permit_at(access: &Access, permission: Permission, place: Place<'_>) -> Result<(), Status> {
    access.require(permission, place).map_err(|error| match error {
        NoAccess::Expired => Status::unauthenticated(error.to_string()),
        _ => Status::permission_denied(error.to_string()),
    })
}
