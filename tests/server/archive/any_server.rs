//! What must hold with every S3 server.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant, SystemTime};

use ombak::internals::message::Reply;

use super::Site;
use crate::archives::*;
use crate::company::{noise, put_bytes};
use crate::dumps::{contents, expect_contents, expect_refusal, fill, succeeded};
use crate::requests::get;
use crate::support::{frame, seed, setting, sized, text, wait_until};

/// Sends writes from `first` on without waiting, until the server is gone. Reports when each was acknowledged.
fn load(mut stream: TcpStream, first: u64, acknowledged: &Sender<Instant>) {
    const AHEAD: u64 = 8;
    let mut length = [0; 4];
    for number in first.. {
        let request = write(number);
        let mut answered = stream.write_all(&frame(request.code().number(), &request.encode()));
        if number >= first + AHEAD {
            answered = answered.and_then(|()| stream.read_exact(&mut length)).and_then(|()| {
                let mut reply = vec![0; u32::from_be_bytes(length) as usize];
                stream.read_exact(&mut reply).map(|()| assert_ne!(reply[0], 0, "{}", reply.escape_ascii()))
            });
            if answered.is_ok() {
                acknowledged.send(Instant::now()).unwrap();
            }
        }
        if answered.is_err() {
            break;
        }
    }
}

fn last_base(site: &Site) -> String {
    site.times_of_bases().pop().unwrap()
}

/// A busy machine may ship late, and the server then says so. With `OMBAK_TEST_IN_TIME` it may not.
#[test]
fn a_dead_disk_leaves_a_prefix_of_the_writes() {
    let is_timed = std::env::var_os("OMBAK_TEST_IN_TIME").is_some();
    let (site, interval_ms) = (Site::at_any_server(), if is_timed { 1000 } else { 50 });
    let (interval, interval_text) = (Duration::from_millis(interval_ms), interval_ms.to_string());
    let (mut least, mut most) = (0, 0);
    let rounds = setting("OMBAK_ARCHIVE_KILL_ROUNDS", if is_timed { 20 } else { sized(2, 20) }) as usize;
    let mut random = fastrand::Rng::with_seed(seed());
    for round in 0.. {
        let durability = ["fsync", "relaxed:1000"][round % 2];
        let mut server =
            site.primary("data", &[("OMBAK_ARCHIVE_INTERVAL_MS", &interval_text), ("OMBAK_DURABILITY", durability)]);
        let (found, mut state) = (State::of(&server), State::after(least));
        let count = (least..=most).find(|count| {
            let is_found = state == found;
            state = state.clone().and(*count);
            is_found
        });
        let count =
            count.unwrap_or_else(|| panic!("round {round}: no prefix of {least} to {most} writes is {found:?}"));
        if round == rounds {
            return assert!(count > 100, "only {count} writes were archived");
        }
        wait_until_shipped(&server);
        let (history, stream) = (history_of(&server), server.connect().stream);
        let (sender, acknowledgements) = channel();
        let writer = std::thread::spawn(move || load(stream, count, &sender));
        let mut acknowledged: Vec<_> = acknowledgements.iter().take(random.usize(101..200)).collect();
        let goal = *acknowledged.last().unwrap();
        if is_timed {
            std::thread::sleep(interval.mul_f64(3.5 + 2.0 * random.f64()));
        }
        let safe = wait_until("these writes are archived", || {
            let safe = Instant::now() - Duration::from_secs_f64(metric(&server, "lag_seconds").unwrap());
            (is_timed || safe > goal).then_some(safe)
        });
        let safe = if is_timed { safe.max(Instant::now() - 3 * interval) } else { safe };
        server.kill();
        writer.join().unwrap();
        acknowledged.extend(acknowledgements);
        (least, most) =
            (count + acknowledged.partition_point(|at| *at < safe) as u64, count + acknowledged.len() as u64 + 10);
        std::fs::remove_dir_all(site.path("data")).unwrap();
        succeeded(site.restore("data", &["--history", &history]));
    }
}

#[test]
fn each_earlier_moment_comes_back_across_bases_and_restarts() {
    let (site, env) = (Site::at_any_server(), [("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1000")]);
    let (before, writes) = (now(), sized(7, 17));
    let (mut server, mut moments) = (site.primary("data", &env), Vec::new());
    wait_until_shipped(&server);
    for step in 0..sized(13, 20) {
        let sent = now();
        make(&server, writes * step..writes * (step + 1));
        moments.push(now());
        match step % 7 {
            2 => {
                server.kill();
                server = site.primary("data", &env);
            }
            4 => {
                stop(server);
                server = site.primary("data", &env);
            }
            5 => wait_until("there is a new base", || last_base(&site) > sent),
            _ => {}
        }
    }
    stop(server);
    let [history] = &site.histories()[..] else { panic!("a restart has begun a history") };
    assert!(history["bases"].as_array().unwrap().len() > 2 && history["restorable"][1].is_null(), "{history}");
    for (step, moment) in (1..).zip(&moments) {
        assert_eq!(site.restored(&["--at", moment]), State::after(writes * step), "{moment}");
    }
    assert!(succeeded(site.archive(&["verify"])).ends_with("The archive is sound\n"));
    expect_refusal(site.restore("early", &["--at", &before]), "reaches back only to");
    expect_refusal(
        site.restore("late", &["--at", "2999-01-01T00:00:00+02:00"]),
        "2998-12-31T22:00:00.000000Z is in the future",
    );
    assert!(text(&site.restore("late", &["--at", "2020-01-01 10:00"]).stderr).contains("must be a time with its zone"));
}

#[test]
fn the_log_and_a_base_each_have_all_that_a_dump_has() {
    let site = Site::at_any_server();
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    fill(&server, 3000);
    for arguments in [&["put", "m", "k", "v"][..], &["put", "m", "gone", "v"], &["remove", "m", "gone"]] {
        server.printed(&[&["map"], arguments].concat());
    }
    let (expected, entry) = (contents(&server), server.printed(&["map", "get", "m", "k"]));
    let mut history = history_of(&server);
    stop(server);
    for name in ["of-log", "of-base"] {
        let told = succeeded(site.restore(name, &["--history", &history]));
        assert_eq!(told.contains("writes after the base: 0\n"), name == "of-base", "{told}");
        succeeded(site.command(name).arg("check").output().unwrap());
        let server = site.primary(name, &[]);
        expect_contents(&server, &expected);
        assert_eq!(
            (server.printed(&["map", "get", "m", "k"]), server.printed(&["map", "keys", "m"])),
            (entry.clone(), "k\n".into())
        );
        wait_until_shipped(&server);
        history = history_of(&server);
    }
    let mut server = site.start("of-log", &[]);
    server.expect_warning("former archive");
    let put: serde_json::Value = serde_json::from_str(&server.printed(&["map", "put", "m", "k", "w"])).unwrap();
    assert!(put["version"].as_u64() > Some(1 << 50), "a version of the original may be used again: {put}");
}

#[test]
fn the_retention_keeps_the_archive_bounded_and_each_moment_within_it() {
    let site = Site::at_any_server();
    let server =
        site.primary("data", &[("OMBAK_ARCHIVE_RETENTION_MS", "2000"), ("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1000")]);
    // Overwrite a large value, so that retention shrinks the archive even though the other data keeps growing.
    put_bytes(&server, ("default", "b", "replaced"), noise(0, 200_000));
    wait_until_shipped(&server);
    let (first, mut count) = (now(), 0);
    let size_before = site.histories()[0]["size_bytes"].as_u64().unwrap();
    put_bytes(&server, ("default", "b", "replaced"), noise(0, 1));
    wait_until("old segments are deleted", || {
        make(&server, count..count + 5);
        count += 5;
        let history = site.histories().remove(0);
        let from = history["restorable"][0]["from"].as_str().unwrap();
        let limit = humantime::format_rfc3339_micros(SystemTime::now() - Duration::from_secs(2)).to_string();
        assert!(from < &first[..] || from <= &limit[..], "{from} is after {limit}");
        from > &first[..] && history["size_bytes"].as_u64().unwrap() + 100_000 < size_before
    });
    stop(server);
    let from = site.histories()[0]["restorable"][0]["from"].as_str().unwrap().to_owned();
    let oldest = site.restored(&["--at", &from]);
    assert!((0..=count).any(|count| State::after(count) == oldest));
    assert_eq!(site.restored(&[]), State::after(count));
    expect_refusal(site.restore("early", &["--at", &first]), "reaches back only to");
    succeeded(site.archive(&["verify"]));
}

#[test]
fn a_standby_follows_segments_of_several_pieces() {
    let site = Site::at_any_server();
    let mut primary = site.primary("data", &[]);
    // A standby warns if it has to wait for the first base.
    wait_until_shipped(&primary);
    let mut standby = site.standby("standby", &[]);
    for (seed, size_bytes) in [(1, 10 << 20), (2, 100), (3, sized(21, 35) << 20)] {
        let value = noise(seed, size_bytes);
        put_bytes(&primary, ("default", "b", "k"), value.clone());
        wait_until("the standby has the value", || {
            let answer = standby.connect().ask(&get("default", "b", "k"));
            matches!(answer, Reply::Get(got) if got.content.iter().any(|it| it.value == value))
        });
    }
    let warnings = [primary.warnings(), standby.warnings()].concat();
    assert!(!warnings.iter().any(|warning| warning.contains("archive")), "{warnings:?}");
    succeeded(site.archive(&["verify"]));
}
