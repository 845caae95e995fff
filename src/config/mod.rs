//! Job: load the configuration. The file overrides the defaults, the environment (`OMBAK_…`) overrides the file, and
//! flags override the environment. For each value it is known which layer set it.
//! Knows: the keys, their types and their ranges.
//! Must not know: any other room. `server` turns the configuration into the options of each room.

mod check;
mod error;
mod keys;
mod layers;
mod values;

use std::fmt::Write as _;

use figment::Figment;

use self::check::check;
use self::keys::{KEY_DOCS, SECTION};
use self::layers::{Layer, env_layer, file_layer, flag_layer, to_dict};

pub use self::error::{ConfigError, Origin};
pub use self::keys::{Config, key_docs};
pub use self::layers::{ENV_PREFIX, FILE_NAME_DEFAULT, Flags, Sources};
pub use self::values::{
    ConditionScope, DeleteMode, Durability, LogFormat, MapOpLayout, OFF, PasswordHash, Replicas, StoreKind,
    WritingDatacenters, keyspace_by_n_val,
};

/// Keys of earlier releases, with their successors. They are accepted, and have no effect.
const DEPRECATED_KEYS: [(&str, &str); 1] = [("unapplied_size_bytes_max", "store_memory_bytes_max")];

/// The checked configuration, with the layer that set each value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effective {
    /// The values.
    pub config: Config,
    /// The layer of each key, in the order of [`key_docs`]. Deprecated keys follow, if they are set.
    pub origins: Vec<(&'static str, Origin)>,
}

/// Merges all layers and checks the result.
///
/// # Errors
/// When a file cannot be read, a key is unknown, or a value has the wrong type or is out of range.
pub fn load(sources: &Sources) -> Result<Effective, ConfigError> {
    let defaults = Layer::defaults();
    let layers = [file_layer(sources)?, env_layer(sources, &defaults)?, flag_layer(&sources.flags)?];
    let mut origins: Vec<_> = KEY_DOCS.iter().map(|(key, _)| (*key, Origin::Default)).collect();
    let mut figment = Figment::from(defaults);
    for mut layer in layers {
        for (key, _) in DEPRECATED_KEYS {
            if layer.values.remove(key).is_some() {
                origins.push((key, layer.source.origin(key)));
            }
        }
        for key in layer.values.keys() {
            let origin = layer.source.origin(key);
            match origins.iter_mut().find(|(known, _)| known == key) {
                Some(entry) => entry.1 = origin,
                None => {
                    return Err(ConfigError::UnknownKey { key: key.clone(), origin });
                }
            }
        }
        figment = figment.merge(layer);
    }
    let mut config: Config = figment.extract().map_err(|error| {
        let key = error.path.first().cloned().unwrap_or_default();
        ConfigError::BadValue { origin: origin_of(&origins, &key), key, reason: error.kind.to_string() }
    })?;
    // Maps need the embedded store. With another store, this address is off by default. If it is set, `check` refuses it.
    if config.store == StoreKind::Cassandra && origin_of(&origins, "grpc_listen") == Origin::Default {
        OFF.clone_into(&mut config.grpc_listen);
    }
    match check(&config) {
        Ok(()) => Ok(Effective { config, origins }),
        Err((key, reason)) => {
            Err(ConfigError::BadValue { key: key.to_owned(), origin: origin_of(&origins, key), reason })
        }
    }
}

impl Effective {
    /// A configuration that a program has made. Values other than the defaults count as flags.
    pub(crate) fn of(config: Config) -> Self {
        let (values, defaults) = (to_dict(&config).unwrap_or_default(), Layer::defaults().values);
        let origin = |key: &str| if values.get(key) == defaults.get(key) { Origin::Default } else { Origin::Flag };
        Self { config, origins: KEY_DOCS.iter().map(|(key, _)| (*key, origin(key))).collect() }
    }

    /// The layer that has set a key.
    pub(crate) fn origin(&self, key: &str) -> Origin {
        origin_of(&self.origins, key)
    }

    /// One line about the deprecated keys that are set, if there are any.
    pub(crate) fn deprecation_warning(&self) -> Option<String> {
        let warning = |(key, origin): &(&str, Origin)| {
            let (_, successor) = DEPRECATED_KEYS.iter().find(|(deprecated, _)| deprecated == key)?;
            Some(format!("key `{key}` ({origin}) is deprecated and has no effect: `{successor}` replaces it"))
        };
        let warnings: Vec<_> = self.origins.iter().filter_map(warning).collect();
        (!warnings.is_empty()).then(|| warnings.join("; "))
    }

    /// The configuration as a TOML file with the same values. Comments give the meaning and the layer of each.
    pub fn to_toml(&self) -> String {
        let values = toml::Table::try_from(&self.config).unwrap_or_default();
        let (mut text, mut section) = (String::new(), format!("[{SECTION}]\n\n"));
        for ((key, doc), (_, origin)) in KEY_DOCS.iter().zip(&self.origins) {
            if let Some(value) = values.get(*key) {
                let (text, key) = match key.strip_prefix(SECTION) {
                    Some(rest) => (&mut section, &rest[1..]),
                    None => (&mut text, *key),
                };
                // Writing to a string cannot fail.
                let _ = writeln!(text, "# {doc}\n# Set by: {origin}\n{key} = {value}\n");
            }
        }
        text + &section
    }
}

fn origin_of(origins: &[(&'static str, Origin)], key: &str) -> Origin {
    origins.iter().find(|(known, _)| *known == key).map_or(Origin::Default, |(_, origin)| origin.clone())
}

#[cfg(test)]
mod tests;
