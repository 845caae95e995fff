//! Job: load the configuration. The file overrides the defaults, the environment (`OMBAK_…`) overrides the file, and
//! flags override the environment. For each value it is known which layer set it.
//! Knows: the keys, their types and their ranges.
//! Must not know: any module but `text_file`. `server` turns the configuration into the options of each module.

mod archive;
mod bucket_types;
mod check;
mod defaults;
mod error;
mod group;
mod hints;
mod installed;
mod keys;
mod layers;
mod normalize;
mod proxies;
mod riak;
mod values;

use std::fmt::Write as _;

use figment::value::{Dict, Value};

use self::check::check;
use self::keys::SECTION;
use self::layers::{Layer, LayerSource, env_layer, file_layer, flag_layer, text_layer};
use self::normalize::normalize;

pub(crate) use self::archive::{ArchiveUrl, parse_history};
pub(crate) use self::bucket_types::{Declaration, declarations, with_durations_in_ms};
pub use self::error::ConfigError;
pub(crate) use self::error::Origin;
pub(crate) use self::group::parse_partitions;
pub use self::keys::{Config, key_docs};
pub(crate) use self::layers::{ENV_PREFIX, FILE_NAME_DEFAULT};
pub use self::layers::{Flags, Sources};
pub(crate) use self::riak::{check_companions, convert_riak_conf};
pub(crate) use self::values::{
    ConditionScope, DeleteMode, Durability, LogFormat, MapOpLayout, OFF, PasswordHash, Replicas, StoreKind,
    WritingDatacenters, keyspace_by_n_val,
};

/// The keys that a Cassandra keyspace stores for all its servers.
pub(crate) const SHARED_KEYS: [&str; 11] = [
    "cassandra_write_deadline_ms",
    "cassandra_clock_skew_ms_max",
    "cassandra_lease_ms",
    "cassandra_conditional",
    "cassandra_datacenters",
    "cassandra_keyspaces_by_n_val",
    "cassandra_quorum_floor",
    "bucket_defaults_allow_mult",
    "bucket_defaults_last_write_wins",
    "expire_after_ms_default",
    "idempotency_retention_ms",
];

/// The checked configuration of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub(crate) config: Config,
    /// The layer of each key that is set.
    origins: Vec<(&'static str, Origin)>,
    /// Whether a configuration file was read.
    pub(crate) has_file: bool,
}

impl Settings {
    /// Merges all layers and checks the result.
    ///
    /// # Errors
    /// When a file cannot be read, a key is unknown, or a value has the wrong type or is out of range.
    pub fn load(sources: &Sources) -> Result<Self, ConfigError> {
        let (file, env, flags) = (file_layer(sources)?, env_layer(sources)?, flag_layer(&sources.flags)?);
        Self::of_layers(file.into_iter().chain([env, flags]), sources)
    }

    /// Loads the settings of a command, which also finds the file of the installed server.
    pub(crate) fn of_command(sources: &Sources) -> Result<Self, ConfigError> {
        let (env, flags) = (env_layer(sources)?, flag_layer(&sources.flags)?);
        let file = installed::file_layer(sources, [&flags, &env])?;
        Self::of_layers(file.into_iter().chain([env, flags]), sources)
    }

    /// The text of a file over some defaults, without the environment.
    pub(crate) fn of_text(text: &str, defaults: &Flags) -> Result<Self, ConfigError> {
        let text = text.trim_start_matches('\u{feff}');
        Self::of_layers([flag_layer(defaults)?, text_layer(FILE_NAME_DEFAULT.into(), text)?], &Sources::default())
    }

    /// Merges these layers over the defaults. `sources` only tells where paths begin.
    fn of_layers(layers: impl IntoIterator<Item = Layer>, sources: &Sources) -> Result<Self, ConfigError> {
        let defaults = Layer::defaults();
        let mut origins: Vec<(&str, Origin)> = Vec::new();
        let (mut values, mut has_file) = (Dict::new(), false);
        for layer in layers {
            has_file |= matches!(layer.source, LayerSource::File(_));
            for (key, value) in layer.values {
                let origin = layer.source.origin(&key);
                let Some((known, _)) = key_docs().find(|(known, _)| *known == key) else {
                    return Err(ConfigError::UnknownKey { key: dotted(key, &value), origin });
                };
                values.insert(key, value);
                match origins.iter_mut().find(|(key, _)| *key == known) {
                    Some(entry) => entry.1 = origin,
                    None => origins.push((known, origin)),
                }
            }
        }
        for (key, default) in defaults.values {
            let value = match values.remove(&key) {
                Some(set) => {
                    normalize(&key, set, &default, sources).map_err(|reason| bad_value(&origins, &key, reason))?
                }
                None => default,
            };
            values.insert(key, value);
        }
        let key = |error: &figment::Error| error.path.first().cloned().unwrap_or_default();
        let mut config: Config = Value::from(values)
            .deserialize()
            .map_err(|error| bad_value(&origins, &key(&error), error.kind.to_string()))?;
        defaults::adjust(&mut config, |key| origin_of(&origins, key) != Origin::Default);
        if !config.cassandra_contact_points.is_empty() && origin_of(&origins, "store") == Origin::Default {
            let reason = r#"needs store = "cassandra", or store = "embedded" to leave the cluster unused"#;
            return Err(bad_value(&origins, "cassandra_contact_points", reason.to_owned()));
        }
        for check in [check, proxies::check, archive::check, group::check] {
            check(&config).map_err(|(key, reason)| bad_value(&origins, key, reason))?;
        }
        Ok(Self { config, origins, has_file })
    }

    /// These settings, with a keyspace's values for the keys that no layer has set.
    pub(crate) fn adopting(&self, stored: &[(&'static str, String)]) -> Result<Self, ConfigError> {
        let invalid = |key: &str, reason| bad_value(&self.origins, key, reason);
        let mut values = layers::to_dict(&self.config).map_err(|error| invalid("", error.to_string()))?;
        for (key, text) in stored.iter().filter(|(key, _)| self.origin(key) == Origin::Default) {
            if let Some(value) = values.get_mut(key) {
                *value =
                    normalize(key, text.as_str().into(), value, &Sources::default()).map_err(|it| invalid(key, it))?;
            }
        }
        let config = Value::from(values).deserialize().map_err(|error| invalid("", error.to_string()))?;
        Ok(Self { config, ..self.clone() })
    }

    /// Settings in which only these keys count as set.
    #[cfg(test)]
    pub(crate) fn of_config(config: Config, set_keys: &[&'static str]) -> Self {
        Self { config, origins: set_keys.iter().map(|key| (*key, Origin::Flag)).collect(), has_file: false }
    }

    /// Refuses to fill the data directory of the installed service as another user.
    pub(crate) fn check_service_user(&self) -> Result<(), String> {
        installed::check_service_user(&self.config.data_dir, self.origin("data_dir"))
    }

    /// The layer that has set a key.
    pub(crate) fn origin(&self, key: &str) -> Origin {
        origin_of(&self.origins, key)
    }

    /// The configuration as a TOML file with the same values. Comments give the meaning and the layer of each.
    #[doc(hidden)]
    pub fn to_toml(&self, only_set_keys: bool) -> String {
        let values = toml::Table::try_from(&self.config).unwrap_or_default();
        let (mut text, mut section) = (String::new(), String::new());
        for (key, doc) in key_docs() {
            let origin = self.origin(key);
            if let Some(value) = values.get(key).filter(|_| !only_set_keys || origin != Origin::Default) {
                let key_in_full = key;
                let (text, key) = match key.strip_prefix(SECTION) {
                    Some(rest) => (&mut section, &rest[1..]),
                    None => (&mut text, key),
                };
                // To set this key, even to its default, would overrule the keyspace.
                let is_left_to_keyspace = self.config.store == StoreKind::Cassandra
                    && SHARED_KEYS.contains(&key_in_full)
                    && origin == Origin::Default;
                let line = if is_left_to_keyspace { format!("# {key}") } else { format!("{key} = {value}") };
                // Writing to a string cannot fail.
                let _ = writeln!(text, "# {doc}\n# Set by: {origin}\n{line}\n");
            }
        }
        if section.is_empty() { text } else { format!("{text}[{SECTION}]\n\n{section}") }
    }
}

/// The name of a key, or that of the first key inside it if it is a table.
fn dotted(key: String, value: &Value) -> String {
    match value.as_dict().and_then(|table| table.iter().next()) {
        Some((inner, value)) => dotted(format!("{key}.{inner}"), value),
        None => key,
    }
}

fn bad_value(origins: &[(&'static str, Origin)], key: &str, reason: String) -> ConfigError {
    ConfigError::BadValue { key: key.to_owned(), origin: origin_of(origins, key), reason }
}

fn origin_of(origins: &[(&'static str, Origin)], key: &str) -> Origin {
    origins.iter().find(|(known, _)| *known == key).map_or(Origin::Default, |(_, origin)| origin.clone())
}

#[cfg(test)]
mod tests;
