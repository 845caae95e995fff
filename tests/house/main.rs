//! Checks rules of this repository: which modules import which, their layers, what they re-export, cycles between them,
//! their first lines, and documents that repeat parts of the code.

mod commands;
mod cycles;
mod documents;
mod folders;
mod generated;
mod reference;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use self::source::{Kind, Mention, PROGRAM, files, library, mentions, module, read, tokens, without_tests};

const IMPORTS: &str = "tests/house/imports.md";

/// Reads the table in a file whose header begins with these words. Returns the first cell of each row, with the names in
/// the second cell.
fn table(file: &str, head: &str) -> Vec<(String, BTreeSet<String>)> {
    let text = read(file).replace("//! ", "").replace(['`', '[', ']', '*'], "");
    let rows = text.lines().skip_while(|line| !line.starts_with(head)).skip(2).take_while(|line| line.starts_with('|'));
    let rows = rows.map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let names = cells[2].split(',').map(str::trim).filter(|name| !name.is_empty()).map(Into::into).collect();
        (cells[1].to_owned(), names)
    });
    rows.collect()
}

#[test]
fn components_import_what_the_table_says_and_nothing_else() {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for module in library().values() {
        let paths = module.mentions.iter().filter_map(|mention| module.resolve(&mention.path));
        let others = paths.filter_map(|path| path.first().cloned()).filter(|component| component != module.component());
        found.entry(module.component().to_owned()).or_default().extend(others);
    }
    let of_program = PROGRAM.iter().flat_map(|path| files(path.as_ref(), "rs")).flat_map(|file| module(file).mentions);
    let components =
        of_program.filter(|mention| mention.path[0] == "ombak").filter_map(|mention| mention.path.get(1).cloned());
    found.insert("main".to_owned(), components.collect());
    assert_eq!(found, BTreeMap::from_iter(table(IMPORTS, "| module | imports |")));
}

#[test]
fn components_re_export_what_the_table_says_and_nothing_else() {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for module in library().values() {
        let handed_on = module.mentions.iter().filter(|mention| mention.kind == Kind::ReExport);
        let paths = handed_on.filter_map(|mention| module.resolve(&mention.path));
        let names = paths.filter(|path| path[0] != module.component()).map(|path| path[path.len() - 1].clone());
        let names: BTreeSet<_> = names.collect();
        if !names.is_empty() {
            found.entry(module.component().to_owned()).or_default().extend(names);
        }
    }
    assert_eq!(found, BTreeMap::from_iter(table(IMPORTS, "| module | re-exports |")));
}

#[test]
fn components_begin_with_what_they_do_and_must_not_know() {
    for module in library().values().filter(|module| module.place.len() == 1 && module.file.ends_with("mod.rs")) {
        let text = read(&module.file);
        let header: Vec<_> = text.lines().take_while(|line| line.starts_with("//!")).collect();
        assert!(header.iter().any(|line| line.contains("Knows")), "{} says what it knows", module.file.display());
        assert!(header.iter().any(|line| line.contains("Must not know")), "{} says what not", module.file.display());
    }
}

#[test]
fn generated_types_enter_in_one_place_of_each_front_end() {
    let library = library();
    let including = library.values().filter(|module| module.tokens.windows(2).any(|pair| pair == ["include", "!"]));
    let expected = [
        "src/backup/dump/generated.rs",
        "src/group/etcd/generated.rs",
        "src/api/grpc/generated.rs",
        "src/api/pbc/message/generated.rs",
    ]
    .map(PathBuf::from);
    assert_eq!(including.map(|module| module.file.clone()).collect::<Vec<_>>(), expected);
}

/// `telemetry/task.rs` logs and counts panics of tasks.
#[test]
fn tasks_are_started_in_one_place() {
    let library = library();
    let is_start = |mention: &Mention| {
        let starts = ["spawn", "spawn_blocking", "spawn_local", "JoinSet"];
        mention.path[0] == "tokio" && mention.path.last().is_some_and(|name| starts.contains(&&**name))
    };
    let starting = library.values().filter(|module| module.mentions.iter().any(is_start));
    let files: Vec<_> = starting.map(|module| module.file.clone()).collect();
    assert_eq!(files, [PathBuf::from("src/support/telemetry/task.rs")]);
}

/// Only the program prints errors without looking at them.
#[test]
fn errors_have_types_below_the_commands() {
    let library = library();
    let is_untyped = |tokens: &[String]| tokens == ["Box", "<", "dyn", "Error", ">"];
    let using = library.values().filter(|module| module.tokens.windows(5).any(is_untyped));
    let components: BTreeSet<_> = using.map(|module| module.component()).collect();
    assert_eq!(components, ["maintenance", "program"].into());
}

fn mentioned(text: &str) -> Vec<(Kind, String)> {
    let found = mentions(&without_tests(tokens(text)));
    found.into_iter().map(|Mention { kind, path }| (kind, path.join("::"))).collect()
}

#[test]
fn what_a_text_names_is_found_in_all_forms() {
    let text = r##"
        use crate::store::{Store, maps::{Change as Other, *}};
        pub(crate) use super::x::Y; // crate::comment
        fn f<'a>(x: &'a crate::domain::X) -> Z { let _ = ("crate::text", r#"a " crate::raw"#, '"', b'\''); kv::get::get(x) }
    "##;
    let expected = [
        (Kind::Import, "crate::store::Store"),
        (Kind::Import, "crate::store::maps::Change"),
        (Kind::Import, "crate::store::maps::*"),
        (Kind::ReExport, "super::x::Y"),
        (Kind::Use, "crate::domain::X"),
        (Kind::Use, "kv::get::get"),
    ];
    assert_eq!(mentioned(text), expected.map(|(kind, path)| (kind, path.to_owned())));
}

#[test]
fn a_file_is_read_on_behind_its_tests() {
    let text = "
        #[cfg(test)]
        mod tests;
        struct S { #[cfg(test)] a: x::Map<u8, u8>, b: one::A }
        impl S {
            #[cfg(test)]
            #[allow(dead_code, reason = \"x\")]
            fn f<T>(&self, a: u8) -> x::Result<u8, T> { if a < 1 { x::b() } }
            fn g() { two::b() }
        }
        #[cfg(test)]
        mod more { use crate::engine; }
        fn h() { three::c() }
    ";
    let expected = ["one::A", "two::b", "three::c"].map(|path| (Kind::Use, path.to_owned()));
    assert_eq!(mentioned(text), expected);
}
