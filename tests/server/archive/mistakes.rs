//! Configuration mistakes and outages that could leave two primaries, no primary, or unprotected writes.

use std::process::{Command, Stdio};

use super::lines::{RESTORE_IF_EMPTY, copy, ignore_warnings, wait_until_healthy_with};
use super::s3::{Fault, error_response};
use super::{Site, lose_volume, status, wait_for_status, writez};
use crate::archives::*;
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Connection, text, wait_until};

#[test]
fn a_primary_that_leaves_its_archive_tells_its_standbys_and_needs_a_confirmation() {
    for has_other_archive in [true, false] {
        let site = Site::in_directory();
        let (primary, standby) = (site.primary("primary", &[]), site.archiving_standby("standby"));
        expect_refusal(primary.ombak(&["archive", "leave"]), "no change to confirm");
        stop(primary);
        let url = if has_other_archive { format!("{}-other", site.url) } else { String::new() };
        let start = || site.start("primary", &[("OMBAK_ARCHIVE_URL", &url)]);
        ignore_warnings([start()]);
        let primary = start();
        make(&primary, 0..5);
        expect_refusal(standby.ombak(&["promote", "--lossless"]), "the primary has left this archive");
        wait_for_status(&standby, "PROBLEM: the primary has left this archive");
        assert!(status(&primary).contains("former archive: PROBLEM") && metric(&primary, "conflict") == Some(1.0));
        assert_eq!(writez([&primary, &standby]), [200, 503]);

        standby.printed(&["promote", "--force"]);
        wait_for_status(&standby, "its primary has left the archive");
        wait_until("only the new primary gets clients", || writez([&primary, &standby]) == [503, 200]);
        expect_refusal(primary.ombak(&["archive", "leave"]), "--force");
        primary.printed(&["archive", "leave", "--force"]);
        ignore_warnings([primary, standby]);
        let primary = start();
        wait_until_healthy_with(&primary, 5);
        ignore_warnings([primary]);
    }
}

#[test]
fn another_url_of_the_same_archive_does_not_disturb_standbys() {
    let site = Site::in_directory();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    stop(primary);
    std::os::unix::fs::symlink(&site.pieces, format!("{}-link", site.pieces.display())).unwrap();
    let primary = site.start("primary", &[("OMBAK_ARCHIVE_URL", &format!("{}-link", site.url))]);
    make(&primary, 0..5);
    wait_until("the handover succeeds", || standby.ombak(&["promote", "--lossless"]).status.success());
    assert_eq!(State::of(&standby), State::after(5));
    ignore_warnings([primary, standby]);
}

#[test]
fn only_the_current_primary_passes_writez() {
    let site = Site::new();
    let old = site.primary("old", &[]);
    make(&old, 0..5);
    stop(old);
    let primary = site.primary("recovered", &[RESTORE_IF_EMPTY]);
    wait_until_shipped(&primary);
    succeeded(site.restore("drill", &[]));
    let [drill, empty, old] = [site.primary("drill", &[]), site.empty_primary("empty", &[]), site.primary("old", &[])];
    assert_eq!(writez([&drill, &empty, &old]), [503; 3]);
    wait_for_status(&primary, "the database has forked");
    assert_eq!(writez([&primary]), [200]);
    succeeded(site.archive(&["dismiss", "--history", &history_of(&empty)]));
    wait_until("a separate database gets clients", || writez([&empty]) == [200]);
    ignore_warnings([primary, drill, empty, old]);

    site.s3.set(Fault::Refuses);
    let servers = ["recovered", "old"].map(|name| site.primary(name, &[]));
    assert_eq!(writez(servers.each_ref()), [200, 503]);
    ignore_warnings(servers);
}

#[test]
fn a_standby_resumes_as_the_primary_only_after_its_own_promotion() {
    let site = Site::in_directory();
    let start = |name| {
        site.standby("data", &[("OMBAK_ARCHIVE_URL", &site.url), RESTORE_IF_EMPTY, ("OMBAK_ARCHIVE_SERVER_NAME", name)])
    };
    let first = site.primary("data", &[]);
    make(&first, 0..5);
    lose_volume(first);

    let namesake = start("");
    assert_eq!(writez([&namesake]), [503]);
    wait_for_status(&namesake, "primary: PROBLEM");
    assert!(metric(&namesake, "primary_silence_seconds") > Some(0.0));
    namesake.printed(&["promote"]);
    lose_volume(namesake);
    // This could be either of the two servers.
    let namesake = start("");
    assert_eq!(writez([&namesake]), [503]);
    stop(namesake);

    let west = start("west");
    west.printed(&["promote"]);
    lose_volume(west);
    for (name, code) in [("east", 503), ("west", 200)] {
        let server = start(name);
        assert_eq!((writez([&server]), State::of(&server)), ([code], State::after(5)), "{name}");
        lose_volume(server);
    }
}

#[test]
fn a_replaced_primary_closes_its_connections_and_accepts_new_ones() {
    let site = Site::in_directory();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    let (mut pbc, mut http, mut kept) = (primary.connect(), crate::v1::Client::of(&primary), standby.connect());
    let _grpc = Connection::open(primary.grpc.unwrap());
    pbc.expect_alive();
    http.get("/v1/status");
    let open = || ["pbc", "http", "grpc"].map(|door| primary.metric(&format!("ombak_connections{{door=\"{door}\"}}")));
    // One connection reads the metrics.
    wait_until("the connections are open", || open() == [1.0, 2.0, 1.0]);
    standby.printed(&["promote", "--lossless"]);
    pbc.expect_end();
    wait_until("the connections are closed", || open() == [0.0, 1.0, 0.0]);
    primary.connect().expect_alive();
    kept.expect_alive();
    ignore_warnings([primary, standby]);
}

#[test]
fn status_stop_and_restore_report_unarchived_writes() {
    let site = Site::new();
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    site.s3.set(Fault::Refuses);
    make(&server, 0..5);
    wait_until("`status` fails", || server.ombak(&["status"]).status.code() == Some(3));
    let stopped = server.ombak(&["stop"]);
    assert!(
        stopped.status.code() == Some(3) && text(&stopped.stderr).contains("lacks the writes after"),
        "{stopped:?}"
    );
    server.warnings();
    assert!(server.wait().success());
    site.s3.set(Fault::None);
    assert!(succeeded(site.restore("early", &[])).contains("no clean stop"));
    let server = site.primary("data", &[]);
    assert_eq!(server.printed(&["stop"]), "ok\n");
    assert!(!succeeded(site.restore("late", &[])).contains("no clean stop"));
    ignore_warnings([server]);
}

#[test]
fn an_empty_server_with_another_name_or_path_does_not_start_on_a_used_archive() {
    let site = Site::in_directory();
    let (url, name) = (("OMBAK_ARCHIVE_URL", &site.url[..]), ("OMBAK_ARCHIVE_SERVER_NAME", "recreated"));
    let expect_refused = |dir, env: &[_]| {
        let refusal = site.refusal_to_start(dir, env);
        assert!(refusal.contains("the archive has data") && refusal.contains("archive_allow_empty_start"), "{refusal}");
    };
    let primary = site.primary("data", &[]);
    make(&primary, 0..10);
    wait_until_shipped(&primary);
    expect_refused("elsewhere", &[url]);
    lose_volume(primary);
    expect_refused("data", &[url, name]);
    expect_refused("elsewhere", &[url]);
    assert_eq!(site.histories().len(), 1);
    assert_eq!(State::of(&site.primary("data", &[name, RESTORE_IF_EMPTY])), State::after(10));
    let second = site.primary("elsewhere", &[("OMBAK_ARCHIVE_ALLOW_EMPTY_START", "true")]);
    assert_eq!(State::of(&second), State::after(0));
    ignore_warnings([second]);
}

#[test]
fn an_empty_server_does_not_start_while_its_archive_is_unreachable() {
    let site = Site::new();
    lose_volume(site.primary("data", &[]));
    site.s3.set(Fault::Refuses);
    std::thread::scope(|scope| {
        let refusal = scope.spawn(|| site.refusal_to_start("data", &[("OMBAK_ARCHIVE_URL", &site.url)]));
        let before = site.s3.requests(&["list-type"]).len();
        wait_until("the server retries", || {
            refusal.is_finished() || site.s3.requests(&["list-type"]).len() > before + 3
        });
        site.s3.set(Fault::None);
        assert!(refusal.join().unwrap().contains("the archive has data, in history"));
    });
}

#[test]
fn an_interrupted_command_says_that_its_promotion_continues() {
    let site = Site::new();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    site.s3.set(Fault::HangsFor("PUT", "/promoted"));
    let command = site.command("standby").arg("promote").stderr(Stdio::piped()).spawn().unwrap();
    wait_until("the promotion has begun", || !site.s3.requests(&["PUT", "/promoted"]).is_empty());
    assert!(Command::new("sh").args(["-c", &format!("kill -INT {}", command.id())]).status().unwrap().success());
    expect_refusal(command.wait_with_output().unwrap(), "continues in the server");
    site.s3.set(Fault::None);
    wait_until("the promotion ends", || writez([&primary, &standby]) == [503, 200]);
    ignore_warnings([primary, standby]);
}

#[test]
fn a_refused_read_names_the_permission_that_ceph_needs() {
    let site = Site::new();
    let server = site.primary("data", &[]);
    site.s3.intercept(|line| line.contains("/promoted").then(|| error_response(403, "AccessDenied")));
    wait_for_status(&server, "s3:ListBucket without a prefix condition");
    ignore_warnings([server]);
}

#[test]
fn retention_keeps_only_what_restores_need_of_a_superseded_history() {
    let site = Site::new();
    let old = site.primary("old", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    wait_until_shipped(&old);
    let history = history_of(&old);
    let count = |folder: &str| files(&site.pieces.join(&history).join(folder)).len();
    make(&old, 0..5);
    wait_until("there is a second base backup", || count("bases") > 1);
    make(&old, 5..10);
    stop(old);
    copy(&site, "old", "new");

    site.s3.set(Fault::HangsFor("PUT", "/parts/"));
    let new = site.primary("new", &[("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    wait_until("only the last base backup is left", || count("bases") == 1);
    assert_eq!(site.restored(&[]), State::after(10));
    site.s3.set(Fault::None);
    wait_until("the old history is pruned", || ["bases", "parts", "log"].map(count) == [0; 3]);
    expect_refusal(site.restore("pruned", &["--history", &history]), "older than the retention period");
    wait_until_healthy_with(&new, 10);
    assert!(!succeeded(site.archive(&["verify"])).contains("stranded"));
    succeeded(site.archive(&["log", "b"]));
    assert_eq!(site.restored(&[]), State::after(10));
    ignore_warnings([new]);
}

#[test]
fn a_changed_endpoint_is_announced_after_an_outage_even_if_it_was_confirmed() {
    let (site, other) = (Site::new(), Site::new());
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    stop(primary);
    site.s3.set(Fault::Refuses);
    let start = || site.primary("primary", &[("OMBAK_ARCHIVE_S3_ENDPOINT", &other.s3.endpoint)]);
    let primary = start();
    primary.printed(&["archive", "leave"]);
    ignore_warnings([primary]);
    let primary = start();
    site.s3.set(Fault::None);
    wait_for_status(&standby, "PROBLEM: the primary has left this archive");
    ignore_warnings([primary, standby]);
}

#[test]
fn a_primary_that_cannot_be_fenced_closes_its_connections_and_remembers_its_replacement() {
    let site = Site::new();
    let (primary, standby) = (site.primary("primary", &[]), site.standby("standby", &[]));
    stop(primary);
    let primary = site.start("primary", &[]);
    let mut pooled = primary.connect();
    pooled.expect_alive();
    standby.printed(&["promote", "--force"]);
    wait_until("the old primary fails /writez", || writez([&primary]) == [503]);
    pooled.expect_end();
    ignore_warnings([primary, standby]);
    site.s3.set(Fault::Refuses);
    let primary = site.start("primary", &[]);
    assert_eq!(writez([&primary]), [503]);
    ignore_warnings([primary]);
}

#[test]
fn a_primary_that_began_empty_keeps_its_clients_beside_a_later_empty_server() {
    let site = Site::in_directory();
    let start = |name| {
        let server = site.empty_primary(name, &[]);
        wait_until_shipped(&server);
        server
    };
    let [first, second] = ["first", "second"].map(start);
    second.printed(&["promote", "--force"]);
    let third = start("third");
    wait_for_status(&second, &history_of(&third));
    assert_eq!(writez([&second, &third]), [200, 503]);
    ignore_warnings([first, second, third]);
}

#[test]
fn a_former_primary_does_not_upload_its_pruned_history_again() {
    let site = Site::in_directory();
    let old = site.primary("old", &[]);
    let new = site.standby("new", &[("OMBAK_ARCHIVE_URL", &site.url), ("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    make(&old, 0..5);
    let bases = site.pieces.join(history_of(&old)).join("bases");
    new.printed(&["promote", "--lossless"]);
    wait_until("the old history is pruned", || files(&bases).is_empty());
    ignore_warnings([old, new]);
    let old = site.primary("old", &[]);
    wait_until_shipped(&old);
    assert!(files(&bases).is_empty());
    ignore_warnings([old]);
}
