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
use std::ops::Deref;

use figment::value::{Dict, Value};
use serde::de::DeserializeOwned;

use self::check::{check, check_extra};
use self::keys::{EXTRA_KEY_DOCS, KEY_DOCS, SECTION, all_key_docs};
use self::layers::{Layer, LayerSource, env_layer, file_layer, flag_layer, text_layer, to_dict};
use self::normalize::normalize;

pub(crate) use self::archive::{ArchiveUrl, parse_history};
pub(crate) use self::bucket_types::{Declaration, declarations, with_durations_in_ms};
pub use self::error::{ConfigError, Origin};
pub(crate) use self::group::parse_partitions;
pub use self::keys::{Config, ExtraConfig, key_docs};
pub use self::layers::{ENV_PREFIX, FILE_NAME_DEFAULT, Flags, Sources};
pub(crate) use self::riak::{check_companions, convert_riak_conf};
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
    /// The layer of each key, in the order of [`key_docs`]. Other keys follow, if they are set.
    pub origins: Vec<(&'static str, Origin)>,
}

/// The whole configuration: an [`Effective`], and the keys that its [`Config`] does not have.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The keys of [`Config`], and the layers of all keys.
    pub effective: Effective,
    /// The other keys.
    pub extra: ExtraConfig,
    /// Whether a configuration file was read.
    pub(crate) has_file: bool,
}

/// Does the same as [`Settings::load`], but leaves out the values of [`ExtraConfig`].
///
/// # Errors
/// Those of [`Settings::load`].
pub fn load(sources: &Sources) -> Result<Effective, ConfigError> {
    Settings::load(sources).map(|settings| settings.effective)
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

    /// Like [`Self::load`], for a command. This also finds the installed file, and takes the value of `--pbc-preview`.
    pub(crate) fn load_with(sources: &Sources, pbc_preview_listen: Option<String>) -> Result<Self, ConfigError> {
        let (env, mut flags) = (env_layer(sources)?, flag_layer(&sources.flags)?);
        let file = installed::file_layer(sources, [&flags, &env])?;
        if let Some(address) = pbc_preview_listen {
            flags.values.insert("pbc_preview_listen".to_owned(), address.into());
        }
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
        let mut origins: Vec<_> = KEY_DOCS.iter().map(|(key, _)| (*key, Origin::Default)).collect();
        let (mut values, mut has_file) = (Dict::new(), false);
        for layer in layers {
            has_file |= matches!(layer.source, LayerSource::File(_));
            for (key, value) in layer.values {
                let origin = layer.source.origin(&key);
                let Some((known, _)) = Self::key_docs().chain(DEPRECATED_KEYS).find(|(known, _)| *known == key) else {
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
        let mut config: Config = extract(&values, KEY_DOCS, &origins)?;
        let extra = extract(&values, EXTRA_KEY_DOCS, &origins)?;
        defaults::adjust(&mut config, |key| origin_of(&origins, key) != Origin::Default);
        check(&config).map_err(|(key, reason)| bad_value(&origins, key, reason))?;
        proxies::check(&config, &extra).map_err(|(key, reason)| bad_value(&origins, key, reason))?;
        check_extra(&extra).map_err(|(key, reason)| bad_value(&origins, key, reason))?;
        archive::check(&config, &extra).map_err(|(key, reason)| bad_value(&origins, key, reason))?;
        group::check(&config, &extra).map_err(|(key, reason)| bad_value(&origins, key, reason))?;
        Ok(Self { effective: Effective { config, origins }, extra, has_file })
    }

    /// Refuses to fill the data directory of the installed service as another user.
    pub(crate) fn check_service_user(&self) -> Result<(), String> {
        installed::check_service_user(&self.config.data_dir, self.origin("data_dir"))
    }

    /// Every key with its meaning, in the order in which they are shown.
    pub fn key_docs() -> impl Iterator<Item = (&'static str, &'static str)> {
        all_key_docs()
    }

    /// Does the same as [`Effective::to_toml`], with all keys.
    pub fn to_toml(&self) -> String {
        self.effective.to_toml_with(toml::Table::try_from(&self.extra).unwrap_or_default(), false)
    }

    /// Like [`Self::to_toml`], but only with the keys that a file, a variable or a flag has set.
    pub(crate) fn changes_to_toml(&self) -> String {
        self.effective.to_toml_with(toml::Table::try_from(&self.extra).unwrap_or_default(), true)
    }
}

impl From<Effective> for Settings {
    fn from(effective: Effective) -> Self {
        Self { effective, extra: ExtraConfig::default(), has_file: false }
    }
}

impl Deref for Settings {
    type Target = Effective;

    fn deref(&self) -> &Effective {
        &self.effective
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
        self.to_toml_with(toml::Table::new(), false)
    }

    fn to_toml_with(&self, mut values: toml::Table, only_set_keys: bool) -> String {
        values.extend(toml::Table::try_from(&self.config).unwrap_or_default());
        let (mut text, mut section) = (String::new(), String::new());
        for (key, doc) in Settings::key_docs() {
            let origin = self.origin(key);
            if let Some(value) = values.get(key).filter(|_| !only_set_keys || origin != Origin::Default) {
                let (text, key) = match key.strip_prefix(SECTION) {
                    Some(rest) => (&mut section, &rest[1..]),
                    None => (&mut text, key),
                };
                // To set this key, even to its default, would overrule the keyspace.
                let is_left_to_keyspace = self.config.store == StoreKind::Cassandra
                    && key == "cassandra_conditional"
                    && origin == Origin::Default;
                let line = if is_left_to_keyspace { format!("# {key}") } else { format!("{key} = {value}") };
                // Writing to a string cannot fail.
                let _ = writeln!(text, "# {doc}\n# Set by: {origin}\n{line}\n");
            }
        }
        if section.is_empty() { text } else { format!("{text}[{SECTION}]\n\n{section}") }
    }
}

/// Builds the struct that has these keys.
fn extract<T: DeserializeOwned>(
    values: &Dict,
    keys: &[(&str, &str)],
    origins: &[(&'static str, Origin)],
) -> Result<T, ConfigError> {
    let mut values = values.clone();
    values.retain(|key, _| keys.iter().any(|(known, _)| known == key));
    let key = |error: &figment::Error| error.path.first().cloned().unwrap_or_default();
    Value::from(values).deserialize().map_err(|error| bad_value(origins, &key(&error), error.kind.to_string()))
}

/// The name of a key, or that of the first key inside it if it is a table.
fn dotted(key: String, value: &Value) -> String {
    match value.as_dict().and_then(Dict::first_key_value) {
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
