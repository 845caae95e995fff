//! The service, and the state that it keeps for each connection.

use bytes::Bytes;
use tokio::time::Instant;

use super::error;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::map_op::{MapOpLayout, MapOpLayoutOption, MapOpOptions};
use crate::api::pbc::message::{MessageError, Reply};
use crate::api::riak::ServiceOptions;
use crate::engine::Engine;
use crate::search::Search;
use crate::security::{Access, Logins, NoAccess};
use crate::support::net::Caller;
use crate::support::telemetry::refused;

/// Answers requests. A clone is another handle to the same service.
#[derive(Clone)]
pub struct Service {
    pub(super) engine: Engine,
    /// Checks logins. If it is `None`, nobody has to log in.
    pub(super) logins: Option<Logins>,
    pub(super) options: ServiceOptions,
    /// `None` if search is off.
    pub(super) search: Option<Search>,
    pub(super) is_preview_listener: bool,
}

impl Service {
    /// A service whose clients need no login.
    pub fn new(engine: Engine, options: ServiceOptions) -> Self {
        Self { engine, logins: None, options, search: None, is_preview_listener: false }
    }

    pub(crate) fn with_search(self, search: Option<Search>) -> Self {
        Self { search, ..self }
    }

    /// Makes clients log in while security is on.
    pub fn guarded_by(self, logins: Logins) -> Self {
        Self { logins: Some(logins), ..self }
    }

    /// Makes it read every `MapOp` in the preview layout.
    pub(crate) fn in_preview_layout(mut self) -> Self {
        self.options.map_op_layout = MapOpLayoutOption::Preview;
        self.is_preview_listener = true;
        self
    }

    /// The state of a new connection. This decides whether the client must log in. If so, it must do a TLS handshake
    /// and log in by `deadline`. `has_certificate` says whether the server supports TLS.
    pub fn receive(&self, caller: Caller, has_certificate: bool, deadline: Instant) -> ClientState {
        let login = self.asks_for_logins().then_some((Login::Tls { has_certificate }, deadline));
        let access = self.logins.as_ref().map(Logins::anonymous).unwrap_or_default();
        ClientState { login, access, ..ClientState::new(caller) }
    }

    /// Takes in what other servers have changed of properties and users. This comes before a connection or a request.
    pub(crate) async fn catch_up(&self) {
        if self.engine.is_shared() {
            // The future is large, and the embedded store does not need it.
            Box::pin(async {
                self.engine.catch_up().await;
                if let Some(logins) = &self.logins {
                    logins.catch_up().await;
                }
            })
            .await;
        }
    }

    /// Looks up a message code. As in Riak, the codes of search are unknown while search is disabled.
    pub(super) fn served_code(&self, number: u8) -> Result<Code, MessageError> {
        let is_served = |code: &Code| code.is_served() || (code.is_of_search() && self.search.is_some());
        Code::from_number(number).filter(is_served).ok_or(MessageError::UnknownCode { code: number })
    }

    /// The search indexes, for the handler of a request with this code.
    pub(super) fn search(&self, code: Code) -> Result<&Search, MessageError> {
        self.search.as_ref().ok_or(MessageError::UnknownCode { code: code.number() })
    }

    /// How to decode the next `MapOp` of a connection.
    pub(super) fn map_op_options(&self, state: &ClientState) -> MapOpOptions {
        let (layout, depth_max) = (self.options.map_op_layout, self.options.map_depth_max);
        MapOpOptions { layout, remembered: state.map_op_layout, depth_max }
    }

    /// Whether new clients have to log in.
    pub(super) fn asks_for_logins(&self) -> bool {
        self.logins.as_ref().is_some_and(Logins::are_asked_for)
    }
}

/// The service's state for a connection.
#[derive(Debug)]
pub struct ClientState {
    pub(super) caller: Caller,
    /// The next step of the login and its deadline. `None` if the client need not log in, or has done so.
    pub(super) login: Option<(Login, Instant)>,
    /// The client's permissions.
    pub(super) access: Access,
    /// The client id. Clients set it and read it, and it has no other effect (`riak-behaviour.md#connections`).
    pub(super) client_id: Bytes,
    /// The layout of `MapOp` that was detected in earlier requests.
    pub(super) map_op_layout: Option<MapOpLayout>,
}

/// The next step of a client's login.
#[derive(Clone, Debug)]
pub(super) enum Login {
    /// The client must begin a TLS handshake.
    Tls {
        /// Whether the server has a certificate for it.
        has_certificate: bool,
    },
    /// The client must send its name and password over TLS.
    Name {
        /// The common name of the client's certificate, if it has shown one.
        common_name: Option<String>,
        /// The number of failed attempts.
        failures: u32,
    },
}

impl ClientState {
    /// The state of a new connection with all permissions.
    pub fn new(caller: Caller) -> Self {
        let client_id = Bytes::from_static(&[0; 4]);
        Self { caller, login: None, access: Access::unlimited(), client_id, map_op_layout: None }
    }

    /// The state after a TLS handshake. `common_name` is from the client's certificate, if it has shown one.
    pub fn behind_handshake(self, common_name: Option<String>) -> Self {
        let login = self.login.map(|(_, deadline)| (Login::Name { common_name, failures: 0 }, deadline));
        Self { login, ..self }
    }

    pub(crate) fn caller(&self) -> Caller {
        self.caller
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.access.user()
    }

    /// The last reply for a connection without a login, if security was enabled after the connection was opened.
    pub(crate) fn expiry_reply(&self) -> Option<Reply> {
        self.access.has_expired().then(|| error::reply(&NoAccess::Expired.into()))
    }

    /// Logs that the client has sent something which is no frame.
    pub(crate) fn note_bad_frame(&self, reason: &str) {
        refused::frame(self.caller.peer, reason);
    }

    /// Notes that a timeout ends the connection. It is logged if it is that of the login.
    pub(crate) fn note_timeout(&self) {
        if self.login_deadline().is_some_and(|deadline| deadline <= Instant::now()) {
            self.caller.log_timed_out();
        }
    }

    /// The time by which the client must have logged in. `None` if it need not, or has done so.
    pub fn login_deadline(&self) -> Option<Instant> {
        self.login.as_ref().map(|(_, deadline)| *deadline)
    }
}
