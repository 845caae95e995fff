//! Pieces that are missing or damaged, in an archive in a directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::Value as Json;

use super::Site;
use crate::archives::*;
use crate::company::{noise, put_bytes};
use crate::dumps::{expect_refusal, restore, succeeded};
use crate::support::{Server, serve, sized, text, wait_until};

#[test]
fn each_piece_that_is_missing_or_damaged_is_named_and_never_skipped() {
    let site = Site::in_directory();
    expect_refusal(site.archive(&["status"]), "mount");
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    let mut moments = Vec::new();
    for step in 0..3 {
        make(&server, 10 * step..10 * (step + 1));
        wait_until_shipped(&server);
        moments.push(now());
    }
    let history = site.pieces.join(history_of(&server));
    stop(server);
    let [manifests, parts, segments] = ["bases", "parts", "log"].map(|folder| files(&history.join(folder)));
    assert!(files(&history).iter().all(|file| file.metadata().unwrap().permissions().mode() & 0o077 == 0));
    succeeded(restore(site.command("of-parts"), &fs::read(&parts[0]).unwrap(), &[]));

    let segment = &segments[segments.len() - 2];
    for piece in [&manifests[0], &parts[0], segment] {
        let (sound, name) = (fs::read(piece).unwrap(), piece.strip_prefix(&site.pieces).unwrap().to_str().unwrap());
        let mut flipped = sound.clone();
        flipped[sound.len() - 2] ^= 0x40;
        for damaged in [&flipped[..], &sound[..sound.len() - 1], b"", &fs::read(&segments[segments.len() - 1]).unwrap()]
        {
            fs::write(piece, damaged).unwrap();
            let verified = site.archive(&["verify"]);
            assert!(
                verified.status.code() == Some(3) && text(&verified.stdout).contains(&format!("{name} is damaged")),
                "{verified:?}"
            );
            expect_refusal(site.restore("restored", &[]), &format!("{name} is damaged"));
        }
        fs::remove_file(piece).unwrap();
        let told = match piece {
            _ if piece == segment => format!("to {} are missing", &name.rsplit('/').next().unwrap()[..16]),
            _ if *piece == parts[0] => format!("{name} is missing"),
            _ => "has no complete base".to_owned(),
        };
        let verified = site.archive(&["verify"]);
        assert!(!verified.status.success() && format!("{verified:?}").contains(&told), "{verified:?}");
        expect_refusal(site.restore("restored", &[]), &told);
        fs::write(piece, sound).unwrap();
    }
    let refusal =
        Server::try_spawn(serve(&site.path("restored")), &site.path("restored"), &site.path("log")).err().unwrap();
    assert!(refusal.contains("restore"), "{refusal}");
    fs::remove_file(segment).unwrap();
    let until = site.histories()[0]["restorable"][0]["until"].as_str().unwrap().to_owned();
    let before = site.restored(&["--at", &until]);
    assert!(site.archive(&["status"]).status.code() == Some(3) && (10..30).any(|count| State::after(count) == before));
}

#[test]
fn whichever_piece_is_damaged_verify_prints_just_the_moments_that_can_be_restored() {
    let site = Site::in_directory();
    for (bases, step) in [(1, 0), (1, 1), (2, 2), (3, 3)].into_iter().take(sized(3, 4)) {
        let interval = if bases > 1 { "1s" } else { "1d" };
        let server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", interval)]);
        wait_until_shipped(&server);
        make(&server, step..step + 1);
        wait_until("it has its bases", || site.times_of_bases().len() >= bases);
        stop(server);
    }
    let shifted = |time: &str, micros: i64| {
        let time = humantime::parse_rfc3339(time).unwrap() - Duration::from_micros(1);
        humantime::format_rfc3339_micros(time + Duration::from_micros((micros + 1).try_into().unwrap())).to_string()
    };
    let last = site.histories()[0]["restorable"][0]["until"].as_str().unwrap().to_owned();
    let history = site.pieces.join(site.histories()[0]["history"].as_str().unwrap());
    for piece in files(&history).into_iter().filter(|file| file.metadata().unwrap().len() > 0) {
        let sound = fs::read(&piece).unwrap();
        fs::write(&piece, vec![0; sound.len()]).unwrap();
        let verified: Json = serde_json::from_slice(&site.archive(&["verify", "--json"]).stdout).unwrap();
        let spans = verified["histories"][0]["restorable"].as_array().unwrap();
        let spans: Vec<_> =
            spans.iter().map(|it| it["from"].as_str().unwrap()..=it["until"].as_str().unwrap()).collect();
        let edges =
            spans.iter().flat_map(|span| [(span.start(), -1), (span.start(), 0), (span.end(), 0), (span.end(), 1)]);
        let edges = edges.map(|(time, micros)| shifted(time, micros));
        for moment in edges.chain([last.clone()]).filter(|moment| *moment <= last) {
            let is_restored = site.restore("restored", &["--at", &moment]).status.success();
            assert_eq!(
                is_restored,
                spans.iter().any(|span| span.contains(&&moment[..])),
                "{piece:?} {moment} {spans:?}"
            );
            drop(fs::remove_dir_all(site.path("restored")));
        }
        fs::write(&piece, sound).unwrap();
    }
}

#[test]
fn a_large_segment_counts_from_its_first_piece_on_and_then_needs_all() {
    let site = Site::in_directory();
    let server = site.primary("data", &[("OMBAK_OBJECT_SIZE_BYTES_WARN", "30MiB")]);
    make(&server, 0..10);
    wait_until_shipped(&server);
    put_bytes(&server, ("default", "large", "k"), noise(0, 25 << 20));
    wait_until_shipped(&server);
    let history = site.pieces.join(history_of(&server));
    stop(server);
    let pieces: Vec<_> = files(&history.join("log")).into_iter().filter(|file| file.extension().is_some()).collect();
    let [first, second, third] = &pieces[..] else { panic!("{pieces:?}") };
    let expect_named = |fault: &str| {
        let told = format!("{} {fault}", second.strip_prefix(&history).unwrap().display());
        let verified = site.archive(&["verify"]);
        assert!(verified.status.code() == Some(3) && text(&verified.stdout).contains(&told), "{verified:?}");
        expect_refusal(site.restore("restored", &[]), &told);
    };
    fs::copy(third, second).unwrap();
    expect_named("is damaged");
    fs::remove_file(second).unwrap();
    expect_named("is missing");
    let last = site.histories()[0]["restorable"][0]["until"].as_str().unwrap().to_owned();
    assert_eq!(site.restored(&["--at", &last]), State::after(10));

    // The mark of the clean stop reveals that the last segment is gone. Without it, this is an interrupted upload.
    fs::rename(first, site.path("first")).unwrap();
    assert_eq!(site.archive(&["verify"]).status.code(), Some(3));
    fs::remove_file(files(&history.join("marks")).pop().unwrap()).unwrap();
    succeeded(site.archive(&["verify"]));
    fs::rename(site.path("first"), first).unwrap();

    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    wait_until_shipped(&server);
    server.expect_warning("has a gap");
    wait_until("the pieces are deleted", || !first.exists() && !third.exists());
    assert_eq!(site.restored(&[]), State::after(10));
}

#[test]
fn a_base_that_has_lost_a_part_is_told_and_replaced() {
    let site = Site::in_directory();
    let server = site.primary("data", &[]);
    make(&server, 0..10);
    wait_until_shipped(&server);
    let part = files(&site.pieces.join(history_of(&server)).join("parts")).remove(0);
    stop(server);
    fs::write(part, "cut").unwrap();
    assert_eq!(site.archive(&["status"]).status.code(), Some(3));
    assert_eq!(site.histories()[0]["restorable"], serde_json::json!([]));
    expect_refusal(site.restore("restored", &[]), "if you delete bases/");
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    server.expect_warning("has a gap");
    assert_eq!(site.restored(&[]), State::after(10));
}

#[test]
fn a_backlog_that_a_power_failure_has_torn_is_mended_from_the_log_or_is_a_gap() {
    for has_flushed in [false, true] {
        let site = Site::in_directory();
        // The removal of a tombstone would wait an hour for its upload.
        let env = [("OMBAK_ARCHIVE_INTERVAL_MS", "1h"), ("OMBAK_DELETE_MODE", "keep")];
        let server = site.primary("data", &env);
        wait_until_shipped(&server);
        make(&server, 0..40);
        has_flushed.then(|| server.printed(&["compact"]));
        drop(server);
        let file = files(&site.path("data/backlog"))
            .into_iter()
            .rfind(|file| file.extension().is_some_and(|it| it != "new"))
            .unwrap();
        fs::File::options().write(true).open(&file).unwrap().set_len(file.metadata().unwrap().len() / 2).unwrap();
        let mut server = site.primary("data", &env);
        wait_until_shipped(&server);
        assert_eq!((server.warnings().len(), site.restored(&[])), (has_flushed.into(), State::after(40)));
    }
}

#[test]
fn a_backlog_is_aligned_with_the_write_ahead_log_even_by_a_command_without_the_archive() {
    for is_log_shorter in [false, true] {
        let site = Site::in_directory();
        let env = [("OMBAK_ARCHIVE_INTERVAL_MS", "1h"), ("OMBAK_DELETE_MODE", "keep")];
        let server = site.primary("data", &env);
        wait_until_shipped(&server);
        make(&server, 0..20);
        let unsynced = files(&site.path(if is_log_shorter { "data/log" } else { "data/backlog" }));
        let saved = Vec::from_iter(unsynced.iter().map(|file| fs::read(file).unwrap()));
        make(&server, 20..40);
        drop(server);
        unsynced.iter().zip(saved).for_each(|(file, content)| fs::write(file, content).unwrap());
        succeeded(site.command("data").arg("compact").output().unwrap());
        let server = site.primary("data", &env);
        wait_until_shipped(&server);
        assert_eq!(site.restored(&[]), State::after(if is_log_shorter { 20 } else { 40 }));
        assert_eq!(metric(&server, "gaps_total"), Some(0.0));
    }
}

#[test]
fn the_archive_of_format_1_is_verified_and_restored() {
    let site = Site {
        url: concat!("file://", env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/archive-1").to_owned(),
        ..Site::new()
    };
    succeeded(site.archive(&["verify"]));
    assert_eq!(site.restored(&[]), State::after(200));
    assert!(site.histories()[0]["promoted_at"].is_string());
    succeeded(site.restore("data", &[]));
    let server = site.start("data", &[]);
    assert!(
        server.printed(&["map", "keys", "m"]) == "k\n" && server.printed(&["security", "print-users"]).contains("ann")
    );
}
