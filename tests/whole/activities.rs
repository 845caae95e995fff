//! The table of all that can run in a round. A new activity is one entry.

use std::sync::LazyLock;
use std::time::Duration;

use fastrand::Rng;

use crate::clients::{Interface, Outcome, atomix, cli, pbc, python, riak_http, v1};
use crate::conductor::End;
use crate::disk;
use crate::jobs::{
    Job, administration, batches, changes, consistent, copies, deadlines, field_indexes, import, layouts, monitors,
    parts, properties, queries, queues, readers, removals, rewrites, sales, search, space, transactions, watches,
};
use crate::ledger::{Family, Rhythm, TIMED};
use crate::model::{MIB, Shape};
use crate::program::Place;
use crate::round::Round;
use crate::settings::{SETTINGS, scaled};

pub struct Activity {
    pub name: &'static str,
    pub role: Role,
    /// The commands, requests and routes that it uses, with commas, as [`crate::coverage`] names them.
    pub uses: &'static str,
}

pub enum Role {
    Writers(Vec<Family>),
    Interface(Interface),
    Job(Job),
    /// A job that needs a disk which can be filled.
    Disk(Job),
    End(End),
}

/// These run in every round.
const ALWAYS: [&str; 3] = ["bystander", "nested-maps", "python"];

/// These need the embedded store.
const EMBEDDED_ONLY: [&str; 6] = ["transactions", "atomix", "checkpoint", "compaction", "archive", "standby"];

/// The default of `object_size_bytes_max`, less the names, the index entry and the clock.
const OBJECT_BYTES_MAX: usize = 50 * MIB - 1024;

/// Writers over PBC that write in bursts.
fn family(name: &'static str, shape: Shape, writers: usize, keys_max: usize) -> Family {
    let bucket_type = match shape {
        Shape::Object(_) | Shape::Atomix(_) => "default",
        Shape::Register(_) | Shape::NestedMap => "maps",
        Shape::Set { .. } => "sets",
    };
    Family { name, bucket_type, shape, writers, keys_max, rhythm: Rhythm::Bursts, connect: pbc::connect }
}

fn set(updates: u32, members: usize, member_bytes: usize) -> Shape {
    Shape::Set { updates, members, member_bytes }
}

fn job(pause_ms_max: u64, run: fn(&Round, &Place, &mut Rng) -> Outcome) -> Job {
    Job { run, pause_max: Duration::from_millis(pause_ms_max) }
}

#[rustfmt::skip]
pub static ACTIVITIES: LazyLock<Vec<Activity>> = LazyLock::new(|| {
    use Rhythm::{Both, Steady};
    use Role::{Disk, Interface, End as Ending, Job, Writers};
    let entry = |name, role, uses| Activity { name, role, uses };
    let (small, maps) = (|| Shape::Object(1..=4000), |name, writers| family(name, Shape::NestedMap, writers, scaled(100, 3000)));
    let seldom = scaled(8000, 30_000);
    // Over Cassandra, an update has at most 4 MiB.
    let within_limits = |size: usize, most| if SETTINGS.is_shared { size.min(most) } else { size };
    let register = |least, mib| Shape::Register(least..=within_limits(mib, 3) * MIB);
    vec![
        // `conductor` and `health` use the commands and routes of the first entry.
        entry("bystander", Writers(vec![Family { rhythm: Steady, ..family("bystander", Shape::Object(1..=100), 2, 100) }]),
            "RpbGetReq, RpbPutReq, RpbDelReq, ombak serve, ombak status, ombak check, ombak bucket-type create, \
             ombak bucket-type activate, route readyz, route metrics"),
        entry("nested-maps", Writers(vec![Family { rhythm: Both, ..maps("maps", 4) }]), "DtFetchReq, DtUpdateReq"),
        entry("python", Writers(vec![Family { rhythm: Both, connect: python::connect, ..maps("python", 1) }]), ""),

        entry("small-objects", Writers(vec![family("small", small(), scaled(4, 16), scaled(200, 10_000))]), ""),
        // A flush of these is several tables.
        entry("bulk", Writers(vec![family("bulk", Shape::Object(5000..=1_200_000), 2, scaled(25, 1500))]), ""),
        entry("large-objects", Writers(vec![family("large", Shape::Object(MIB / 16..=OBJECT_BYTES_MAX), 1, scaled(2, 8))]), ""),
        entry("large-registers", Writers(vec![
            family("registers", register(1, scaled(4, 48)), 1, 4),
            family("largest-register", register(MIB, scaled(16, 100)), 1, 1),
        ]), ""),
        entry("sets", Writers(vec![family("sets", set(3, 200, 20), 1, scaled(100, 1000))]), ""),
        entry("large-members", Writers(vec![
            family("wide-sets", set(scaled(2, 24), 10, 100_000), 1, scaled(2, 4)),
            family("widest-set", set(scaled(2, 8), 2, MIB), 1, 1),
        ]), ""),
        entry("large-sets", Writers(vec![family("long-set", set(scaled(5, 20), within_limits(scaled(10_000, 200_000), 30_000), 10), 1, 1)]), ""),
        entry("atomix", Writers(vec![
            Family { connect: atomix::connect, ..family("atomix", Shape::Atomix(1..=3 * MIB), 2, scaled(10, 300)) },
        ]), "MapService/Put, MapService/Get, MapService/Remove"),
        // The few keys of the first are written again before they expire. Most of the others expire.
        entry("expiry", Writers(vec![
            Family { bucket_type: TIMED, rhythm: Steady, ..family("sessions", small(), 1, 10) },
            Family { bucket_type: TIMED, rhythm: Both, ..family("expiring", small(), 1, scaled(500, 20_000)) },
        ]), ""),

        entry("http", Interface(riak_http::INTERFACE), "route object, route data type"),
        entry("v1", Interface(v1::INTERFACE), "GET KEY, PUT KEY, POST KEY, DELETE KEY"),
        entry("commands", Interface(cli::INTERFACE),
            "ombak get, ombak put, ombak del, ombak fetch, ombak update, ombak map get, ombak map put, ombak map remove"),

        entry("listings", Job(job(1000, queries::list)),
            "RpbListKeysReq, RpbListBucketsReq, route keys, route buckets, ombak keys, ombak buckets, \
             GET /v1/types/{type}/buckets, GET /v1/types/{type}/buckets/{bucket}/keys"),
        entry("index-queries", Job(job(1000, queries::query_index)),
            "RpbIndexReq, RpbCSBucketReq, route index, ombak index, GET /v1/types/{type}/buckets/{bucket}/indexes/{index}"),
        entry("batches", Job(job(1000, batches::read)),
            "POST /v1/types/{type}/buckets/{bucket}/get, GET /v1/types/{type}/buckets/{bucket}/props"),
        entry("retries", Job(job(500, batches::retry)), "POST /v1/types/{type}/buckets/{bucket}/write"),
        entry("mapreduce", Job(job(2000, queries::map_reduce)), "RpbMapRedReq, route mapred"),
        entry("parts", Job(job(1000, parts::read)),
            "GET KEY/value, GET KEY/fields, GET KEY/members, GET KEY/members/{member}, GET KEY/count, ombak inspect"),
        entry("queues", Job(job(2000, queues::drain)), ""),
        entry("rewrites", Job(job(2000, rewrites::rewrite)), ""),
        entry("crowds", Job(job(4000, readers::crowd)), ""),
        entry("slow-readers", Job(job(4000, readers::slow)), ""),
        entry("pagers", Job(job(3000, readers::pagers)), ""),
        entry("watches", Job(job(2000, watches::watch)), "GET KEY/watch, ombak watch"),
        entry("changes", Job(job(0, changes::mirror)), "GET /v1/types/{type}/buckets/{bucket}/changes, ombak changes"),
        entry("search", Job(job(0, search::search)), "route search query, route search index, GET /v1/search/{search_index}/problems"),
        entry("search-indexes", Job(job(2000, search::come_and_go)),
            "ombak search, route search schema, GET /v1/search, GET /v1/search/{search_index}, \
             PUT /v1/search/{search_index}, DELETE /v1/search/{search_index}, \
             PATCH /v1/types/{type}/buckets/{bucket}/props, DELETE /v1/types/{type}/buckets/{bucket}/props"),
        entry("monitors", Job(job(2000, monitors::monitor)), "ombak monitor, ombak pbc encode, ombak pbc decode, ombak pbc call"),
        entry("top", Job(job(2000, monitors::top)), "ombak top, GET /v1/top"),
        entry("properties", Job(job(1000, properties::change)),
            "RpbGetBucketReq, RpbSetBucketReq, RpbResetBucketReq, RpbGetBucketTypeReq, RpbSetBucketTypeReq, route props, \
             route type props, ombak props get, ombak props set, ombak props reset, ombak bucket-type update"),
        entry("consistent", Job(job(2000, consistent::race)), ""),
        entry("layouts", Job(job(2000, layouts::add_or_remove)), ""),
        entry("sales", Job(job(2000, sales::race)), ""),
        entry("documents", Job(job(2000, sales::race_on_document)), ""),
        entry("field-indexes", Job(job(2000, field_indexes::query)), "POST /v1/types/{type}/buckets/{bucket}/query, ombak query"),
        entry("transfers", Job(job(2000, sales::transfer)), ""),
        entry("transactions", Job(job(500, transactions::transfer)), ""),
        entry("deadlines", Job(job(1000, deadlines::outlive)), ""),
        entry("removals", Job(job(0, removals::remove)), ""),
        entry("backlog", Job(job(seldom, removals::outrun)), ""),
        entry("administration", Job(job(3000, administration::administer)), "ombak security"),

        entry("backup", Job(job(seldom, copies::backup)), "ombak backup, ombak restore"),
        entry("checkpoint", Job(job(seldom, copies::checkpoint)), ""),
        // With either of these, the server has an archive.
        entry("archive", Job(job(seldom, copies::restore_archive)), "ombak archive status, ombak archive verify"),
        entry("standby", Job(job(seldom, copies::follow_archive)), "ombak promote"),
        entry("export", Job(job(seldom, copies::export_all)), "ombak export"),
        entry("export-bucket", Job(job(3000, copies::export_bucket)), ""),
        entry("import", Job(job(seldom, import::import)), "ombak import jsonl"),
        entry("migration", Job(job(seldom, copies::migrate)), "ombak import riak"),
        entry("compaction", Job(job(5000, space::compact)), "ombak compact"),

        entry("full-disk", Disk(job(seldom + 4000, space::fill_disk)), ""),
        entry("tight-disk", Disk(job(3000, space::tighten_disk)), ""),
        entry("stop", Ending(End::Stop), "ombak stop"),
        entry("kill", Ending(End::Kill), ""),
    ]
});

/// The rounds of the default run, which include every activity. Large values have a round of their own, because each job
/// that copies all data would take minutes with them.
pub fn fixed_rounds() -> Vec<Vec<&'static Activity>> {
    const LARGE: [&str; 8] =
        ["bulk", "large-objects", "large-registers", "large-members", "large-sets", "atomix", "crowds", "slow-readers"];
    let mut rounds = vec![choose(|name| !LARGE.contains(&name))];
    if SETTINGS.activities.is_none() {
        rounds.push(choose(|name| LARGE.contains(&name) || name == "kill"));
    }
    rounds
}

/// The activities of a round. Those that the settings name take precedence over `is_wanted`.
pub fn choose(mut is_wanted: impl FnMut(&str) -> bool) -> Vec<&'static Activity> {
    let named: Option<Vec<_>> = SETTINGS.activities.as_ref().map(|names| names.split(',').collect());
    for name in named.iter().flatten() {
        assert!(*name == "all" || ACTIVITIES.iter().any(|one| one.name == *name), "there is no activity {name}");
    }
    let is_chosen = |activity: &&Activity| {
        let is_drawn = is_wanted(activity.name);
        let is_named = named.as_ref().map(|names| names.contains(&activity.name) || names.contains(&"all"));
        ALWAYS.contains(&activity.name) || is_named.unwrap_or(is_drawn)
    };
    let can_run = |activity: &&Activity| match activity.role {
        Role::Disk(_) => disk::can_mount(),
        _ if EMBEDDED_ONLY.contains(&activity.name) => !SETTINGS.is_shared,
        _ => activity.name != "python" || SETTINGS.python.is_some(),
    };
    let mut chosen: Vec<_> = ACTIVITIES.iter().filter(is_chosen).filter(can_run).collect();
    // Over Cassandra, a write that is killed halfway can leave index entries for two minutes.
    if SETTINGS.is_shared && chosen.iter().any(|activity| activity.name == "index-queries") {
        chosen.retain(|activity| activity.name != "kill");
    }
    chosen
}
