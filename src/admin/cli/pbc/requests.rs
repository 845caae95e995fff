//! The messages that arguments or lines of standard input describe.

use std::io;
use std::iter::once;

use super::MessageArgs;
use crate::admin::cli::CliError;
use crate::admin::cli::target::read_text;
use crate::api::pbc::client::ClientError;
use crate::api::pbc::frame;
use crate::api::pbc::message::map_op::MapOpLayout;
use crate::api::pbc::message::text::{AnyMessage, with_line_feeds};
use crate::domain::printable;

const STDIN: &str = "-";

/// Each line is read only when its message is asked for.
pub(super) type Requests = Box<dyn Iterator<Item = Result<AnyMessage, CliError>>>;

impl MessageArgs {
    pub(super) fn is_single(&self) -> bool {
        self.name != STDIN && self.text.as_deref() != Some(STDIN)
    }
}

/// The messages of `encode`, whose text may have several lines.
pub(super) fn to_encode(args: &MessageArgs) -> Result<Requests, CliError> {
    match args.text.as_deref() {
        Some(STDIN) if args.name != STDIN => one(args, &read_text("TEXT", STDIN.as_ref())?),
        _ => to_send(args),
    }
}

/// The requests of `call`.
pub(super) fn to_send(args: &MessageArgs) -> Result<Requests, CliError> {
    match (args.name.as_str(), args.text.as_deref()) {
        (STDIN, None) => Ok(lines(None, args.layout.layout())),
        (STDIN, Some(_)) => Err(mistake("TEXT", "this argument must be omitted when NAME is `-`".to_owned())),
        (name, Some(STDIN)) => Ok(lines(Some(name.to_owned()), args.layout.layout())),
        (_, text) => one(args, text.unwrap_or_default()),
    }
}

fn one(args: &MessageArgs, text: &str) -> Result<Requests, CliError> {
    let message = AnyMessage::parse(&args.name, text, args.layout.layout());
    Ok(Box::new(once(Ok(message.map_err(|error| mistake("the message", error.to_string()))?))))
}

/// Without a `name`, each line begins with one.
fn lines(name: Option<String>, layout: MapOpLayout) -> Requests {
    let parse = move |(line, number): (io::Result<String>, usize)| {
        let line = match line {
            Ok(line) => line,
            Err(cause) if cause.kind() == io::ErrorKind::InvalidData => {
                return Some(Err(mistake(
                    "standard input",
                    format!("line {number} is not valid UTF-8: use escapes such as \\377"),
                )));
            }
            Err(cause) => return Some(Err(CliError::Stdin { cause })),
        };
        let line = line.trim_start_matches('\u{feff}');
        let first = line.split_whitespace().next().filter(|word| !word.starts_with('#'))?;
        // With blanks in the place of the name, an error has the column in the line.
        let text = if name.is_some() { line.to_owned() } else { line.replacen(first, &" ".repeat(first.len()), 1) };
        let message = AnyMessage::parse(name.as_deref().unwrap_or(first), &text, layout);
        Some(message.map_err(|error| mistake("standard input", format!("line {number}: {error}"))))
    };
    Box::new(io::stdin().lines().flat_map(split_at_carriage_returns).zip(1..).filter_map(parse))
}

fn split_at_carriage_returns(line: io::Result<String>) -> Vec<io::Result<String>> {
    match line {
        Ok(line) => with_line_feeds(&line).split('\n').map(|part| Ok(part.to_owned())).collect(),
        Err(error) => vec![Err(error)],
    }
}

fn mistake(argument: &'static str, reason: String) -> CliError {
    CliError::Argument { argument, reason: printable::line(reason) }
}

pub(super) fn frame_of(message: &AnyMessage) -> Result<Vec<u8>, CliError> {
    let payload = message.payload();
    let header = frame::header(message.code.number(), payload.len()).map_err(ClientError::Frame)?;
    Ok([&header[..], &payload].concat())
}
