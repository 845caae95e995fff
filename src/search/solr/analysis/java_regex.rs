//! The Java regular expressions and replacement strings in a schema.

use regex::{Regex, RegexBuilder};

const SOURCE_BYTES_MAX: usize = 4096;
const COMPILED_BYTES_MAX: usize = 256 * 1024;
const DEPTH_MAX: u32 = 32;
const GROUPS_MAX: usize = 32;
const POSIX_CLASSES: &str = "Alnum Alpha ASCII Blank Cntrl Digit Graph Lower Print Punct Space Upper XDigit";

/// Returns `None` if the pattern is invalid or too large, or uses a feature that needs backtracking.
pub(crate) fn compile_regex(java: &str) -> Option<Regex> {
    if java.len() > SOURCE_BYTES_MAX {
        return None;
    }
    let mut builder = RegexBuilder::new(&translate(java)?);
    builder.crlf(true).nest_limit(DEPTH_MAX).size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX);
    builder.build().ok().filter(|regex| regex.captures_len() <= GROUPS_MAX + 1)
}

/// Rewrites the escapes that differ in the `regex` crate. In Java, the predefined classes contain only ASCII characters.
fn translate(java: &str) -> Option<String> {
    // This flag enables Unicode classes in Java, but would make repetitions lazy in the `regex` crate.
    let (is_ascii, mut rest) = java.strip_prefix("(?U)").map_or((true, java), |rest| (false, rest));
    let mut out = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        out += before;
        let escaped = after.chars().next()?;
        rest = &after[escaped.len_utf8()..];
        let class = |name: &str| format!("[[:{}{name}:]]", if escaped.is_uppercase() { "^" } else { "" });
        let posix_class = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let posix_class = posix_class.filter(|(name, _)| POSIX_CLASSES.split(' ').any(|known| known == *name));
        out += &match (escaped, posix_class) {
            ('d' | 'D', _) if is_ascii => class("digit"),
            ('s' | 'S', _) if is_ascii => class("space"),
            ('w' | 'W', _) if is_ascii => class("word"),
            ('p' | 'P', Some((name, after))) if is_ascii => {
                rest = after;
                class(&name.to_ascii_lowercase())
            }
            ('Q', _) => {
                let (quoted, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                rest = after;
                regex::escape(quoted)
            }
            ('<' | '>' | '\u{80}'.., _) => escaped.to_string(),
            _ => format!("\\{escaped}"),
        };
    }
    Some(out + rest)
}

#[derive(Clone, Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Replacement {
    regex: Regex,
    parts: Vec<Part>,
    matches_max: usize,
}

impl Replacement {
    /// In `template`, `$1` and `${name}` refer to groups, and a backslash escapes a character. Returns `None` if the
    /// template is invalid or too long.
    pub(crate) fn new(regex: Regex, template: &str, matches_max: usize) -> Option<Self> {
        if template.len() > SOURCE_BYTES_MAX {
            return None;
        }
        let (mut parts, mut characters) = (Vec::new(), template.chars());
        while let Some(character) = characters.next() {
            parts.push(match character {
                '\\' => Part::Literal(characters.next()?),
                '$' => {
                    let (group, rest) = group_reference(&regex, characters.as_str())?;
                    characters = rest.chars();
                    Part::Group(group)
                }
                _ => Part::Literal(character),
            });
        }
        Some(Self { regex, parts, matches_max })
    }

    /// Returns `None` if the result would be longer than both `text` and `bytes_max`.
    pub(super) fn apply(&self, text: &str, bytes_max: usize) -> Option<String> {
        let (mut out, mut end) = (String::new(), 0);
        let mut push = |part: &str| (out.len() + part.len() <= bytes_max.max(text.len())).then(|| out.push_str(part));
        for groups in self.regex.captures_iter(text).take(self.matches_max) {
            push(&text[end..groups.get_match().start()])?;
            for part in &self.parts {
                match *part {
                    Part::Literal(character) => push(character.encode_utf8(&mut [0; 4]))?,
                    Part::Group(group) => push(groups.get(group).map_or("", |group| group.as_str()))?,
                }
            }
            end = groups.get_match().end();
        }
        push(&text[end..])?;
        Some(out)
    }
}

/// Reads a name in braces, or the longest number that identifies a group. Returns the group and the remaining text.
fn group_reference<'a>(regex: &Regex, text: &'a str) -> Option<(usize, &'a str)> {
    if let Some(text) = text.strip_prefix('{') {
        let (name, rest) = text.split_once('}')?;
        return Some((regex.capture_names().position(|known| known == Some(name))?, rest));
    }
    (0..regex.captures_len()).rev().find_map(|group| Some((group, text.strip_prefix(&group.to_string())?)))
}
