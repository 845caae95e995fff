//! Parses the source of the library into modules, and finds the paths that each module mentions.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// These files and folders belong to the program, and not to the library.
pub const PROGRAM: [&str; 2] = ["src/main.rs", "src/process"];

/// These folders only group modules. The import rules apply to the modules inside them.
pub const GROUPING_FOLDERS: [&str; 4] = ["admin", "api", "backup", "support"];

/// Removes the folders that group modules from the start of a path.
fn ungrouped(path: &[String]) -> Vec<String> {
    let skipped = match &path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["api", "pbc", ..] => 2,
        ["search", "solr", ..] => 1,
        [first, ..] if GROUPING_FOLDERS.contains(first) => 1,
        _ => 0,
    };
    path[skipped..].to_vec()
}

/// A source file, without the code that is compiled only for tests. Tests may use anything.
pub struct Module {
    pub file: PathBuf,
    /// The path of the module, with the component first: `service`, `kv`, `get`.
    pub place: Vec<String>,
    pub tokens: Vec<String>,
    pub mentions: Vec<Mention>,
}

/// A path in the source of a module. Each name inside braces counts as a path of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mention {
    pub kind: Kind,
    pub path: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The path is in a `use`.
    Import,
    /// The path is in a `pub use`, also if its visibility is restricted.
    ReExport,
    /// The path is anywhere else.
    Use,
}

impl Module {
    pub fn component(&self) -> &str {
        &self.place[0]
    }

    /// Turns a path of this module into one from the root of the library. Returns `None` if the path belongs to another
    /// crate or to a local item.
    pub fn resolve(&self, path: &[String]) -> Option<Vec<String>> {
        let ups = path.iter().take_while(|part| *part == "super").count();
        match &*path[0] {
            "crate" => Some(ungrouped(&path[1..])),
            "self" => Some([&self.place, &path[1..]].concat()),
            "super" => Some([self.place.get(..self.place.len().checked_sub(ups)?)?, &path[ups..]].concat()),
            _ => None,
        }
    }
}

/// All modules of the library, by their paths.
pub fn library() -> &'static BTreeMap<Vec<String>, Module> {
    static LIBRARY: LazyLock<BTreeMap<Vec<String>, Module>> = LazyLock::new(read_library);
    &LIBRARY
}

fn read_library() -> BTreeMap<Vec<String>, Module> {
    let is_read = |file: &PathBuf| {
        !["src/lib.rs", "src/internals.rs"].iter().chain(&PROGRAM).any(|own| file.starts_with(own))
            && !is_test_file(file)
    };
    let modules = files(Path::new("src"), "rs").into_iter().filter(is_read).map(module);
    modules.filter(|module| !module.place.is_empty()).map(|module| (module.place.clone(), module)).collect()
}

pub fn is_test_file(file: &Path) -> bool {
    file.iter().any(|part| part == "tests" || part == "tests.rs" || part == "test_server.rs")
}

/// The files with this extension at this path or below it.
pub fn files(path: &Path, extension: &str) -> Vec<PathBuf> {
    if path.is_dir() {
        fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path(), extension)).collect()
    } else {
        Vec::from_iter(path.extension().is_some_and(|found| found == extension).then(|| path.to_owned()))
    }
}

/// Reads a source file.
pub fn module(file: impl Into<PathBuf>) -> Module {
    let file = file.into();
    let place = file.strip_prefix("src").unwrap().with_extension("");
    let mut place: Vec<String> = place.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
    place.pop_if(|last| last == "mod");
    let tokens = without_tests(tokens(&read(&file)));
    let mentions = mentions(&tokens);
    Module { file, place: ungrouped(&place), tokens, mentions }
}

pub fn read(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Splits source text into words and signs. Comments and literals are left out. `::`, `->` and `=>` are one sign each.
pub fn tokens(text: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        let raw = rest.trim_start_matches(['b', 'c']).strip_prefix('r').map(|raw| raw.trim_start_matches('#'));
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some(raw) = raw.and_then(|raw| raw.strip_prefix('"')) {
            let hashes = rest[..rest.len() - raw.len()].matches('#').count();
            let end = format!("\"{}", "#".repeat(hashes));
            rest.len() - raw.len() + raw.find(&end).unwrap() + end.len()
        } else if first == '"' {
            quoted(rest, '"')
        } else if first == '\'' && (rest[1..].starts_with('\\') || rest.chars().nth(2) == Some('\'')) {
            quoted(rest, '\'')
        } else {
            let sign = ["::", "->", "=>"].into_iter().find(|sign| rest.starts_with(sign)).map(str::len);
            let word = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
            let length = sign.unwrap_or(word.max(first.len_utf8()));
            tokens.push(rest[..length].to_owned());
            length
        };
        rest = rest[length..].trim_start();
    }
    tokens
}

/// The length of a literal, with the quotes around it.
fn quoted(text: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            _ if c == quote => return at + 1,
            _ => {}
        }
    }
    panic!("a literal without end")
}

/// Removes every item, field and statement with the attribute `#[cfg(test)]`.
pub fn without_tests(tokens: Vec<String>) -> Vec<String> {
    const MARK: [&str; 7] = ["#", "[", "cfg", "(", "test", ")", "]"];
    let mut kept = Vec::new();
    let mut rest = &tokens[..];
    while let Some(first) = rest.first() {
        if rest.len() > MARK.len() && rest.iter().zip(MARK).all(|(token, mark)| token == mark) {
            rest = &rest[MARK.len()..];
            while rest[0] == "#" {
                rest = &rest[length(rest, &["]"])..];
            }
            rest = &rest[length(rest, &[";", ",", "}"])..];
        } else {
            kept.push(first.clone());
            rest = &rest[1..];
        }
    }
    kept
}

/// The number of tokens before the first of `ends` that is outside all brackets.
fn length(tokens: &[String], ends: &[&str]) -> usize {
    // Outside brackets, `<` and `>` enclose types. They compare nothing there.
    let (mut brackets, mut angles) = (0, 0);
    for (at, token) in tokens.iter().enumerate() {
        match &**token {
            "(" | "[" | "{" => brackets += 1,
            ")" | "]" | "}" => brackets -= 1,
            "<" if brackets == 0 => angles += 1,
            ">" if brackets == 0 => angles -= 1,
            _ => {}
        }
        if brackets == 0 && angles == 0 && ends.contains(&&**token) {
            return at + 1;
        }
    }
    panic!("an item without end")
}

/// Finds all paths with more than one part, and every `use`.
pub fn mentions(tokens: &[String]) -> Vec<Mention> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        let mut paths = Vec::new();
        let kind = if tokens[at] == "use" && tokens[at + 1] != "<" {
            at += 1;
            let is_public = at >= 2 && matches!(&*tokens[at - 2], "pub" | ")");
            if is_public { Kind::ReExport } else { Kind::Import }
        } else if is_name(&tokens[at]) && tokens.get(at + 1).is_some_and(|next| next == "::") {
            Kind::Use
        } else {
            at += 1;
            continue;
        };
        at = paths_from(tokens, at, &[], &mut paths);
        found.extend(paths.into_iter().map(|path| Mention { kind, path }));
    }
    found
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Adds the path that begins at a token to `found`. If it ends with a group in braces, each name of the group makes a
/// path. Returns the position after it.
fn paths_from(tokens: &[String], mut at: usize, before: &[String], found: &mut Vec<Vec<String>>) -> usize {
    let mut path = before.to_vec();
    if tokens[at] == "::" {
        at += 1;
    }
    while is_name(&tokens[at]) || tokens[at] == "*" {
        path.push(tokens[at].clone());
        at += 1;
        if tokens.get(at).is_none_or(|next| next != "::") {
            break;
        }
        at += 1;
    }
    if tokens.get(at).is_none_or(|next| next != "{") || tokens[at - 1] != "::" && tokens[at - 1] != "use" {
        found.push(path);
        return at;
    }
    at += 1;
    while tokens[at] != "}" {
        at = paths_from(tokens, at, &path, found);
        // The name may be followed by `as` and a new name.
        while !matches!(&*tokens[at], "," | "}") {
            at += 1;
        }
        if tokens[at] == "," {
            at += 1;
        }
    }
    at + 1
}
