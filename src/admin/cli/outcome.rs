//! The output of a command, and its exit code.

/// The exit code of a command that was refused.
pub(super) const FAILED: u8 = 1;
/// The exit code of a command that has reached the server, and reports a problem with it.
pub(super) const PROBLEM: u8 = 3;

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct CliOutcome {
    /// The text for standard output, with a line end after each line.
    pub text: String,
    /// The exit code, which is 0 if all went well.
    pub exit_code: u8,
    /// A warning in one line for standard error, if there is one.
    pub warning: Option<String>,
}

impl CliOutcome {
    /// The outcome of a command that has succeeded.
    pub(crate) fn done(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    pub(super) fn json(value: &serde_json::Value) -> Self {
        Self::done(format!("{value:#}\n"))
    }
}
