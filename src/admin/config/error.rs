//! The errors of a configuration, and the places where values can be set.

use std::fmt;
use std::path::PathBuf;

use super::hints::for_unknown_key;

/// The layer that has set a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// No layer has set it.
    Default,
    /// The configuration file at this path.
    File(PathBuf),
    /// The environment variable of this name.
    Env(String),
    /// A flag.
    Flag,
}

/// The configuration is invalid. Each text is one line that names the key and its layer.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read config file {}: {cause}", path.display())]
    FileUnreadable {
        /// The file.
        path: PathBuf,
        /// What the system said.
        cause: std::io::Error,
    },
    /// The file is not TOML.
    #[error("config file {}, line {line}: {reason}", path.display())]
    FileSyntax {
        /// The file.
        path: PathBuf,
        /// The line of the fault, counted from 1.
        line: usize,
        /// What the parser said.
        reason: String,
    },
    /// The key does not exist.
    #[error("unknown key `{}` in {origin}: {}", key.escape_debug(), for_unknown_key(key))]
    UnknownKey {
        /// The key.
        key: String,
        /// Its layer.
        origin: Origin,
    },
    /// The value has the wrong type or is out of range.
    #[error("key `{key}` ({origin}): {reason}")]
    BadValue {
        /// The key.
        key: String,
        /// Its layer.
        origin: Origin,
        /// The reason.
        reason: String,
    },
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Env(name) => write!(f, "environment variable {name}"),
            Self::Flag => f.write_str("command line"),
        }
    }
}
