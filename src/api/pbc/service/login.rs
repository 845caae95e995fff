//! Logs clients in (`security.md#the-handshake`): first comes TLS, and then the name and password. Until then every
//! other request is refused without decoding it.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep_until};

use super::fields::required;
use super::outcome::PbcOutcome;
use super::refusal::PbcRefusal;
use super::state::{ClientState, Login, Service};
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::{Reply, decode_login};
use crate::security::{Access, Credentials};

/// The time from a wrong login to its answer. It is always the same, so it does not reveal what was wrong.
const FAILURE_TIME: Duration = Duration::from_secs(5);

/// The number of wrong logins after which a connection is closed.
const FAILURES_MAX: u32 = 3;

/// Answers a client that has not logged in.
pub(super) async fn answer(
    service: &Service,
    state: &mut ClientState,
    code: u8,
    payload: &Bytes,
) -> Result<PbcOutcome, PbcRefusal> {
    let code = Code::from_number(code);
    match &state.login {
        Some((Login::Tls { has_certificate }, _)) => match code {
            Some(Code::RpbStartTls) if *has_certificate => Ok(PbcOutcome::Handshake(Reply::StartTls)),
            Some(Code::RpbStartTls) => {
                state.caller.log_refused(&"the client requested TLS, but tls_certificate_file is not set");
                Err(PbcRefusal::NoCertificate)
            }
            _ => {
                state.caller.log_plain_text();
                Err(PbcRefusal::TlsFirst)
            }
        },
        Some((Login::Name { .. }, _)) if code != Some(Code::RpbAuthReq) => Err(PbcRefusal::LoginFirst),
        Some((Login::Name { common_name, failures }, deadline)) => {
            let (common_name, failures, deadline) = (common_name.clone(), failures + 1, *deadline);
            let received = Instant::now();
            match log_in(service, state, common_name.clone(), payload).await? {
                Some(access) => {
                    (state.login, state.access) = (None, access);
                    Ok(PbcOutcome::Reply(Reply::Auth))
                }
                None => {
                    state.login = Some((Login::Name { common_name, failures }, deadline));
                    sleep_until(received + FAILURE_TIME).await;
                    Err(PbcRefusal::LoginFailed { is_last: failures >= FAILURES_MAX })
                }
            }
        }
        None => Err(PbcRefusal::LoginFirst),
    }
}

async fn log_in(
    service: &Service,
    state: &ClientState,
    common_name: Option<String>,
    payload: &Bytes,
) -> Result<Option<Access>, PbcRefusal> {
    let request = decode_login(payload.clone())?;
    let Ok(user) = String::from_utf8(required(request.user).to_vec()) else {
        state.caller.log_refused(&"the user's name is not UTF-8");
        return Ok(None);
    };
    let password = required(request.password).to_vec().into();
    let Some(logins) = &service.logins else { return Ok(None) };
    Ok(logins.log_in(Credentials::new(user, password, state.caller.peer, common_name)).await)
}
