//! Why the state of a data type cannot be decoded, and the limits that lead to it.

use thiserror::Error;

use crate::support::erlang::external::DecodeError;

/// The reason of [`StateError::TooLarge`] in a small process.
pub(crate) const NO_MEMORY: &str =
    "the value needs more than half of the server's spare memory (total memory minus store_memory_bytes_max)";

/// Why a state cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StateError {
    /// The bytes are no state of their data type. Riak ignores such a value.
    #[error("{0}")]
    Malformed(&'static str),
    /// The state may be sound, but exceeds a limit of the decoder.
    #[error("the data type is too large to import: {0}")]
    TooLarge(&'static str),
}

impl From<DecodeError> for StateError {
    fn from(_: DecodeError) -> Self {
        Self::Malformed("the value is not a complete Erlang term")
    }
}

/// What is left of a limit for one object.
#[derive(Debug)]
pub(super) struct Budget {
    left: usize,
    exceeded: &'static str,
}

impl Budget {
    pub(super) fn inflated_bytes() -> Self {
        Self { left: 64 * 1024 * 1024, exceeded: "the value decompresses to more than 64 MiB" }
    }

    /// Members, fields and entries of clocks. There is memory for so many.
    pub(super) fn items(fitting: usize) -> Self {
        match fitting {
            ..2_000_000 => Self { left: fitting, exceeded: NO_MEMORY },
            _ => Self {
                left: 2_000_000,
                exceeded: "the value has more than 2 million members, fields and clock entries",
            },
        }
    }

    /// A merge can take far longer, and give far more, than its states have bytes.
    pub(super) fn steps() -> Self {
        Self { left: 32_000_000, exceeded: "merging the object's CRDT states would take too long" }
    }

    pub(super) fn spend(&mut self, amount: usize) -> Result<(), StateError> {
        self.left = self.left.checked_sub(amount).ok_or(StateError::TooLarge(self.exceeded))?;
        Ok(())
    }
}
