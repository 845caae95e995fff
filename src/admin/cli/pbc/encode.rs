//! `ombak pbc encode`.

use std::io::{self, IsTerminal};

use super::requests::{frame_of, to_encode};
use super::{AMBIGUOUS, MessageArgs};
use crate::admin::cli::output::{warn, write};
use crate::admin::cli::{CliError, CliOutcome};

pub(crate) fn encode(args: &MessageArgs) -> Result<CliOutcome, CliError> {
    for message in to_encode(args)? {
        let message = message?;
        if message.may_be_misread() {
            warn(AMBIGUOUS);
        }
        if io::stdout().is_terminal() {
            return Err(CliError::failed(
                "cannot write to a terminal, because frames are binary: redirect the output to a file or a pipe"
                    .to_owned(),
            ));
        }
        if !write(&frame_of(&message)?)? {
            break;
        }
    }
    Ok(CliOutcome::default())
}
