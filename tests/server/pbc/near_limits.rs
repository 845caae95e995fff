//! Random updates near the documented limits must survive a crash and a flush, within the memory that accepted them.

use std::path::Path;

use fastrand::Rng;
use ombak::internals::message::Reply;
use ombak::internals::message::generated::{MapEntry, MapUpdate};

use crate::requests::{fetch, in_counter, in_map, in_register, in_set, map, update};
use crate::support::{Server, after_shell, serve, setting, sized, text};

const MIB: usize = 1024 * 1024;

fn start_with_one_gib(data: &Path) -> Server {
    let mut command = after_shell("ulimit -d 1048576", &serve(data));
    command.envs([("OMBAK_SLOW_REQUEST_MS", "0"), ("OMBAK_LOG", "error")]);
    Server::try_spawn(command, data, &data.with_extension("log")).unwrap()
}

/// Returns an update with as many members or fields as the limits allow, and their number.
fn near_the_limits(random: &mut Rng) -> (MapUpdate, usize) {
    let [outer_bytes, own_bytes] = [(); 2].map(|()| random.choice([8, 8, 400, 2100, 33_000, 65_536]).unwrap());
    let (depth, letter) = (random.choice([1, 1, 4, 30]).unwrap(), random.choice(["x", "\0"]).unwrap());
    let (kind, differs_early) = (random.u8(..3), random.bool());
    let by_paths = 63 * MIB / (depth * (outer_bytes + 128));
    let count = by_paths.saturating_sub(depth).min(124 * MIB / (own_bytes + 24)).min(199_000).div_ceil(sized(64, 1));
    println!("{count} names of {own_bytes} {letter:?} in {depth} maps of {outer_bytes}, kind {kind}, {differs_early}");
    let padding = letter.repeat(own_bytes - 8);
    let name = |number| if differs_early { format!("{number:08}{padding}") } else { format!("{padding}{number:08}") };
    let names: Vec<_> = (0..count).map(name).collect();
    let innermost = match kind {
        0 => names.iter().map(|name| in_counter(name, 1)).collect(),
        1 => names.iter().map(|name| in_register(name, "v")).collect(),
        _ => vec![in_set("", &names.iter().map(String::as_str).collect::<Vec<_>>(), &[])],
    };
    let outer = letter.repeat(outer_bytes);
    ((1..depth).fold(in_map(&outer, &[], &innermost), |inner, _| in_map(&outer, &[], &[inner])), count)
}

fn count_values(entries: &[MapEntry]) -> usize {
    let is_scalar = |entry: &MapEntry| entry.counter_value == Some(1) || entry.register_value.is_some();
    entries.iter().map(|it| count_values(&it.map_value) + it.set_value.len() + usize::from(is_scalar(it))).sum()
}

#[test]
fn an_update_near_the_limits_is_refused_or_whole_after_a_crash() {
    let first = setting("OMBAK_SEED", 0);
    let mut accepted = 0;
    for seed in first..first + setting("OMBAK_ROUNDS", sized(2, 6)) {
        println!("seed {seed}");
        let (operation, count) = near_the_limits(&mut Rng::with_seed(seed));
        let (dir, operation) = (tempfile::tempdir().unwrap(), map(&[], &[operation]));
        let data = dir.path().join("data");
        let mut server = start_with_one_gib(&data);
        let expected: Vec<_> = (0..sized(2, 9))
            .map(|key| match server.connect().ask(&update("maps", &key.to_string(), operation.clone())) {
                Reply::Error(error) => {
                    assert!(text(&error.errmsg).contains("store_memory_bytes_max"), "{error:?}");
                    0
                }
                _ => count,
            })
            .collect();
        println!("{expected:?} were accepted, with {:?} bytes", server.memory("VmHWM"));
        server.kill();
        let server = start_with_one_gib(&data);
        server.printed(&["compact"]);
        for (key, expected) in expected.into_iter().enumerate() {
            match server.connect().ask(&fetch("maps", &key.to_string())) {
                Reply::DtFetch(reply) => assert_eq!(count_values(&reply.value.unwrap_or_default().map_value), expected),
                other => panic!("{other:?}"),
            }
            accepted += expected;
        }
    }
    assert!(accepted > 0);
}
