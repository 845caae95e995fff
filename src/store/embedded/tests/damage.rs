//! Data directories whose files are missing, cut short or wrong in a byte: what a start, a check and a repair make of
//! them.

use std::fs;
use std::path::PathBuf;

use super::model::{Item, Model, wait_until};
use super::*;
use crate::store::SECURITY_RECORD;

/// The content of each file, and `None` for each directory.
type Files = BTreeMap<PathBuf, Option<Vec<u8>>>;

fn files(dir: &DirPath) -> Files {
    let mut found = Files::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        found.extend(if path.is_dir() { files(&path) } else { Files::new() });
        found.insert(path.clone(), fs::read(path).ok());
    }
    found
}

fn lay_out(dir: &DirPath, files: &Files) {
    fs::remove_dir_all(dir).unwrap();
    fs::create_dir(dir).unwrap();
    for (path, content) in files {
        content.as_ref().map_or_else(|| fs::create_dir(path), |content| fs::write(path, content)).unwrap();
    }
}

/// The files with one of them missing, empty or cut short.
fn incomplete(whole: &Files) -> impl Iterator<Item = (&PathBuf, Files)> {
    whole.iter().flat_map(move |(path, content)| {
        let kept = match content {
            Some(bytes) => [0, bytes.len() / 100, bytes.len() / 2, bytes.len().saturating_sub(1)]
                .map(|length| Some(bytes[..length].to_vec()))
                .into(),
            None => vec![None],
        };
        let others = move || {
            whole.iter().filter(move |(other, _)| !other.starts_with(path)).map(|(a, b)| (a.clone(), b.clone()))
        };
        let changed = kept.into_iter().map(move |kept| others().chain([(path.clone(), kept)]).collect());
        changed.chain([others().collect()]).map(move |files| (path, files))
    })
}

/// A store with merged tables, new tables with later values and deletes, and a few more writes. Security is turned on
/// in the new tables.
fn filled() -> Model {
    let mut model = Model::new(7);
    model.start().unwrap();
    for (step, security) in [(1, "off"), (2, "on")] {
        for number in (0..60).step_by(step) {
            model.put(Item::Object(number), if number % 20 == 0 { 5000 } else { 300 + step });
            model.put(Item::Atomix(number), 300);
        }
        model.put(Item::Set(0), 200);
        model.put(Item::Record(0), 10);
        model.delete(Item::Object(step as u32 * 11 + 1));
        model.store().commits.write(LogEntry::Record(SECURITY_RECORD.into(), Some(security.into()))).unwrap();
        super::super::unsecured::unmark(&model.options.dir).unwrap();
        if step == 1 { model.compact().unwrap() } else { model.flush() }
    }
    for number in [4, 20, 33, 100] {
        model.put(Item::Object(number), 700);
        model.put(Item::Atomix(number), 700);
    }
    model
}

/// Whether the findings of a repair name an item, or a range with it.
fn is_listed(item: Item, findings: &[String]) -> bool {
    let (kind, name) = match item {
        Item::Object(_) => ("object", format!(r#""default/objects" "{}""#, item.key())),
        Item::Set(_) => ("object", format!(r#""default/sets" "{}""#, item.key())),
        Item::Atomix(_) => ("Atomix key", format!(r#""a/b/c/d" "{}""#, item.key())),
        Item::Record(_) => ("record", format!(r#""{}""#, item.key())),
    };
    let has = |range: &str| match range.split_once(' ').unwrap() {
        ("between", ends) => ends.split_once(" and ").is_some_and(|(start, end)| (start..=end).contains(&&*name)),
        ("from", start) => *start.trim_end_matches(" on") <= *name,
        ("up", end) => *name <= *end.trim_start_matches("to "),
        _ => range == "of any name",
    };
    findings.iter().map(|line| line.replace(" in partition 1", "")).any(|line| {
        line.ends_with(&format!(": {kind} {name}"))
            || line.strip_prefix(&format!("may be lost: {kind}s ")).is_some_and(has)
            || line.contains("the write-ahead log is incomplete")
    })
}

/// Repairs the directory. It must be sound and secured then, and all that differs must be listed. Returns the number
/// of items that differ.
fn assert_repaired(model: &mut Model) -> usize {
    let findings = model.repair();
    assert_eq!(model.check(), [""; 0], "{findings:#?}");
    model.start().unwrap();
    let found = model.expected.keys().map(|&item| (item, model.read(item).unwrap())).collect();
    let written = std::mem::replace(&mut model.expected, found);
    let differing: Vec<_> = written.keys().filter(|item| written[item] != model.expected[item]).copied().collect();
    differing.iter().for_each(|&item| assert!(is_listed(item, &findings), "{item:?} is not in {findings:#?}"));
    model.compare();
    let view = model.tree().view();
    let security = records(&view).unwrap().into_iter().find(|(key, _)| key == SECURITY_RECORD).unwrap().1;
    assert!(security == "on" || security == "locked", "{findings:#?}");
    for state in maps::read::partitions(&view).unwrap() {
        assert!(state.numbers.timestamp >= model.numbers.timestamp, "versions would be used again");
    }
    model.stop();
    model.expected = written;
    differing.len()
}

#[test]
fn without_all_of_a_file_a_start_serves_everything_or_names_it_and_changes_nothing() {
    for end in [Model::stop, Model::kill] {
        let mut model = filled();
        end(&mut model);
        let dir = model.options.dir.clone();
        let (whole, mut refusals) = (files(&dir), 0);
        for (path, left) in incomplete(&whole) {
            println!("{} with {:?} bytes", path.display(), left.get(path).map(|left| left.as_ref().map(Vec::len)));
            lay_out(&dir, &left);
            let (name, findings) = (path.strip_prefix(&dir).unwrap().to_str().unwrap(), model.check());
            assert!(files(&dir) == left, "a check has changed something");
            let Err(refusal) = model.start() else {
                model.compare();
                model.stop();
                continue;
            };
            refusals += 1;
            assert!(refusal.contains(name) && findings.concat().contains(name), "{refusal} {findings:?}");
            assert!(files(&dir) == left, "a refused start has changed something");
            let differing = assert_repaired(&mut model);
            let holds_rows = whole[path].is_none() || name.contains("tables/") || name.ends_with(".log");
            assert!(holds_rows || differing == 0);
        }
        assert!(refusals >= 30, "{refusals}");
    }
}

#[test]
fn a_wrong_byte_in_a_table_gives_no_wrong_answer_and_a_repair_lists_what_it_took() {
    let mut model = filled();
    model.kill();
    let dir = model.options.dir.clone();
    let whole = files(&dir);
    let (mut served, mut failed, mut lost) = (0, 0, 0);
    for (path, bytes) in whole.iter().filter(|(path, _)| path.parent().unwrap().ends_with("tables")) {
        let (name, length) = (path.strip_prefix(&dir).unwrap().to_str().unwrap(), bytes.as_ref().unwrap().len());
        // Index, filter and table of contents are short, and at the end.
        for offset in (0..length).step_by(3500).chain((0..length).rev().step_by(170).take(16)) {
            println!("{name} at {offset}");
            let mut changed = whole.clone();
            changed.get_mut(path).unwrap().as_mut().unwrap()[offset] ^= 0x40;
            lay_out(&dir, &changed);
            assert!(model.check()[0].contains(name));
            match model.start() {
                Err(refusal) => assert!(refusal.contains(name) && files(&dir) == changed, "{refusal}"),
                Ok(()) => {
                    let reads = model
                        .expected
                        .iter()
                        .map(|(&item, values)| model.read(item).map(|found| assert!(found == *values)));
                    let errors: Vec<_> = reads.filter_map(Result::err).collect();
                    assert!(
                        errors.iter().all(|error| matches!(error, StoreError::Damaged { .. })) && errors.len() < 20,
                        "{errors:?}"
                    );
                    assert!(errors.is_empty() || model.tree().stored().damaged_files() == [name]);
                    (served, failed) = (served + 1, failed + errors.len());
                    model.stop();
                }
            }
            let differing = assert_repaired(&mut model);
            assert!(differing < 20, "{differing} items for one block");
            assert!(fs::read(dir.join("damaged/1").join(name)).ok() == changed[path], "the file is kept");
            lost += differing;
        }
    }
    assert!(served >= 20 && failed >= 50 && lost >= 50, "{served} {failed} {lost}");
}

#[test]
fn a_start_refuses_files_of_different_copies_and_strangers_among_the_tables() {
    let mut model = filled();
    model.stop();
    let dir = model.options.dir.clone();
    let earlier = files(&dir);
    model.start().unwrap();
    model.put(Item::Object(0), 1);
    model.flush();
    model.put(Item::Object(1), 1);
    model.kill();
    let later = files(&dir);
    let of_log = later.clone().into_iter().filter(|(path, _)| path.starts_with(dir.join("log")));
    let mixes: [(&str, Files); 3] = [
        ("rows/current is older", later.clone().into_iter().chain(earlier.clone()).collect()),
        ("does not belong to the tables", earlier.into_iter().chain(of_log).collect()),
        ("2.bak does not belong", later.into_iter().chain([(dir.join("rows/tables/2.bak"), None)]).collect()),
    ];
    for (reason, mixed) in mixes {
        lay_out(&dir, &mixed);
        let refusal = model.start().unwrap_err();
        assert!(refusal.contains(reason) && files(&dir) == mixed, "{refusal}");
        assert_eq!(assert_repaired(&mut model), 0);
    }
}

#[test]
fn a_repair_that_was_cut_off_is_not_served_and_the_next_one_finishes_it() {
    let mut model = filled();
    model.kill();
    let dir = model.options.dir.clone();
    fs::remove_file(dir.join("rows/current")).unwrap();
    model.repair();
    fs::create_dir(dir.join("repair")).unwrap();
    fs::rename(dir.join("rows"), dir.join("repair/rows")).unwrap();
    assert!(model.start().unwrap_err().contains("a repair was interrupted"));
    assert_eq!(assert_repaired(&mut model), 0);
    let repaired = files(&dir);
    assert!(model.repair().is_empty() && files(&dir) == repaired, "a sound directory stays as it is");
}

#[test]
fn an_incomplete_directory_of_an_earlier_format_is_not_converted() {
    for (archive, data) in [("v1.tar.gz", "engine/0.jnl"), ("v2.tar.gz", "log/000000.log")] {
        let mut model = unpacked(archive);
        let dir = model.options.dir.clone();
        let mut whole = files(&dir);
        // The rest of the journal and of the log is zeros.
        whole.values_mut().flatten().for_each(|bytes| bytes.truncate(model.options.log_file_size_bytes as usize));
        model.start().unwrap();
        let rows = model.store().row_count();
        model.stop();
        for (path, left) in incomplete(&whole) {
            // These formats have no list of the log's files, and a journal that is cut short looks like a crash.
            let data_bytes = left.get(&dir.join(data)).map(|bytes| bytes.as_ref().unwrap().len());
            let is_cut_journal = data.ends_with("jnl") && data_bytes.is_some_and(|bytes| (1..100_000).contains(&bytes));
            if is_cut_journal || (data_bytes.is_none() && left.contains_key(&dir.join("log"))) {
                continue;
            }
            lay_out(&dir, &left);
            let name = path.strip_prefix(&dir).unwrap().to_str().unwrap();
            match model.start() {
                Ok(()) => assert_eq!(model.store().row_count(), rows, "{name}"),
                Err(refusal) => {
                    assert!(refusal.replace('*', "0").contains(name) && files(&dir) == left, "{name}: {refusal}")
                }
            }
            model.stop();
        }
    }
}

fn unpacked(archive: &str) -> Model {
    let model = Model::new(0);
    let dir = model.options.dir.clone();
    fs::create_dir(&dir).unwrap();
    let archive = DirPath::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(archive);
    assert!(
        std::process::Command::new("tar").arg("-xzSf").arg(archive).arg("-C").arg(&dir).status().unwrap().success()
    );
    model
}

#[test]
fn a_directory_whose_maps_have_other_partitions_is_not_converted() {
    let (earlier, mut with_maps) = (unpacked("v2.tar.gz"), Model::new(0));
    with_maps.start().unwrap();
    with_maps.put(Item::Atomix(0), 1);
    with_maps.kill();
    let dir = &earlier.options.dir;
    fs::copy(with_maps.options.dir.join("log/000000.log"), dir.join("log/000000.log")).unwrap();
    let open = |count: u32| {
        super::super::EmbeddedStore::open_for(
            earlier.unlocked().clone(),
            Some(Partitions::new(count.try_into().unwrap())),
            None,
        )
    };
    let before = files(dir);
    assert!(open(2).is_err_and(|error| error.to_string().contains("map_partitions = 1")) && files(dir) == before);
    assert!(open(1).is_ok());
}

#[test]
fn writes_that_a_damaged_block_holds_up_are_made_once_the_table_is_restored_or_repaired() {
    let mut model = Model::new(1);
    model.start().unwrap();
    let items = [Item::Object(50), Item::Set(50), Item::Atomix(50)];
    for number in 0..100 {
        [Item::Object(number), Item::Atomix(number)].into_iter().for_each(|item| model.put(item, 300));
        model.put(Item::Set(number), 5);
    }
    model.flush();
    let old_values = items.map(|item| {
        model.expected[&item].iter().find(|value| value.len() > 12 || !value.contains(&0)).unwrap().clone()
    });
    items.repeat(2).into_iter().for_each(|item| model.put(item, 20));
    model.kill();
    let dir = model.options.dir.clone();
    let table = dir.join("rows/tables/2");
    let sound = fs::read(&table).unwrap();
    let mut damaged = sound.clone();
    old_values
        .iter()
        .for_each(|value| damaged[sound.windows(value.len()).position(|bytes| bytes == value).unwrap()] ^= 1);
    fs::write(&table, damaged).unwrap();
    for end in [Model::kill, Model::stop] {
        model.start().unwrap();
        assert_eq!((model.store().writes_left_out(), model.tree().stored().damaged_files().len()), (6, 1));
        assert!(items.iter().all(|&item| model.read(item).is_err()) && model.postings().is_err());
        [Item::Object(0), Item::Atomix(0)].into_iter().for_each(|item| model.put(item, 1));
        end(&mut model);
    }
    let deferring = files(&dir);
    fs::write(&table, sound).unwrap();
    for _ in 0..2 {
        assert_eq!(model.check(), [""; 0]);
        model.start().unwrap();
        model.compare();
        model.kill();
    }
    lay_out(&dir, &deferring);
    assert!(model.repair().contains(&r#"may be incomplete or older: object "default/sets" "000050""#.to_owned()));
    model.start().unwrap();
    assert_eq!(items.map(|item| model.read(item).unwrap() == model.expected[&item]), [true, false, true]);
}

#[test]
fn a_wrong_byte_in_the_name_of_the_list_and_a_table_of_another_copy_are_named() {
    let [mut model, other] = [1, 2].map(|seed| {
        let mut model = Model::new(seed);
        model.start().unwrap();
        model.put(Item::Object(0), 10);
        model.stop();
        model
    });
    let current = model.options.dir.join("rows/current");
    let sound = fs::read(&current).unwrap();
    for at in 0..sound.len() {
        fs::write(&current, [&sound[..at], &[sound[at] ^ 1], &sound[at + 1..]].concat()).unwrap();
        assert!(model.start().unwrap_err().contains("current"), "{at}");
    }
    fs::write(&current, sound).unwrap();
    fs::copy(other.options.dir.join("rows/tables/2"), model.options.dir.join("rows/tables/2")).unwrap();
    let mixed = files(&model.options.dir);
    assert!(model.start().unwrap_err().contains("rows/tables/2 does not match the list of tables"));
    assert!(files(&model.options.dir) == mixed);
    assert!(model.repair().concat().contains("rows/tables/2 is from another copy: objects"));
}

#[test]
fn a_repair_finds_the_cells_that_a_cleanup_has_moved_if_only_an_older_header_survives() {
    let mut model = Model::new(1);
    model.start().unwrap();
    model.put(Item::Set(0), 600);
    model.compact().unwrap();
    model.remove_members(Item::Set(0), 400);
    let waste = super::super::tree::waste::Waste { once: 0, repeated: 1 << 20 };
    model.tree().garbage().objects.add(&row_key::name(&Item::Set(0).name()).row, waste);
    wait_until(|| model.tree().counts().deleted > 600 && !model.store().commits.is_flusher_busy());
    // These rows separate the set's header from its cells.
    (0..50).for_each(|number| model.put(Item::Object(number), 300));
    model.stop();
    let tables = files(&model.options.dir.join("rows/tables")).into_iter();
    let (newest, bytes) = tables.max_by_key(|(path, _)| (path.as_os_str().len(), path.clone())).unwrap();
    let mut bytes = bytes.unwrap();
    let header_at = bytes.windows(4).position(|bytes| bytes == b"sets").unwrap();
    bytes[header_at] ^= 1;
    fs::write(newest, bytes).unwrap();
    assert!(is_listed(Item::Set(0), &model.repair()));
    model.start().unwrap();
    assert_eq!(model.read(Item::Set(0)).unwrap(), model.expected[&Item::Set(0)]);
}
