//! Reads the settings of a riak.conf.

/// The number of references `$(KEY)` that one value may lead to. They may stand in a circle.
const REFERENCES_MAX: usize = 16;

/// The key under which a line `include PATTERN` is kept. Later releases of Riak read further files by it.
pub(super) const INCLUDE: &str = "include";

/// The settings of a file: keys and values, in their order. Each key is there once, with its last value.
pub(super) struct RiakConf<'a>(pub(super) Vec<(&'a str, &'a str)>);

impl<'a> RiakConf<'a> {
    /// Reads lines of the form `KEY = VALUE`. A comment begins at any `#`.
    ///
    /// # Errors
    /// A text with the number of the first other line. It does not repeat the line, which may have a secret.
    pub(super) fn parse(text: &'a str) -> Result<Self, String> {
        let mut settings = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            let is_key =
                |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || r"_-.\".contains(c));
            let (key, value) = match line.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
                _ if line.is_empty() => continue,
                Some((key, "")) if is_key(key) => return Err(format!("line {number}: `{key}` has no value")),
                Some((key, value)) if is_key(key) => (key, unquoted(value)),
                None if line.split_whitespace().next() == Some(INCLUDE) => (INCLUDE, line),
                _ => return Err(format!("line {number} is neither KEY = VALUE nor a comment that begins with #")),
            };
            settings.retain(|(earlier, _)| *earlier != key);
            settings.push((key, value));
        }
        if settings.is_empty() { Err("the file has no settings".to_owned()) } else { Ok(Self(settings)) }
    }

    /// The value of a key as it is written.
    pub(super) fn get(&self, key: &str) -> Option<&'a str> {
        self.0.iter().find(|(known, _)| *known == key).map(|(_, value)| *value)
    }

    /// Replaces each `$(KEY)` in a value by the value of that key.
    ///
    /// # Errors
    /// When the file lacks the key. Riak has defaults then, which depend on its package.
    pub(super) fn expanded(&self, value: &str) -> Result<String, String> {
        let mut value = value.to_owned();
        for _ in 0..REFERENCES_MAX {
            let Some((before, rest)) = value.split_once("$(") else { return Ok(value) };
            let (key, after) = rest.split_once(')').ok_or("the value has `$(` without a closing `)`")?;
            let inner = self
                .get(key.trim())
                .ok_or_else(|| format!("the value refers to {key:?}, which the file does not set"))?;
            value = [before, inner, after].concat();
        }
        Err("the value's references to other settings are circular or too numerous".to_owned())
    }
}

fn unquoted(value: &str) -> &str {
    ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(value)
}
