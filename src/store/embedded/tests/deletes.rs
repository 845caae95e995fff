//! Deleted data gives its space back, and scans do not step over it for ever.

use super::super::log_entry::LogEntry;
use super::super::reclaim::Reclaimer;
use super::super::tree::counts::VISITED_ROWS;
use super::super::tree::merge_control::Priority;
use super::model::{Item, MIB, Model, wait_until};

fn started() -> Model {
    let mut model = Model::new(1);
    model.start().unwrap();
    model
}

/// Whether the merger merges all tables if nothing more is written.
fn would_compact(model: &Model) -> bool {
    let mut reclaimer = Reclaimer::default();
    reclaimer.is_due(model.tree());
    reclaimer.is_due(model.tree())
}

#[test]
fn a_few_large_values_among_many_small_ones_give_their_space_back_also_after_a_restart() {
    let ends: [fn(&mut Model); 2] = [Model::stop, Model::kill];
    let cases =
        [Item::Object, Item::Atomix].map(|family| [None, Some(ends[0]), Some(ends[1])].map(|end| (family, end)));
    let models = cases.into_iter().flatten().map(|(family, end)| {
        let mut model = started();
        (0..500).for_each(|number| model.put(family(number), if number < 3 { MIB } else { 10 }));
        model.flush();
        assert!(model.tree().stored().size_bytes() > 3 * MIB as u64 && !would_compact(&model));
        (0..3).for_each(|number| model.delete(family(number)));
        if let Some(end) = end {
            end(&mut model);
            model.start().unwrap();
        }
        model
    });
    for model in models.collect::<Vec<_>>() {
        wait_until(|| model.tree().stored().size_bytes() < MIB as u64 / 4);
        model.compare();
        assert!(!would_compact(&model), "nothing is merged again");
    }
}

#[test]
fn an_emptied_set_is_read_quickly_without_rewriting_other_data() {
    let mut model = started();
    (0..4).for_each(|number| model.put(Item::Object(number), 2 * MIB));
    model.put(Item::Set(0), 1000);
    model.flush();
    model.remove_members(Item::Set(0), 950);
    model.flush();
    wait_until(|| {
        VISITED_ROWS.set(0);
        model.read(Item::Set(0)).unwrap();
        VISITED_ROWS.get() <= 100
    });
    (0..4).for_each(|_| model.compare());
    assert_eq!((would_compact(&model), model.tree().table_counts().merged_bytes), (false, 0));
}

#[test]
fn new_long_keys_are_refused_while_they_take_too_much_memory_and_deletes_make_room() {
    let mut model = Model::new(1);
    let options = &mut model.options;
    (options.cache_size_bytes, options.recent_size_bytes_max, options.rest_size_bytes) = (0, 0, 0);
    options.unflushed_size_bytes_max = 8 * MIB;
    model.start().unwrap();
    let commits = &model.store().commits;
    let write = |number: usize, key_bytes: usize, value: Option<&'static str>| {
        commits.write(LogEntry::Record(format!("{number:<key_bytes$}").into(), value.map(Into::into)))
    };
    (0..200).for_each(|number| assert!(write(number, 7000, Some("v")).is_ok()));
    model.compact().unwrap();
    assert!(write(200, 7000, Some("v")).unwrap_err().to_string().contains("raise store_memory_bytes_max"));
    assert!(write(200, 1000, Some("v")).is_ok() && write(0, 7000, Some("changed")).is_ok());
    // Beside this, the deleted rows are not worth a compaction for their space.
    let noise: String = std::iter::repeat_with(fastrand::alphanumeric).take(MIB).collect();
    for number in 0..12 {
        commits.write(LogEntry::Record(format!("noise {number}").into(), Some(noise.clone().into()))).unwrap();
    }
    model.compact().unwrap();
    (0..100).for_each(|number| assert!(write(number, 7000, None).is_ok()));
    wait_until(|| write(200, 7000, Some("v")).is_ok());
}

#[test]
fn long_keys_are_limited_before_they_are_flushed() {
    let bench = super::Bench::new();
    bench.tree.tables().sizing.set_memory(8 * 70_010);
    let write =
        |number: &usize| bench.commits.write(LogEntry::Record(format!("{number:<7000}").into(), Some("v".into())));
    assert_eq!((0..100).filter(|number| write(number).is_ok()).count(), 30);
}

#[test]
fn a_compaction_divides_an_oversized_index_among_many_tables() {
    let bench = super::Bench::new();
    for number in 0..100 {
        bench.commits.write(LogEntry::Record(format!("{number:<7000}").into(), Some("v".into()))).unwrap();
    }
    bench.flush();
    let [within_limit, oversized] = [1_000_000, 20_000].map(|index_bytes_max| {
        bench.tree.tables().sizing.set_memory(8 * index_bytes_max);
        bench.tree.tables().merge_all(Priority::Ordered).unwrap();
        bench.tree.show_tables();
        bench.tree.stored().pinned_index_bytes() / bench.tree.table_counts().tables
    });
    assert!(within_limit >= 700_000 && oversized < 70_000, "{within_limit} and {oversized} bytes of index per table");
}
