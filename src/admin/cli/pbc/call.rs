//! `ombak pbc call`.

use super::requests::{frame_of, to_send};
use super::{AMBIGUOUS, CallArgs};
use crate::admin::cli::outcome::FAILED;
use crate::admin::cli::output::warn;
use crate::admin::cli::{CliError, Outcome};
use crate::admin::config::Settings;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::text::AnyMessage;

const READ_AS_ADDS: &str = "this server expects the preview layout for map updates, so it would misread this update's \
     `removes` as `adds`. Use --preview to send the update in the preview layout";

pub(crate) async fn call(args: &CallArgs, settings: &Settings) -> Result<Outcome, CliError> {
    let (requests, layout) = (to_send(&args.message)?, &args.message.layout);
    let server = match layout.preview {
        true => args.server.preview_server(settings).await?,
        false => args.server.server(settings).await?,
    };
    let misreading = match (layout.preview, server.reads_preview(settings)) {
        (true, false) => Some(AMBIGUOUS),
        (false, true) => Some(READ_AS_ADDS),
        _ => None,
    };
    let (mut client, mut outcome) = (server.connect().await?, Outcome::default());
    for request in requests {
        let request = request?;
        // An earlier update may have been refused before the server saw its layout.
        if let Some(misreading) = misreading.filter(|_| request.is_ambiguous()) {
            if args.server.host.is_none() {
                return Err(CliError::failed(format!(
                    "{misreading}. The request was not sent; pass --host to send it anyway"
                )));
            }
            warn(format!("{misreading}. Sending it anyway because --host was given"));
        }
        client.send_frames(&frame_of(&request)?).await?;
        loop {
            let frame = client.receive_frame().await?;
            let reply = AnyMessage::decode(frame.code, &frame.payload, layout.layout());
            let reply = reply.map_err(|error| CliError::failed(format!("the reply cannot be read: {error}")))?;
            if reply.code == Code::RpbErrorResp {
                outcome.exit_code = FAILED;
            }
            // Without a reader, further requests are still sent.
            let is_read = args.output.print(&reply)?;
            if request.is_ended_by(&reply) {
                break;
            }
            if !is_read && args.message.is_single() {
                return Ok(outcome);
            }
        }
    }
    Ok(outcome)
}
