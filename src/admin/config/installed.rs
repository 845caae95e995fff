//! Finds the configuration and the data directory of the server that the Debian package has installed.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use figment::value::Value;

use super::error::{ConfigError, Origin};
use super::keys::Config;
use super::layers::{self, FILE_VARIABLE, Layer, LayerSource, Sources};

/// The configuration file of the service.
const INSTALLED_FILE: &str = "/etc/ombak/ombak.toml";
/// The data directory of the service.
pub(super) const INSTALLED_DATA_DIR: &str = "/var/lib/ombak/data";
/// The working directory of the service, and the only place where it may write.
const SERVICE_DIR: &str = "/var/lib/ombak";

const DATA_DIR: &str = "data_dir";

/// The file of a command: the one that is named or in the current directory, or else the installed one.
///
/// A command for another data directory ignores the installed file. Otherwise, a test server would get the archive or
/// the Cassandra cluster of the service. `overrides` are the layers that may name a directory, strongest first.
pub(super) fn file_layer(sources: &Sources, overrides: [&Layer; 2]) -> Result<Option<Layer>, ConfigError> {
    if let Some(layer) = layers::file_layer(sources)? {
        return Ok(Some(with_service_dir(layer, sources)));
    }
    if sources.env.iter().any(|(name, _)| name == FILE_VARIABLE) {
        return Ok(None);
    }
    let installed = match layers::read_layer(INSTALLED_FILE.into()) {
        Err(ConfigError::FileUnreadable { cause, .. })
            if matches!(cause.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied) =>
        {
            return Ok(None);
        }
        read => read.map(|layer| with_service_dir(layer, sources)),
    };
    let resolved = |dir: &Path| {
        let dir = sources.current_dir.join(dir);
        dir.canonicalize().unwrap_or(dir)
    };
    let local = || Some(resolved(&Config::default().data_dir)).filter(|dir| dir.exists());
    let selected = overrides.into_iter().find_map(data_dir).map(resolved).or_else(local);
    let applies = selected.is_none_or(|selected| match &installed {
        Ok(layer) => data_dir(layer).is_some_and(|dir| resolved(dir) == selected),
        Err(_) => selected.starts_with(SERVICE_DIR),
    });
    applies.then_some(installed).transpose()
}

fn data_dir(layer: &Layer) -> Option<&Path> {
    layer.values.get(DATA_DIR).and_then(Value::as_str).map(Path::new)
}

/// If the installed file has a relative `data_dir` or none, commands must still find the directory of the service.
fn with_service_dir(mut layer: Layer, sources: &Sources) -> Layer {
    let is_installed = matches!(&layer.source, LayerSource::File(path) if is_installed_file(path));
    if !is_installed || !Path::new(SERVICE_DIR).is_dir() {
        return layer;
    }
    let (is_set, default) = (layer.values.contains_key(DATA_DIR), Config::default().data_dir);
    let written = if is_set { data_dir(&layer) } else { Some(default.as_path()) };
    let is_relative = |dir: &&Path| dir.is_relative() && !dir.to_string_lossy().starts_with(['~', '$']);
    let Some(relative) = written.filter(|dir| is_relative(dir) && !dir.as_os_str().is_empty()) else { return layer };
    let [local, of_service] = [sources.current_dir.as_path(), Path::new(SERVICE_DIR)].map(|base| base.join(relative));
    // Existing data stays in use, wherever an earlier release has put it.
    let dir: PathBuf = match () {
        () if local.exists() => local.components().collect(),
        () if is_set || of_service.exists() => of_service.components().collect(),
        () => INSTALLED_DATA_DIR.into(),
    };
    if let Some(dir) = dir.to_str() {
        layer.values.insert(DATA_DIR.to_owned(), dir);
    }
    layer
}

/// Refuses to fill the data directory of the service as another user, because the service could not open the files.
pub(super) fn check_service_user(dir: &Path, origin: Origin) -> Result<(), String> {
    if !matches!(origin, Origin::File(path) if is_installed_file(&path)) {
        return Ok(());
    }
    match dir.ancestors().find_map(|dir| dir.metadata().ok()).map(|found| found.uid()) {
        Some(owner) if owner != 0 && owner != rustix::process::geteuid().as_raw() => Err(format!(
            "{INSTALLED_FILE} selects the data directory {}, which belongs to the user {owner}: run the command with \
             `sudo -u '#{owner}'`, or select another directory with --data-dir",
            dir.display()
        )),
        _ => Ok(()),
    }
}

/// Whether a path, which may be relative, names the configuration file of the service.
fn is_installed_file(path: &Path) -> bool {
    std::path::absolute(path).is_ok_and(|path| path == Path::new(INSTALLED_FILE))
}
