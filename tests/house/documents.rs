//! Checks that the documents agree with the code and with each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::source::{files, read};

/// All documents. The keys are their paths from the top of the repository, as in links.
fn documents() -> BTreeMap<String, String> {
    let top = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md"].map(PathBuf::from);
    let paths = top.into_iter().chain(files(Path::new("docs"), "md"));
    paths.map(|path| (path.to_str().unwrap().to_owned(), read(&path))).collect()
}

/// The anchors of a document's headings, as links name them.
fn anchors(document: &str) -> BTreeSet<String> {
    let headings = document
        .lines()
        .filter_map(|line| line.trim_start_matches('#').strip_prefix(' ').filter(|_| line.starts_with('#')));
    let kept = |letter: &char| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_');
    headings.map(|heading| heading.to_lowercase().chars().filter(kept).collect::<String>().replace(' ', "-")).collect()
}

/// Whether the target of a link exists. If the link names a heading, the document must have it.
fn leads_somewhere(documents: &BTreeMap<String, String>, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    Path::new(file).exists()
        && (anchor.is_empty() || documents.get(file).is_some_and(|text| anchors(text).contains(anchor)))
}

/// Turns a link in a document of `dir` into a path from the root of the repository.
fn from_root(dir: &Path, link: &str) -> String {
    match link.strip_prefix("../") {
        Some(rest) => from_root(dir.parent().unwrap(), rest),
        None => dir.join(link).to_str().unwrap().to_owned(),
    }
}

#[test]
fn links_lead_somewhere() {
    let documents = documents();
    for (name, text) in &documents {
        let dir = Path::new(name).parent().unwrap();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let link = match link.split_once("://") {
                Some(_) => continue,
                None if link.starts_with('#') => format!("{name}{link}"),
                None => from_root(dir, link),
            };
            assert!(leads_somewhere(&documents, &link), "{name}: {link}");
        }
    }
}

#[test]
fn comments_cite_pages_of_this_repository() {
    let documents = documents();
    let sources = ["src", "tests"].into_iter().flat_map(|dir| files(Path::new(dir), "rs"));
    for path in sources {
        let text = read(&path);
        let comments = text.lines().filter(|line| line.trim_start().starts_with("//"));
        for cited in comments.flat_map(|line| line.split('`')) {
            let file = cited.split('#').next().unwrap_or_default();
            if file.ends_with(".md") {
                let mut dirs = documents.keys().filter_map(|name| Path::new(name).parent());
                let found = dirs.any(|dir| leads_somewhere(&documents, &from_root(dir, cited)));
                assert!(found, "{}: {cited}", path.display());
            }
        }
    }
}

/// The files under `path`, without build output and installed packages.
fn all_files(path: &Path) -> Vec<PathBuf> {
    if ["target", "node_modules", "__pycache__", ".venv"].iter().any(|name| path.ends_with(name)) {
        Vec::new()
    } else if path.is_dir() {
        fs::read_dir(path).unwrap().flat_map(|entry| all_files(&entry.unwrap().path())).collect()
    } else {
        vec![path.to_owned()]
    }
}

#[test]
fn manual_links_in_messages_alerts_and_scripts_resolve() {
    let documents = documents();
    let roots = ["src", "tests", "benches", "deploy", "examples", "proto", ".ci", ".github", "Cargo.toml", "build.rs"];
    let is_in_link = |letter: char| letter.is_ascii_alphanumeric() || "/.#-_".contains(letter);
    let mut links = Vec::new();
    for path in roots.into_iter().flat_map(|root| all_files(Path::new(root))) {
        // Binary files contain no links.
        let Ok(text) = fs::read_to_string(&path) else { continue };
        for (start, _) in text.match_indices("docs/") {
            let link = text[start..].split(|letter| !is_in_link(letter)).next().unwrap().trim_end_matches('.');
            if link.contains(".md") {
                links.push((path.clone(), link.to_owned()));
            }
        }
    }
    assert!(links.iter().any(|(path, link)| path.ends_with("alerts.yml") && link.contains('#')));
    links.retain(|(_, link)| !leads_somewhere(&documents, link));
    assert!(links.is_empty(), "broken links: {links:#?}");
}

/// New readers read all of it. More detail belongs in `docs/`.
#[test]
fn the_readme_is_short() {
    let words = read("README.md").split_whitespace().count();
    assert!(words <= 1800, "{words} words");
}
