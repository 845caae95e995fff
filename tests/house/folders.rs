//! Checks the top-level folders of `src`: their order, and the log targets of the modules inside them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::source::{GROUPING_FOLDERS, files, is_test_file, mentions, module, read, tokens, without_tests};
use super::table;

/// The folders that a document lists, from the top layer down.
fn layers(document: &str) -> Vec<String> {
    table(document, "| folder |").into_iter().map(|(folder, _)| folder).collect()
}

#[test]
fn the_documents_list_every_folder() {
    let layers = layers("src/lib.rs");
    assert_eq!(self::layers("ARCHITECTURE.md"), layers);
    let expected: BTreeSet<_> = layers.into_iter().chain(["lib.rs", "main.rs", "process"].map(String::from)).collect();
    let found = fs::read_dir("src").unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(found.filter(|name| !name.starts_with('.')).collect::<BTreeSet<_>>(), expected);
}

/// This rules out cycles, and the use of the released paths that `compat` exports at the root of the crate.
#[test]
fn a_folder_imports_only_folders_below_it() {
    let layers = layers("src/lib.rs");
    for (depth, folder) in layers.iter().enumerate() {
        for file in files(&Path::new("src").join(folder), "rs") {
            let tokens = tokens(&read(&file));
            let all = mentions(&tokens);
            let outside_tests = if is_test_file(&file) { Vec::new() } else { mentions(&without_tests(tokens)) };
            for mention in all.iter().filter(|mention| mention.path.len() > 1 && mention.path[0] == "crate") {
                let allowed = if outside_tests.contains(mention) { &layers[depth..] } else { &layers[..] };
                assert!(allowed.contains(&mention.path[1]), "{} uses {}", file.display(), mention.path.join("::"));
            }
        }
    }
}

/// Users filter the log by names such as `ombak::session`. The default target would be `ombak::api::pbc::session`.
#[test]
fn log_targets_omit_the_grouping_folders() {
    let mut checked = 0;
    for file in GROUPING_FOLDERS.iter().flat_map(|folder| files(&Path::new("src").join(folder), "rs")) {
        let text = read(&file);
        for call in ["error!(", "warn!(", "info!(", "debug!(", "trace!("].iter().flat_map(|m| text.split(m).skip(1)) {
            let names = [module(&file).room().to_owned(), "access".to_owned()];
            let is_named = |name: &String| call.trim_start().starts_with(&format!("target: \"ombak::{name}"));
            assert!(
                names.iter().any(is_named),
                "{}: a log call needs `target: \"ombak::{}\"`",
                file.display(),
                names[0]
            );
            checked += 1;
        }
    }
    assert!(checked > 50, "{checked}");
}
