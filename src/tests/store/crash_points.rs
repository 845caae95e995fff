//! A crash at any write. The commit log is cut at many positions, as after a crash, and a store opens on each of these
//! logs. It must show every object in the state of one moment, with all writes that were acknowledged by then.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::Path as DirPath;

use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::floor::Floor;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::embedded::{EmbeddedOptions, RowLimits};
use crate::tests::model::replica::Replica;

use super::support::*;

/// The history of one object. It turns from packed to spread. It loses a field, which is swept in many steps, and grows
/// during that. Then it is removed, and begins anew.
#[derive(Default)]
pub struct History {
    replica: Replica,
    time: u64,
}

impl History {
    fn write(&mut self, floors: Vec<Floor>, keys: Vec<CellKey>) -> Delta {
        self.time += 1;
        let dot = Dot { actor: ACTOR, time: Time(self.time) };
        let keys = [presence(&Path::root())].into_iter().chain(keys);
        let puts = keys.map(|key| Cell { payload: payload(&key.element, dot.time), key, dot }).collect();
        let delta = Delta { dot, puts, floors };
        self.replica.apply(&delta);
        self.replica.forget_floors();
        delta
    }

    fn seen(&self) -> CausalContext {
        self.cells().all().iter().map(|cell| cell.dot).collect()
    }

    fn cells(&self) -> LiveCells {
        self.replica.select(&Selection::whole_object())
    }

    /// Every write, and what the object holds after it.
    pub fn steps(mut self) -> Vec<(Delta, LiveCells)> {
        let mut steps = Vec::new();
        let (a, b) = (set("a"), set("b"));
        let removed = |history: &History, path: &Path| vec![subtree(path, &history.seen())];
        let mut take = |history: &mut History, floors, keys| {
            let delta = history.write(floors, keys);
            steps.push((delta, history.cells()));
        };
        take(&mut self, vec![], members(&a, 0..2));
        take(&mut self, vec![], members(&a, 1..4));
        // Here the object becomes a spread one.
        take(&mut self, vec![], members(&a, 3..40));
        take(&mut self, vec![], members(&b, 0..30));
        // Floors are raised, and the sweep runs during the next writes.
        let floors = removed(&self, &a);
        take(&mut self, floors, members(&a, 7..8));
        take(&mut self, vec![], members(&a, 8..12));
        let floors = removed(&self, &b);
        take(&mut self, floors, vec![]);
        take(&mut self, vec![], members(&b, 29..31));
        // The whole data type is removed. The next one is packed again.
        let floors = removed(&self, &Path::root());
        take(&mut self, floors, members(&b, 0..1));
        take(&mut self, vec![], members(&b, 1..20));
        steps
    }
}

pub fn options_at(dir: &DirPath) -> EmbeddedOptions {
    let rows = RowLimits {
        packed_cells_max: 8,
        rows_ended_at_once_max: 4,
        rows_swept_per_step_max: 3,
        ..RowLimits::default()
    };
    EmbeddedOptions { rows, log_disk: small_blocks(), ..options(dir) }
}

#[tokio::test]
async fn a_crash_at_any_write_leaves_every_object_whole() {
    let dir = tempfile::tempdir().unwrap();
    let name = object("k");
    let steps = History::default().steps();
    let store = open_with(options_at(dir.path()));
    let log = dir.path().join("data/log/000000.log");
    // The length of the log after each number of acknowledged steps.
    let mut ends = vec![end_of(&log)];
    for (delta, after) in &steps {
        durable(commit(&store, name.clone(), delta.clone()).await).await.unwrap();
        assert_eq!(&read_all(&store, &name).await, after);
        ends.push(end_of(&log));
    }
    sweep_to_at_most(&store, rows_of(&steps.last().unwrap().1)).await.unwrap();
    // These are the two fields, and the data type that was removed.
    assert!(store.counts().deleted > 60, "nothing was swept");

    let last = end_of(&log);
    // At full size, most batches are longer than the distance between two cuts.
    let mut cuts: Vec<u64> = (ends[0]..=last).step_by(crate::tests::sized(401, 101)).collect();
    cuts.extend(ends.iter().flat_map(|&end| [end, end + 1]));
    cuts.push(last);
    let nothing = LiveCells::default();
    for cut in cuts {
        let acknowledged = ends.iter().rposition(|&end| end <= cut).unwrap();
        let copy = tempfile::tempdir().unwrap();
        copy_cut(dir.path(), copy.path(), &log, cut);
        let store = open_with(options_at(copy.path()));
        let found = read_all(&store, &name).await;
        let state = |count: usize| if count == 0 { &nothing } else { &steps[count - 1].1 };
        let is_next = acknowledged < steps.len() && found == *state(acknowledged + 1);
        assert!(is_next || found == *state(acknowledged), "cut at {cut}, {acknowledged} acknowledged: {found:?}");
        // The sweep goes on where it was, and leaves nothing behind.
        sweep_to_at_most(&store, rows_of(&found)).await.unwrap();
        assert_eq!(read_all(&store, &name).await, found, "swept after a cut at {cut}");
        // The next write builds on what was found.
        if let Some((delta, after)) = steps.get(acknowledged + usize::from(is_next)) {
            durable(commit(&store, name.clone(), delta.clone()).await).await.unwrap();
            assert_eq!(&read_all(&store, &name).await, after, "written after a cut at {cut}");
        }
    }
}

/// The rows that there may be: the actor, the header with the root's presence, and one for each other cell.
fn rows_of(cells: &LiveCells) -> u64 {
    1 + cells.all().len() as u64
}

/// The end of the written part of a file. The rest of the file is zeros.
fn end_of(log: &DirPath) -> u64 {
    let mut bytes = Vec::new();
    // The histories here are far shorter than the file.
    File::open(log).unwrap().take(1024 * 1024).read_to_end(&mut bytes).unwrap();
    bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last as u64 + 1)
}

/// Copies a directory, but with zeros in the log behind a position.
fn copy_cut(from: &DirPath, to: &DirPath, log: &DirPath, cut: u64) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy_cut(&source, &target, log, cut);
        } else if source == log {
            let mut written = Vec::new();
            File::open(&source).unwrap().take(cut).read_to_end(&mut written).unwrap();
            let mut file = File::create(&target).unwrap();
            file.write_all(&written).unwrap();
            // The copy has the length of the file, but takes no blocks for the zeros.
            let length = File::open(&source).unwrap().seek(SeekFrom::End(0)).unwrap();
            file.set_len(length).unwrap();
        } else {
            fs::copy(&source, &target).unwrap();
        }
    }
}
