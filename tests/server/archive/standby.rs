//! A standby with the embedded store.

use std::time::Instant;

use super::s3::Fault;
use super::{Site, status, wait_for_status};
use crate::archives::*;
use crate::company::{noise, put_bytes};
use crate::dumps::{contents, done, expect_contents, expect_refusal, fill, members, succeeded};
use crate::requests::{set, update, update_with};
use crate::support::{Server, http_get, serve, sized, text, wait_until};
use crate::{grpc_client, v1};

const STANDBY: &str = "this server is a standby, and takes no writes until `ombak promote`";
const REPLACED: &str = "this server takes no writes, because its standby was promoted";

#[track_caller]
fn expect_writes_refused(server: &Server, reason: &str) {
    for number in 0..6 {
        assert!(server.connect().refused(&write(number)).contains(reason));
    }
    let refusal = v1::Client::of(server).text("POST", &v1::key("counters", "c"), "1");
    assert!(refusal.0 == 503 && refusal.1.contains(reason), "{refusal:?}");
    let props = "/v1/types/maps/buckets/b/props";
    let index = "/v1/search/none";
    for (method, path, body) in
        [("PATCH", props, r#"{"props":{"r":1}}"#), ("DELETE", props, ""), ("PUT", index, ""), ("DELETE", index, "")]
    {
        assert_eq!(v1::Client::of(server).refused(method, path, body), "503 unavailable", "{method} {path}");
    }
    for command in
        [&["bucket-type", "create", "new"][..], &["security", "add-user", "eve"], &["map", "put", "m", "k", "x"]]
    {
        expect_refusal(server.ombak(command), reason);
    }
    let status = tokio::runtime::Runtime::new().unwrap().block_on(async {
        grpc_client::put(&mut grpc_client::connect(server.grpc.unwrap()).await, "k", "v", 0).await.unwrap_err()
    });
    assert_eq!((status.code(), status.message()), (tonic::Code::Unavailable, reason));
}

#[test]
fn a_standby_follows_over_restarts_and_takes_over_without_a_loss() {
    let site = Site::new();
    let mut primary = site.primary("primary", &[]);
    let both = [("OMBAK_ARCHIVE_URL", &site.url[..]), ("OMBAK_BUCKET_TYPES", "later=set")];
    let mut standby = site.standby("standby", &both);
    fill(&primary, 2000);
    primary.printed(&["map", "put", "m", "k", "v"]);
    wait_until_followed(&primary, &standby);
    expect_contents(&standby, &contents(&primary));
    expect_writes_refused(&standby, STANDBY);
    assert!(standby.printed(&["status"]).contains("with a lag of ") && site.histories().len() == 1);
    expect_refusal(primary.ombak(&["promote"]), "this server is not a standby");

    let rounds = sized(2, 4);
    for round in 0..rounds {
        make(&primary, 50 * round..50 * round + 25);
        standby.kill();
        make(&primary, 50 * round + 25..50 * (round + 1));
        standby = site.standby("standby", &both);
    }
    let (history, held) = (history_of(&primary), members(&primary, "small").1);
    let mut connection = primary.connect();
    let writer = std::thread::spawn(move || {
        (50 * rounds..)
            .find(|number| matches!(connection.ask(&write(*number)), ombak::internals::message::Reply::Error(_)))
            .unwrap()
    });
    let mut waiting = standby.connect();
    // The last writes arrive late.
    site.s3.set(Fault::HangsFor("PUT", "/log/"));
    let promoted = std::thread::scope(|scope| {
        let promoted = scope.spawn(|| standby.ombak(&["promote"]));
        wait_until("the standby waits", || promoted.is_finished() || site.s3.requests(&["GET", "/ended"]).len() > 4);
        site.s3.set(Fault::None);
        promoted.join().unwrap()
    });
    assert!(
        promoted.stderr.is_empty()
            && succeeded(promoted).contains("has all writes that the former primary acknowledged")
    );
    let count = writer.join().unwrap();
    assert_eq!(State::of(&standby), State::after(count));
    done(&mut waiting, &update("sets", "small", set(&["a"], &[])));
    done(&mut waiting, &update_with("sets", "small", set(&[], &["a", "c"]), &held));
    assert_eq!(members(&standby, "small").0, ["a"]);
    let put: serde_json::Value = serde_json::from_str(&standby.printed(&["map", "put", "m", "k", "w"])).unwrap();
    assert!(put["version"].as_u64() > Some(1 << 50), "{put}");
    assert!(standby.printed(&["bucket-type", "list"]).contains("later"));
    standby.kill();
    let standby = site.standby("standby", &both);
    make(&standby, count..count + 20);
    wait_until_shipped(&standby);
    assert_eq!(
        (site.restored_of(&standby), site.restored(&["--history", &history])),
        (State::after(count + 20), State::after(count))
    );
    assert!(standby.printed(&["promote"]).contains("promoted already"));

    expect_writes_refused(&primary, REPLACED);
    primary.expect_warning("a standby was promoted");
    assert_eq!(
        (http_get(primary.http.unwrap(), "/readyz", &[]).0, primary.ombak(&["status"]).status.code()),
        (503, Some(3))
    );
    primary.kill();
    assert!(site.refusal_to_start("primary", &[]).contains("a standby has taken over"));
    site.s3.set(Fault::Refuses);
    let mut primary = site.primary("primary", &[]);
    primary.warnings();
    expect_writes_refused(&primary, REPLACED);
    site.s3.set(Fault::None);
    expect_refusal(primary.ombak(&["promote"]), "--force");
    primary.printed(&["promote", "--force"]);
    make(&primary, count..count + 5);
    wait_until("it has another history", || history_of(&primary) != history);
    wait_until_shipped(&primary);
    assert_eq!(site.restored(&[]), State::after(count + 5));
    wait_until("the forced promotion stops the other server", || metric(&standby, "replaced") == Some(1.0));
}

#[test]
fn after_a_failover_the_former_primary_comes_back_without_taking_a_write() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    let (standby, other) = (site.standby("standby", &[]), site.standby("other", &[]));
    make(&primary, 0..40);
    wait_until_shipped(&primary);
    drop(primary);
    let promoted = standby.ombak(&["promote", "--accept-loss"]);
    assert!(succeeded(promoted).contains("has not answered. The former primary may have later writes"));
    assert_eq!(State::of(&standby), State::after(40));
    expect_refusal(other.ombak(&["promote"]), "another standby was promoted");
    let mut primary = site.primary("primary", &[]);
    expect_writes_refused(&primary, REPLACED);
    primary.warnings();
    stop(standby);
    let mut standby = site.start("standby", &[]);
    standby.warnings();
    make(&standby, 40..50);
}

#[test]
fn a_standby_that_lacks_writes_says_so_and_stops_no_primary() {
    let site = Site::new();
    let primary = site.primary("primary", &[]);
    make(&primary, 0..20);
    let (standby, other) = (site.standby("standby", &[]), site.standby("other", &[]));
    stop(primary);
    let mut unarchived = site.start("primary", &[]);
    unarchived.expect_warning("former archive");
    make(&unarchived, 20..30);
    stop(unarchived);
    site.s3.set(Fault::HangsFor("PUT", "/parts/"));
    let mut primary = site.primary("primary", &[]);
    wait_until("the primary begins a base backup", || site.s3.requests(&["PUT", "/parts/"]).len() > 1);
    make(&primary, 30..40);
    primary.warnings();
    wait_for_status(&standby, "standby: PROBLEM: the archive has a gap");
    assert!(metric(&standby, "failing") == Some(1.0) && State::of(&standby) == State::after(20));
    expect_refusal(
        standby.ombak(&["promote", "--accept-loss"]),
        "--force promotes this server with the writes that it has",
    );
    assert!(site.s3.requests(&["PUT", "promoted"]).is_empty());
    site.s3.set(Fault::Refuses);
    assert!(text(&standby.ombak(&["promote", "--force"]).stderr).contains("SlowDown"));
    make(&standby, 20..25);
    wait_until("it warns", || !standby.logged("cannot check that the former primary has stopped").is_empty());
    site.s3.set(Fault::None);
    wait_until("the primary hears of it", || metric(&primary, "replaced") == Some(1.0));
    let warning = text(&other.ombak(&["promote", "--force"]).stderr);
    assert!(warning.contains("another standby was promoted") && !warning.contains("anew"), "{warning}");
}

#[test]
fn only_an_empty_store_becomes_a_standby_and_only_a_promotion_ends_that() {
    let site = Site::in_directory();
    let (primary, follow) = (site.primary("primary", &[]), ("OMBAK_STANDBY_OF_ARCHIVE", &site.url[..]));
    make(&primary, 0..20);
    wait_until_shipped(&primary);
    make(&site.start("used", &[]), 0..1);
    assert!(site.refusal_to_start("used", &[follow]).contains("remove standby_of_archive"));
    stop(site.standby("standby", &[]));
    assert!(site.refusal_to_start("standby", &[]).contains("this store is a standby"));
    let mistyped = site.standby("standby", &[(follow.0, &format!("{}-typo", site.url))]);
    assert!(status(&mistyped).contains("PROBLEM"));
    drop(mistyped);
    let lines = site.command("standby").arg("export").output().unwrap().stdout;
    std::fs::write(site.path("lines"), lines).unwrap();
    let imported = site.command("standby").args(["import", "jsonl"]).arg(site.path("lines")).output().unwrap();
    assert!(!imported.status.success() && text(&imported.stderr).contains(STANDBY), "{imported:?}");

    let second = site.primary("used", &[]);
    wait_until_shipped(&second);
    assert!(status(&second).contains("several current histories"));
    assert!(site.archive(&["dismiss", "--history", &history_of(&second)]).status.success());
    assert!(site.refusal_to_start("new", &[follow]).contains("Name one with standby_of_history"));
    let chosen = [("OMBAK_STANDBY_OF_HISTORY", &history_of(&second)[..])];
    assert!(site.refusal_to_start("standby", &[follow, chosen[0]]).contains("needs an empty store"));
    let standbys = [site.standby("standby", &[]), site.standby("new", &chosen)];
    wait_until_followed(&second, &standbys[1]);
    assert_eq!(standbys.each_ref().map(State::of), [20, 1].map(State::after));
    super::lines::ignore_warnings([primary, second]);
}

#[test]
fn a_standby_that_applies_its_segments_again_ends_with_the_same_data() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    wait_until_shipped(&primary);
    ["standby", "twin"].into_iter().for_each(|name| stop(site.standby(name, &[])));
    let count = sized(1000, 3000);
    make(&primary, 0..count);
    stop(primary);
    // The twin shows how long this machine takes to apply the one segment. The standby is killed within that time.
    let (expected, began) = (State::after(count), Instant::now());
    let twin = site.standby("twin", &[]);
    wait_until("the twin has applied the segment", || State::of(&twin) == expected);
    let duration = began.elapsed();
    for fraction in [0.3, 0.45, 0.6, 0.75] {
        let mut command = serve(&site.path("standby"));
        command
            .env("OMBAK_STANDBY_OF_ARCHIVE", &site.url)
            .stdout(std::process::Stdio::null())
            .stderr(std::process::Stdio::null());
        let mut child = command.spawn().unwrap();
        std::thread::sleep(duration.mul_f64(fraction));
        child.kill().and_then(|()| child.wait()).unwrap();
    }
    let standby = site.standby("standby", &[]);
    standby.printed(&["promote"]);
    assert_eq!(State::of(&standby), expected);
    stop(standby);
    succeeded(site.command("standby").arg("check").output().unwrap());
}

#[test]
fn a_copy_or_a_repair_of_a_standby_is_none_and_a_restored_primary_is_followed() {
    let site = Site::in_directory();
    let (primary, follow) = (site.primary("primary", &[]), ("OMBAK_STANDBY_OF_ARCHIVE", &site.url[..]));
    let (standby, damaged) = (site.standby("standby", &[]), site.standby("damaged", &[]));
    make(&primary, 0..20);
    wait_until_followed(&primary, &standby);
    standby.printed(&["backup", "--checkpoint", site.path("copy").to_str().unwrap()]);
    site.damage_and_repair("damaged", damaged);
    for name in ["copy", "damaged"] {
        assert!(site.refusal_to_start(name, &[follow]).contains("the store is not empty"), "{name}");
    }
    let copy = site.start("copy", &[]);
    make(&copy, 20..30);
    assert_eq!(State::of(&copy), State::after(30));

    stop(primary);
    std::fs::remove_dir_all(site.path("primary")).unwrap();
    succeeded(site.restore("primary", &[]));
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    make(&primary, 20..30);
    wait_until("the standby follows the restored primary", || State::of(&standby) == State::after(30));
}

#[test]
fn a_promotion_that_was_cut_off_is_told_and_can_be_repeated() {
    let site = Site::new();
    let mut primary = site.primary("primary", &[]);
    let mut standby = site.standby("standby", &[]);
    site.s3.set(Fault::HangsFor("GET", "/ended"));
    let promotion = site.command("standby").arg("promote").stderr(std::process::Stdio::piped()).spawn().unwrap();
    wait_until("the primary has stopped", || metric(&primary, "replaced") == Some(1.0));
    standby.kill();
    expect_refusal(
        promotion.wait_with_output().unwrap(),
        "the server has stopped: start it, and run `ombak promote` again",
    );
    site.s3.set(Fault::None);
    let standby = site.standby("standby", &[]);
    wait_for_status(&standby, "run `ombak promote` again");
    standby.printed(&["promote"]);
    make(&standby, 0..6);
    primary.warnings();
}

#[test]
fn a_new_standby_has_the_users_that_came_after_the_base() {
    let site = Site::in_directory();
    let (primary, file) = (site.primary("primary", &[]), site.path("security"));
    std::fs::write(&file, "add-user bob\n").unwrap();
    let env = [("OMBAK_SECURITY_FILE", file.to_str().unwrap())];
    site.standby("early", &env).warnings().iter().find(|line| line.contains("security is off")).unwrap();
    primary.printed(&["security", "add-user", "ann"]);
    wait_until_shipped(&primary);
    let standby = site.standby("standby", &env);
    assert!(standby.logged("security is off").is_empty());
    assert_eq!(standby.printed(&["security", "print-users"]), primary.printed(&["security", "print-users"]));
}

#[test]
fn a_promotion_warns_of_declared_types_that_cannot_be_made() {
    let site = Site::in_directory();
    let mut primary = site.primary("primary", &[]);
    primary.create_type("plain", "{}");
    let mut standby = site.standby("standby", &[("OMBAK_BUCKET_TYPES", "plain=set")]);
    assert!(succeeded(standby.ombak(&["promote"])).contains("The next startup will fail"));
    primary.warnings();
    standby.warnings();
}

#[test]
fn a_new_standby_logs_how_far_its_restore_is() {
    let site = Site::new();
    let primary = site.primary("data", &[]);
    wait_until_shipped(&primary);
    make(&primary, 0..10);
    stop(primary);
    site.s3.set(Fault::HangsFor("GET", "/log/0"));
    let (dir, log) = (site.path("standby"), site.path("log"));
    let mut command = serve(&dir);
    command.envs(site.env.iter().cloned()).env("OMBAK_STANDBY_OF_ARCHIVE", &site.url).env("OMBAK_LOG", "info");
    std::thread::scope(|scope| {
        let start = scope.spawn(|| Server::try_spawn(command, &dir, &log));
        let writes_left = || {
            let logged = std::fs::read_to_string(&log).ok()?;
            logged.split_once("base_bytes_left=0 writes_left=")?.1.split_once('\n')?.0.parse::<u64>().ok()
        };
        // The store adds a few writes of its own.
        wait_until("it logs", || writes_left().is_some_and(|count| (10..20).contains(&count)));
        site.s3.set(Fault::None);
        assert_eq!(State::of(&start.join().unwrap().unwrap()), State::after(10));
    });
}

#[test]
fn a_promotion_leaves_no_write_behind_that_a_running_primary_still_ships() {
    let site = Site::new();
    let mut primary = site.primary("data", &[]);
    wait_until_shipped(&primary);
    let standby = site.standby("standby", &[]);
    site.s3.set(Fault::HangsFor("PUT", "/log/"));
    make(&primary, 0..10);
    let promote = || site.command("standby").arg("promote").output().unwrap();
    expect_refusal(promote(), "last writes have not arrived yet");
    expect_writes_refused(&standby, STANDBY);
    primary.signal("TERM");
    assert!(
        primary.wait().success() && primary.warnings().iter().any(|line| line.contains("may lack the last writes"))
    );
    let mut primary = site.primary("data", &[]);
    primary.warnings();
    let looks = || site.s3.requests(&["GET", "/ending"]).len();
    std::thread::scope(|scope| {
        let (before, promoted) = (looks(), scope.spawn(promote));
        wait_until("it waits longer than for an answer", || looks() > before + 1);
        site.s3.set(Fault::None);
        assert!(text(&promoted.join().unwrap().stdout).contains("all writes that the former primary acknowledged"));
    });
    assert_eq!(State::of(&standby), State::after(10));
}

#[test]
fn a_former_primary_waits_at_its_stop_until_the_archive_has_its_end() {
    let site = Site::new();
    let mut primary = site.primary("data", &[]);
    wait_until_shipped(&primary);
    let _standby = site.standby("standby", &[]);
    site.s3.set(Fault::HangsFor("PUT", "/ended"));
    let mut promote = site.command("standby").arg("promote").spawn().unwrap();
    wait_until("it has shipped its writes", || !site.s3.requests(&["PUT", "/ended"]).is_empty());
    primary.signal("TERM");
    assert!(primary.wait().success() && primary.warnings().iter().any(|line| line.contains("until the next start")));
    site.s3.set(Fault::None);
    let mut primary = site.primary("data", &[]);
    assert!(promote.wait().unwrap().success());
    primary.signal("TERM");
    assert!(primary.wait().success());
    // The log has both runs.
    assert_eq!(primary.warnings().iter().filter(|line| line.contains("until the next start")).count(), 1);
}

#[test]
fn a_promotion_that_ends_during_a_stop_is_answered() {
    let site = Site::new();
    let mut primary = site.primary("data", &[]);
    wait_until_shipped(&primary);
    let mut standby = site.standby("standby", &[]);
    site.s3.set(Fault::HangsFor("GET", "/ended"));
    let mut promote = site.command("standby").arg("promote").spawn().unwrap();
    wait_until("the primary has stopped", || metric(&primary, "replaced") == Some(1.0));
    standby.signal("TERM");
    wait_until("the standby takes no connections", || std::net::TcpStream::connect(standby.address).is_err());
    site.s3.set(Fault::None);
    assert!(promote.wait().unwrap().success() && standby.wait().success());
    make(&site.standby("standby", &[]), 0..6);
    primary.warnings();
}

#[test]
fn the_writes_of_a_gap_during_a_promotion_reach_the_standby_with_the_next_base() {
    let site = Site::new();
    let mut primary = site.primary("data", &[("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")]);
    wait_until_shipped(&primary);
    let standby = site.standby("standby", &[]);
    site.s3.set(Fault::HangsFor("PUT", "/parts/"));
    put_bytes(&primary, ("default", "large", "k"), noise(0, 2 << 20));
    expect_refusal(standby.ombak(&["promote"]), "recovers from the next base backup");
    wait_for_status(&standby, "PROBLEM: the archive has a gap");
    primary.signal("TERM");
    assert!(primary.wait().success() && primary.warnings().iter().any(|line| line.contains("until the next start")));
    site.s3.set(Fault::None);
    assert_eq!(site.archive(&["verify"]).status.code(), Some(3));
    expect_refusal(site.restore("early", &[]), "need a new base");
    let mut primary = site.primary("data", &[]);
    standby.printed(&["promote", "--lossless"]);
    assert_eq!(standby.printed(&["keys", "large"]), "k\n");
    make(&standby, 0..6);
    assert!(!standby.printed(&["status"]).contains("PROBLEM"));
    primary.warnings();
}

#[test]
fn the_snapshot_of_a_former_primary_takes_no_writes_in_its_own_history_either() {
    let site = Site::new();
    let mut primary = site.primary("data", &[]);
    wait_until_shipped(&primary);
    let (history, snapshot) = (history_of(&primary), site.path("snapshot"));
    assert!(
        std::process::Command::new("cp").arg("-a").arg(site.path("data")).arg(&snapshot).status().unwrap().success()
    );
    std::fs::remove_file(snapshot.join("IDENTITY")).unwrap();
    make(&primary, 0..30);
    site.standby("standby", &[]).printed(&["promote"]);
    primary.warnings();
    // It sees the promotion before the later writes of its original.
    site.s3.set(Fault::HangsFor("GET", "log"));
    let mut clone = site.primary("snapshot", &[]);
    wait_until("it sees the promotion", || metric(&clone, "replaced") == Some(1.0));
    site.s3.set(Fault::None);
    wait_until("it has its own history", || history_of(&clone) != history);
    clone.warnings();
    stop(clone);
    let mut clone = site.primary("snapshot", &[]);
    expect_writes_refused(&clone, REPLACED);
    clone.warnings();
}

#[test]
fn of_two_standbys_that_are_promoted_at_once_only_one_takes_writes() {
    for primary_runs in [false, true] {
        let site = Site::new();
        let mut primary = site.primary("data", &[]);
        let standbys = ["first", "second"].map(|name| site.standby(name, &[]));
        if !primary_runs {
            primary.kill();
        }
        site.s3.set(Fault::HangsFor("PUT", "/successor"));
        let promotions =
            ["first", "second"].map(|name| site.command(name).args(["promote", "--accept-loss"]).spawn().unwrap());
        wait_until("neither has seen the other", || site.s3.requests(&["PUT", "/successor"]).len() >= 2);
        site.s3.set(Fault::None);
        let promoted = promotions.map(|mut promotion| promotion.wait().unwrap().success());
        assert_eq!(promoted.iter().filter(|is_promoted| **is_promoted).count(), 1, "{primary_runs}");
        for (mut standby, is_promoted) in standbys.into_iter().zip(promoted) {
            match is_promoted {
                true => make(&standby, 0..6),
                false => expect_writes_refused(&standby, STANDBY),
            }
            standby.warnings();
        }
        primary.warnings();
    }
}
