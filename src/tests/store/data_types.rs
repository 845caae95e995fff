//! Histories of data types with one writer. After each step every store must show what the model shows, in every
//! layout. The model never forgets a floor, and the stores do.

use std::time::Duration;

use crate::domain::context::CausalContext;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, Value, ValueBuilder, fold};
use crate::domain::delta::Delta;
use crate::domain::object::{self, Delete, ObjectLimits};
use crate::domain::props::BucketProps;
use crate::domain::selection::Selection;
use crate::store::Objects;
use crate::store::embedded::{Durability, EmbeddedOptions, EmbeddedStore, RowLimits};
use crate::store::{CellRange, Layout};
use crate::support::receipt::Receipt;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use tempfile::TempDir;

use super::support::*;
use crate::tests::model::history::{Claim, Play, Step, data_type, history_of_one, whole};

/// An event for the object between two updates.
#[derive(Clone, Debug)]
enum Event {
    Nothing,
    /// A client deletes it. This leaves a tombstone. With an old context, it also leaves what the client has not seen.
    Delete(Claim),
    /// The server reaps the tombstone.
    Reap,
    /// The server is restarted.
    Reopen,
}

fn event() -> impl Strategy<Value = Event> {
    let claim = prop_oneof![
        2 => Just(Claim::Absent),
        3 => Just(Claim::Current),
        2 => any::<Index>().prop_map(Claim::Earlier),
        1 => Just(Claim::Foreign),
    ];
    prop_oneof![
        24 => Just(Event::Nothing),
        6 => claim.prop_map(Event::Delete),
        4 => Just(Event::Reap),
        1 => Just(Event::Reopen),
    ]
}

/// A store that must show what the model shows.
struct Subject {
    what: &'static str,
    store: EmbeddedStore,
    /// The directory of the store, and the options to open it again.
    kept: (TempDir, EmbeddedOptions),
}

impl Subject {
    fn embedded(what: &'static str, rows: RowLimits) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // Other tests look at power failures. Without fsync this one can play far more histories. With so little memory
        // the store flushes between most steps.
        let unflushed_size_bytes_max = 10_000;
        let durability = Durability::NoneForBenches;
        let options = EmbeddedOptions { rows, durability, unflushed_size_bytes_max, ..options(dir.path()) };
        let store = open_with(options.clone());
        Self { what, store, kept: (dir, options) }
    }

    fn reopen(self) -> Self {
        let Self { what, store, kept } = self;
        drop(store);
        Self { what, store: open_with(kept.1.clone()), kept }
    }

    async fn commit(&self, delta: Delta) {
        drop(commit(&self.store, object("k"), delta).await.unwrap());
    }

    /// The result of a fetch: the value and the context.
    async fn shown(&self, data_type: DataType) -> (Value, CausalContext) {
        let mut content = self
            .store
            .open_object(&object("k"), CellRange::whole(), None, DEMAND, &mut Receipt::default())
            .await
            .unwrap();
        let mut value = ValueBuilder::new(data_type);
        let mut folder = Folder::new(data_type, &mut value);
        loop {
            let page = content.pages.next().await.unwrap();
            if page.is_empty() {
                break;
            }
            page.iter().try_for_each(|cell| folder.push(cell)).unwrap();
        }
        folder.finish().unwrap();
        (value.finish(), content.pages.seen())
    }
}

/// The model and the stores. Each has one object.
struct World {
    play: Play,
    data_type: DataType,
    subjects: Vec<Subject>,
}

const PACKED: &str = "packed";
const SPREAD: &str = "spread";

impl World {
    fn new(data_type: DataType) -> Self {
        let packed =
            RowLimits { packed_cells_max: usize::MAX, packed_size_bytes_max: usize::MAX, ..RowLimits::default() };
        // Every removal of a field leaves a floor. It is swept row by row, or not at all.
        let spread = RowLimits {
            packed_cells_max: 0,
            rows_ended_at_once_max: 0,
            rows_swept_per_step_max: 1,
            ..RowLimits::default()
        };
        let subjects = vec![
            Subject::embedded(PACKED, packed),
            Subject::embedded(SPREAD, spread),
            Subject::embedded("spread, not swept", RowLimits { rows_swept_per_step_max: 0, ..spread }),
            Subject::embedded("spread as it grows", RowLimits { packed_cells_max: 4, ..spread }),
        ];
        Self { play: Play::default(), data_type, subjects }
    }

    /// Makes one update. Each store resolves it from what it has read itself.
    async fn update(&mut self, step: &Step) {
        let Some(attempt) = self.play.step(step) else { return };
        let plan = attempt.operation.plan(attempt.reading.is_some());
        for subject in &self.subjects {
            let seen = read(&subject.store, &object("k"), &plan).await;
            let result = attempt.resolve(&seen);
            assert_eq!(result, attempt.result, "{}", subject.what);
            if let Ok(delta) = result {
                subject.commit(delta).await;
            }
        }
        self.check().await;
    }

    async fn befall(&mut self, event: Event) {
        match event {
            Event::Nothing => return,
            Event::Delete(claim) => {
                let context = self.play.reading(0, &claim).map(|reading| reading.context);
                let dot = self.play.next_dot(0);
                let seen = self.play.replicas[0].select(&Selection::values());
                let props = BucketProps { allow_mult: true, ..BucketProps::of_default_type(3) };
                let limits = ObjectLimits { siblings_max: usize::MAX, object_size_bytes_max: usize::MAX };
                let delete = Delete { context, deleted_at: Duration::from_micros(dot.time.0) };
                let tombstone = delete.tombstone(&seen, &props);
                self.write(tombstone.map(|put| put.resolve(&seen, dot, &props, limits, false).unwrap().delta)).await;
            }
            Event::Reap => {
                let seen = self.play.replicas[0].select(&Selection::values());
                self.write(object::reap(&seen, self.play.next_dot(0))).await;
            }
            Event::Reopen => self.subjects = self.subjects.drain(..).map(Subject::reopen).collect(),
        }
        self.check().await;
    }

    async fn write(&mut self, delta: Option<Delta>) {
        let Some(delta) = delta else { return };
        self.play.replicas[0].apply(&delta);
        self.play.readings.push(self.play.current(0));
        for subject in &self.subjects {
            subject.commit(delta.clone()).await;
        }
    }

    /// Compares every cell, and what a fetch shows.
    async fn check(&self) {
        let cells = self.play.replicas[0].select(&Selection::whole_object());
        let shown = (fold(self.data_type, &cells), object::context_of(&cells));
        for subject in &self.subjects {
            assert_eq!(read_all(&subject.store, &object("k")).await, cells, "{}", subject.what);
            assert_eq!(subject.shown(self.data_type).await, shown, "{}", subject.what);
            // The history must run in the layout that it is meant to test. The root's presence is in the header, so it
            // is not a row of its own.
            let layout = subject.store.inspect(&object("k"), DEMAND, &mut Receipt::default()).await.unwrap().layout;
            let has_rows = whole(&self.play.replicas[0]).all().len() > 1;
            match subject.what {
                PACKED => assert_eq!(layout, Layout::Packed),
                SPREAD if has_rows => assert_eq!(layout, Layout::Spread),
                _ => {}
            }
        }
    }
}

fn play(history: &[Step], events: Vec<Event>) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let mut world = World::new(data_type(history));
        for (step, event) in history.iter().zip(events) {
            world.befall(event).await;
            world.update(step).await;
        }
    });
}

proptest! {
    // After a failure the seed is printed, and kept in `tests/proptest-regressions`.
    #![proptest_config(ProptestConfig { cases: crate::tests::sized(8, 48), ..ProptestConfig::default() })]

    #[test]
    fn histories_of_data_types_in_every_layout(history in history_of_one(), events in vec(event(), 20)) {
        play(&history, events);
    }
}
