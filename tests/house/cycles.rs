//! Finds cycles: submodules of one module that use each other, directly or through other modules.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{Kind, Module, library};

type Place = Vec<String>;

/// Finds the module that defines an item. The path starts at the root of the library. If a module re-exports the item,
/// this follows the path to the definition.
fn home_of(library: &BTreeMap<Place, Module>, path: &[String]) -> Option<Place> {
    let module = (1..=path.len()).rev().find_map(|length| library.get(&path[..length]))?;
    let item = path.get(module.place.len())?;
    let handed_on = module.mentions.iter().filter(|mention| mention.kind != Kind::Use);
    let handed_on = handed_on.filter(|mention| mention.path.last() == Some(item));
    let from = handed_on.filter_map(|mention| from_root(library, module, &mention.path)).find(|from| from != path);
    match from {
        Some(from) => home_of(library, &from),
        None => Some(module.place.clone()),
    }
}

/// Turns a path into one from the root of the library. The path may start with a module that is imported, or with one
/// inside the current module.
fn from_root(library: &BTreeMap<Place, Module>, module: &Module, path: &[String]) -> Option<Place> {
    let below = || {
        let below = [&module.place, path].concat();
        library.contains_key(&below[..=module.place.len()]).then_some(below)
    };
    module.resolve(path).or_else(below)
}

/// The other submodules of its component that a module uses. A re-export alone is no use.
fn used(library: &BTreeMap<Place, Module>, module: &Module) -> BTreeSet<Place> {
    let imports = module.mentions.iter().filter(|mention| mention.kind == Kind::Import);
    let imports: Vec<Place> = imports.filter_map(|mention| from_root(library, module, &mention.path)).collect();
    let modules: BTreeMap<&String, &Place> =
        imports.iter().filter(|path| library.contains_key(*path)).map(|path| (&path[path.len() - 1], path)).collect();
    let mentions = module.mentions.iter().filter(|mention| mention.kind != Kind::ReExport);
    let paths = mentions.filter_map(|mention| match modules.get(&mention.path[0]) {
        Some(imported) => Some([imported, &mention.path[1..]].concat()),
        None => from_root(library, module, &mention.path),
    });
    let homes = paths.filter_map(|path| home_of(library, &path));
    homes.filter(|home| home[0] == module.place[0] && *home != module.place).collect()
}

/// All modules that a module uses, directly or through others.
fn reached<'a>(uses: &'a BTreeMap<Place, BTreeSet<Place>>, from: &'a Place) -> BTreeSet<&'a Place> {
    let mut reached = BTreeSet::new();
    let mut left = vec![from];
    while let Some(next) = left.pop() {
        left.extend(uses[next].iter().filter(|used| reached.insert(*used)));
    }
    reached
}

#[test]
fn no_submodules_form_a_cycle() {
    let library = library();
    let uses: BTreeMap<Place, BTreeSet<Place>> =
        library.iter().map(|(place, module)| (place.clone(), used(library, module))).collect();
    let found: Vec<_> = uses.keys().filter(|place| reached(&uses, place).contains(place)).collect();
    assert!(found.is_empty(), "{found:#?}");
}
