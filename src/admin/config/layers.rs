//! Reads the layers of a configuration: the file, the environment and the flags.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use figment::value::{Dict, Value};
use regex::Regex;
use serde::Serialize;

use super::error::{ConfigError, Origin};
use super::hints;
use super::keys::{Config, SECTION};
use crate::support::text_file;

/// The configuration file that is read from the current directory if no other one is named.
pub(crate) const FILE_NAME_DEFAULT: &str = "ombak.toml";

/// The prefix of all environment variables that set keys.
pub(crate) const ENV_PREFIX: &str = "OMBAK_";

/// The variable that names the file. It is no key. An empty value only keeps commands from reading the installed file.
pub(super) const FILE_VARIABLE: &str = "OMBAK_CONFIG";

/// The sources of all layers above the defaults.
#[derive(Debug, Default)]
pub struct Sources {
    /// The file that `--config` names. It must exist. Without it, `OMBAK_CONFIG` may name one.
    pub file: Option<PathBuf>,
    /// The directory that may have an `ombak.toml`.
    pub current_dir: PathBuf,
    /// The environment. Only `HOME` and names that begin with `OMBAK_` count.
    pub env: Vec<(OsString, OsString)>,
    /// The flags.
    pub flags: Flags,
}

impl Sources {
    /// An empty variable counts as not set.
    fn variable(&self, name: &str) -> Option<&OsStr> {
        self.env.iter().find(|(set, value)| set == name && !value.is_empty()).map(|(_, value)| &**value)
    }

    /// Replaces `~` by the home directory, and drops a line end.
    pub(super) fn expand_path(&self, written: &str) -> Result<String, String> {
        // Release 0.1.0 took paths literally, and may have stored data there.
        if self.current_dir.join(written).exists() {
            return Ok(written.to_owned());
        }
        let path = written.trim_end_matches(['\r', '\n']);
        let in_home = path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/'));
        match self.variable("HOME").and_then(OsStr::to_str).zip(in_home) {
            Some((home, rest)) => Ok(format!("{home}{rest}")),
            None if path.starts_with(['~', '$']) => Err(format!("{path:?} cannot be expanded: use the full path")),
            None => Ok(path.to_owned()),
        }
    }
}

/// The keys that flags can set.
#[derive(Debug, Default, Serialize)]
pub struct Flags {
    /// `--data-dir`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
    /// `--pbc`
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pbc_listen: Vec<String>,
    /// `--pbc-preview`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pbc_preview_listen: Option<String>,
    /// `--http`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_listen: Option<String>,
    /// `--grpc`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc_listen: Option<String>,
    /// `--node-name`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// `--log`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
}

/// The kind of a layer.
pub(super) enum LayerSource {
    Default,
    File(PathBuf),
    Env,
    Flag,
}

impl LayerSource {
    pub(super) fn origin(&self, key: &str) -> Origin {
        match self {
            Self::Default => Origin::Default,
            Self::File(path) => Origin::File(path.clone()),
            Self::Env => Origin::Env(format!("{ENV_PREFIX}{}", key.to_uppercase())),
            Self::Flag => Origin::Flag,
        }
    }
}

pub(super) struct Layer {
    pub(super) source: LayerSource,
    pub(super) values: Dict,
}

impl Layer {
    fn empty(source: LayerSource) -> Self {
        Self { source, values: Dict::new() }
    }

    pub(super) fn defaults() -> Self {
        Self { source: LayerSource::Default, values: to_dict(&Config::default()).unwrap_or_default() }
    }
}

/// Reads the file that is named, or the one in the current directory if there is one.
pub(super) fn file_layer(sources: &Sources) -> Result<Option<Layer>, ConfigError> {
    let path = match sources.file.as_deref().or(sources.variable(FILE_VARIABLE).map(Path::new)) {
        Some(path) => path.to_str().and_then(|path| sources.expand_path(path).ok()).map_or(path.into(), PathBuf::from),
        None => {
            let path = sources.current_dir.join(FILE_NAME_DEFAULT);
            if !path.exists() {
                return Ok(None);
            }
            path
        }
    };
    read_layer(path).map(Some)
}

pub(super) fn read_layer(path: PathBuf) -> Result<Layer, ConfigError> {
    match text_file::read(&path) {
        Ok(text) => text_layer(path, &text),
        Err(cause) => Err(ConfigError::FileUnreadable { path, cause }),
    }
}

/// Parses the text of a file. `path` is for errors.
pub(super) fn text_layer(path: PathBuf, text: &str) -> Result<Layer, ConfigError> {
    let table = text.parse::<toml::Table>().map_err(|error| file_syntax(&path, text, &error))?;
    let mut values = to_dict(&table).map_err(|error| ConfigError::BadValue {
        key: error.path.join("."),
        origin: Origin::File(path.clone()),
        reason: error.kind.to_string(),
    })?;
    if let Some(section) = values.get(SECTION).and_then(Value::as_dict).cloned() {
        values.remove(SECTION);
        values.extend(section.into_iter().map(|(key, value)| (format!("{SECTION}_{key}"), value)));
    }
    Ok(Layer { source: LayerSource::File(path), values })
}

fn file_syntax(path: &Path, text: &str, error: &toml::de::Error) -> ConfigError {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = (before.matches('\n').count() + 1).min(text.lines().count().max(1));
    let reason = hints::for_syntax(text, line, &error.message().replace('\n', ", "));
    ConfigError::FileSyntax { path: path.to_owned(), line, reason }
}

/// Reads the environment. All its values are texts.
pub(super) fn env_layer(sources: &Sources) -> Result<Layer, ConfigError> {
    let mut layer = Layer::empty(LayerSource::Env);
    for (name, value) in &sources.env {
        let Some(key) = name.to_str().and_then(|name| name.strip_prefix(ENV_PREFIX)) else {
            continue;
        };
        // Tests use these variables for themselves, and start servers with them set.
        if key == "VECTORS" || key.starts_with("TEST_") {
            continue;
        }
        if name == FILE_VARIABLE || is_injected(key, value) {
            continue;
        }
        let key = key.to_lowercase();
        let Some(text) = value.to_str() else {
            return Err(ConfigError::BadValue {
                origin: layer.source.origin(&key),
                key,
                reason: "is not UTF-8".to_owned(),
            });
        };
        layer.values.insert(key, text);
    }
    Ok(layer)
}

/// Whether Kubernetes has set the variable. It tells each pod the addresses of all services, and for a service named
/// `ombak` these variables begin with [`ENV_PREFIX`].
#[expect(clippy::expect_used, reason = "a test uses the pattern")]
pub(super) fn is_injected(key: &str, value: &OsStr) -> bool {
    const NAMES: &str = "^(.+_)?(SERVICE_(HOST|PORT(_.+)?)|PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$";
    let is_url =
        || ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.as_encoded_bytes().starts_with(scheme.as_bytes()));
    let is_port = key == "PORT" || key.ends_with("_PORT");
    Regex::new(NAMES).expect("it is a pattern").is_match(key) || is_port && is_url()
}

pub(super) fn flag_layer(flags: &Flags) -> Result<Layer, ConfigError> {
    let values = to_dict(flags).map_err(|error| ConfigError::BadValue {
        // Only a path can fail, because all other flags are text.
        key: "data_dir".to_owned(),
        origin: Origin::Flag,
        reason: error.kind.to_string(),
    })?;
    Ok(Layer { source: LayerSource::Flag, values })
}

pub(super) fn to_dict<T: Serialize>(values: &T) -> Result<Dict, figment::Error> {
    Ok(Value::serialize(values)?.into_dict().unwrap_or_default())
}
