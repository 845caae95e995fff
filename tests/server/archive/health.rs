//! What commands and health checks report about a server that is starting, stale or read-only.

use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Output, Stdio};

use serde_json::Value as Json;

use super::Site;
use super::s3::Fault;
use crate::archives::{make, metric, now, stop, wait_until_followed, wait_until_shipped};
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Server, http_get, serve, text, wait_until};

/// A standby that may still be restoring. It is killed on drop.
struct Starting(Child);

impl Starting {
    fn spawn(site: &Site) -> Self {
        let mut command = serve(&site.path("standby"));
        command.envs(site.env.iter().cloned()).env("OMBAK_STANDBY_OF_ARCHIVE", &site.url);
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    fn has_exited(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    #[track_caller]
    fn wait_for_status(&self, site: &Site, exit_code: i32) {
        wait_until("the standby answers `status`", || {
            let output = run(site, "standby", &["status", "--json"]);
            let status = serde_json::from_slice::<Json>(&output.stdout).unwrap_or_default();
            let is_expected = output.status.code() == Some(exit_code) && status["process_id"] == self.0.id();
            is_expected.then_some(()).ok_or(format!("{output:?}"))
        });
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn run(site: &Site, name: &str, arguments: &[&str]) -> Output {
    site.command(name).args(arguments).output().unwrap()
}

/// A site on which every restore hangs.
fn site_with_blocked_restores() -> (Site, Server) {
    let site = Site::new();
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    site.s3.set(Fault::HangsFor("GET", "/parts/"));
    (site, primary)
}

/// Makes a dump, a checkpoint and an export. Returns the standard error of each.
fn warnings_of_copies(site: &Site, name: &str) -> [String; 3] {
    let checkpoint = site.path(&format!("checkpoint-{}", fastrand::u32(..)));
    [&["backup", "--to", "-"][..], &["backup", "--checkpoint", checkpoint.to_str().unwrap()], &["export"]].map(
        |words| {
            let output = run(site, name, words);
            assert!(output.status.success(), "{words:?}: {}", text(&output.stderr));
            text(&output.stderr)
        },
    )
}

#[test]
fn commands_reach_a_standby_during_its_first_restore() {
    let (site, _primary) = site_with_blocked_restores();
    let (mut standby, socket) = (Starting::spawn(&site), site.path("standby/control.sock"));
    standby.wait_for_status(&site, 3);
    let status = run(&site, "standby", &["status"]);
    assert!(status.status.code() == Some(3) && text(&status.stdout).contains("startup: PROBLEM: "), "{status:?}");
    let modes = [&site.path("standby"), &socket].map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes, [0o700, 0o600]);
    for words in [&["promote"][..], &["promote", "--force"], &["promote", "--lossless"]] {
        expect_refusal(run(&site, "standby", words), "cannot be promoted until its restore is complete");
    }
    for words in [&["export"][..], &["backup", "--to", "-"], &["bucket-type", "list"]] {
        expect_refusal(run(&site, "standby", words), "the server is still starting");
    }
    expect_refusal(run(&site, "standby", &["ping"]), "the server is still starting");
    assert!(text(&run(&site, "standby", &["ringready"]).stdout).starts_with("FALSE"));
    assert_eq!(succeeded(run(&site, "standby", &["stop"])), "ok\n");
    assert!(standby.0.wait().unwrap().success() && !socket.exists());
}

#[test]
fn a_starting_server_replaces_the_socket_of_a_crashed_server_but_not_of_a_running_one() {
    let (site, _primary) = site_with_blocked_restores();
    Starting::spawn(&site).wait_for_status(&site, 3);
    assert!(site.path("standby/control.sock").exists());

    let mut rivals: Vec<_> = (0..3).map(|_| Starting::spawn(&site)).collect();
    wait_until("a server answers", || run(&site, "standby", &["status"]).status.code() == Some(3));
    let mut late = Starting::spawn(&site);
    wait_until("the late server exits", || late.has_exited());
    site.s3.set(Fault::None);
    wait_until("one server is left", || {
        rivals.retain_mut(|rival| !rival.has_exited());
        rivals.len() == 1
    });
    rivals[0].wait_for_status(&site, 0);
}

#[test]
fn a_stale_or_stopped_standby_does_not_count_as_backed_up() {
    let site = Site::new();
    let primary = site.primary("primary", &[]);
    let (standby, last_backup) = (site.standby("standby", &[]), site.path("standby/LAST_BACKUP"));
    let before = now();
    make(&primary, 0..4);
    wait_until_followed(&primary, &standby);
    stop(primary);
    wait_until("the standby is up to date", || standby.ombak(&["status"]).status.success());
    assert_eq!(warnings_of_copies(&site, "standby"), [""; 3]);
    std::fs::remove_file(&last_backup).unwrap();

    site.s3.set(Fault::Refuses);
    wait_until("`status` fails", || standby.ombak(&["status"]).status.code() == Some(3));
    for warning in warnings_of_copies(&site, "standby") {
        assert_eq!(warning.matches("the data may be out of date").count(), 1, "{warning}");
    }
    stop(standby);
    for warning in warnings_of_copies(&site, "standby") {
        let (_, time) = warning.trim().split_once("has writes only up to ").expect(&warning);
        assert!(time > &before[..], "{warning}");
    }
    assert!(!last_backup.exists());

    // A copy that has run as an independent server is no longer a standby.
    succeeded(run(&site, "standby", &["backup", "--checkpoint", site.path("copy").to_str().unwrap()]));
    stop(site.start("copy", &[]));
    assert_eq!(warnings_of_copies(&site, "copy"), [""; 3]);
    assert!(site.path("copy/LAST_BACKUP").exists());
}

#[test]
fn a_standby_that_cannot_read_the_archive_is_stale_and_does_not_blame_its_primary() {
    let site = Site::new();
    let mut primary = site.primary("primary", &[]);
    let standby = site.standby("standby", &[]);
    let probe = |server: &Server, path| http_get(server.http.unwrap(), path, &[]).0;
    let silence = || wait_until("a heartbeat is known", || metric(&standby, "primary_silence_seconds"));
    wait_until("the standby is fresh", || probe(&standby, "/readyz?fresh") == 200);
    silence();

    site.s3.set(Fault::Refuses);
    wait_until("the standby reports the outage", || {
        text(&standby.ombak(&["status"]).stdout).contains("this standby cannot read the archive")
    });
    assert_eq!([probe(&standby, "/readyz"), probe(&standby, "/readyz?fresh")], [200, 503]);
    assert_eq!(probe(&primary, "/readyz?fresh"), 200);
    let before = silence();
    let lag = metric(&standby, "standby_lag_seconds").unwrap();
    wait_until("the lag has grown", || metric(&standby, "standby_lag_seconds") > Some(lag + 4.0));
    assert!(silence() < before + 2.0, "the outage counts as the primary's silence");
    assert!(!standby.failing_status().contains("primary: PROBLEM"));

    site.s3.set(Fault::None);
    wait_until("the standby is fresh again", || probe(&standby, "/readyz?fresh") == 200);
    primary.warnings();
}

#[test]
fn writez_succeeds_only_on_a_ready_primary() {
    let (site, env) = (Site::new(), [("OMBAK_METRICS_LISTEN", "127.0.0.1:0"), ("OMBAK_SHUTDOWN_DELAY_MS", "60000")]);
    let (mut primary, standby) = (site.primary("primary", &env), site.standby("standby", &env));
    let codes = |server: &Server| [server.http, server.report].map(|port| http_get(port.unwrap(), "/writez", &[]).0);
    assert_eq!([codes(&primary), codes(&standby)], [[200; 2], [503; 2]]);
    assert_eq!(http_get(standby.http.unwrap(), "/readyz", &[]).0, 200);
    succeeded(standby.ombak(&["promote", "--lossless"]));
    assert_eq!([codes(&primary), codes(&standby)], [[503; 2], [200; 2]]);
    primary.warnings();
    standby.signal("TERM");
    wait_until("a stopping server is not writable", || codes(&standby) == [503; 2]);
}

#[test]
fn the_archive_settings_of_the_deployment_examples_are_valid() {
    let site = Site::new();
    for file in ["compose.yaml", "kubernetes/single.yaml", "debian/ombak.toml"] {
        let example = std::fs::read_to_string(format!("{}/deploy/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let mut command = site.command("data");
        for (key, value) in example.lines().filter_map(|line| line.trim().strip_prefix("# ")?.split_once([':', '='])) {
            if let Some(key) = key.trim().to_uppercase().trim_start_matches("OMBAK_").strip_prefix("ARCHIVE_") {
                command.env(format!("OMBAK_ARCHIVE_{key}"), value.trim().trim_matches('"'));
            }
        }
        let shown = succeeded(command.args(["config", "show"]).output().unwrap());
        assert!(shown.contains("archive_restore_if_empty = true") && shown.contains("s3://my-bucket/ombak"), "{file}");
    }
}
