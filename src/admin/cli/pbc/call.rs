//! `ombak pbc call`.

use super::requests::{frame_of, to_send};
use super::{AMBIGUOUS, CallArgs};
use crate::admin::cli::outcome::FAILED;
use crate::admin::cli::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::text::AnyMessage;

pub(crate) async fn call(args: &CallArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let (requests, layout) = (to_send(&args.message)?, &args.message.layout);
    let server = match layout.preview {
        true => args.server.preview_server(settings).await?,
        false => args.server.server(settings).await?,
    };
    let (mut client, mut outcome) = (server.connect().await?, CliOutcome::default());
    for request in requests {
        let mut request = request?;
        if request.may_be_misread() && !server.reads_preview(settings) {
            return Err(CliError::failed(format!("{AMBIGUOUS}. The request was not sent")));
        }
        request.declare_layout();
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
