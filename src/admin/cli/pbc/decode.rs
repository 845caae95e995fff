//! `ombak pbc decode`.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use bytes::BytesMut;
use tokio_util::codec::Decoder;

use super::DecodeArgs;
use crate::admin::cli::outcome::FAILED;
use crate::admin::cli::output::warn;
use crate::admin::cli::{CliError, CliOutcome};
use crate::api::pbc::client::FRAME_SIZE_BYTES_MAX;
use crate::api::pbc::frame::{self, FrameCodec, HEADER_BYTES};
use crate::api::pbc::message::text::AnyMessage;

/// Prints each message when it has arrived. It goes on behind a damaged one, as long as the frames can be found.
pub(crate) fn decode(args: &DecodeArgs) -> Result<CliOutcome, CliError> {
    let DecodeArgs { file, layout, output, show_passwords } = args;
    let file = file.as_deref().filter(|file| *file != Path::new("-"));
    let unreadable = |cause: io::Error| match file {
        Some(file) => CliError::failed(format!("cannot read {}: {cause}", file.display())),
        None => CliError::Stdin { cause },
    };
    let mut input: Box<dyn Read> = match file {
        Some(file) => Box::new(File::open(file).map_err(unreadable)?),
        None => Box::new(io::stdin().lock()),
    };
    let mut layout = layout.layout();
    let (mut codec, mut buffer) = (FrameCodec::new(FRAME_SIZE_BYTES_MAX), BytesMut::new());
    let (mut offset, mut outcome, mut arrived) = (0, CliOutcome::default(), vec![0; 64 * 1024]);
    loop {
        while let Some(frame) = codec.decode(&mut buffer).map_err(|error| damage(offset, error.to_string()))? {
            match AnyMessage::decode(frame.code, &frame.payload, layout) {
                Ok(mut message) => {
                    if !show_passwords {
                        message.mask_password();
                    }
                    if !output.print(&message)? {
                        return Ok(outcome);
                    }
                    layout = message.layout;
                }
                Err(error) => {
                    warn(damage(offset, error.to_string()));
                    outcome.exit_code = FAILED;
                }
            }
            offset += HEADER_BYTES + frame.payload.len();
        }
        match input.read(&mut arrived) {
            Ok(0) if buffer.is_empty() => return Ok(outcome),
            Ok(0) => return Err(damage(offset, frame::cut(&buffer))),
            Ok(count) => buffer.extend_from_slice(&arrived[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(unreadable(error)),
        }
    }
}

fn damage(offset: usize, reason: String) -> CliError {
    CliError::failed(format!("cannot decode the frame at offset {offset}: {reason}"))
}
