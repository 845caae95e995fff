//! Checks the top-level folders of `src` and their order.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::source::{files, is_test_file, mentions, read, tokens, without_tests};
use super::table;

/// The folders that a document lists, from the top layer down.
fn layers(document: &str) -> Vec<String> {
    table(document, "| folder |").into_iter().map(|(folder, _)| folder).collect()
}

#[test]
fn the_documents_list_every_folder() {
    let layers = layers("src/lib.rs");
    assert_eq!(self::layers("ARCHITECTURE.md"), layers);
    let expected: BTreeSet<_> =
        layers.into_iter().chain(["lib.rs", "internals.rs", "main.rs", "process", "tests"].map(String::from)).collect();
    let found = fs::read_dir("src").unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(found.filter(|name| !name.starts_with('.')).collect::<BTreeSet<_>>(), expected);
}

/// This rules out cycles.
#[test]
fn a_folder_imports_only_folders_below_it() {
    let layers = layers("src/lib.rs");
    for (depth, folder) in layers.iter().enumerate() {
        for file in files(&Path::new("src").join(folder), "rs") {
            let tokens = tokens(&read(&file));
            let all = mentions(&tokens);
            let outside_tests = if is_test_file(&file) { Vec::new() } else { mentions(&without_tests(tokens)) };
            for mention in all.iter().filter(|mention| mention.path.len() > 1 && mention.path[0] == "crate") {
                if mention.path[1] == "tests" && !outside_tests.contains(mention) {
                    continue;
                }
                let allowed = if outside_tests.contains(mention) { &layers[depth..] } else { &layers[..] };
                assert!(allowed.contains(&mention.path[1]), "{} uses {}", file.display(), mention.path.join("::"));
            }
        }
    }
}
