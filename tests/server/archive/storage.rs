//! Archives on S3 servers and file systems that are locked, slow, incomplete or unmounted.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use hyper::Response;
use openssl::ssl::{SslAcceptor, SslFiletype, SslMethod};

use super::Site;
use super::s3::{Fault, KEY_ID, SECRET, error_response};
use crate::archives::*;
use crate::dumps::{expect_refusal, succeeded};
use crate::support::{Server, after_shell, text, wait_until};

const MARKER: &str = "ombak-archive";
const CONDITION: &str = "if-none-match";
/// What `status` says about a storage without create-if-absent.
const NOT_EXCLUSIVE: &str = "create-if-absent";

/// Archives `count` writes, each in its own segment. Returns the folder of the history.
fn archive_writes(site: &Site, count: u64) -> PathBuf {
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    for number in 0..count {
        make(&server, number..number + 1);
        wait_until_shipped(&server);
    }
    let history = site.pieces.join(history_of(&server));
    stop(server);
    history
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap().to_str().unwrap().to_owned()
}

fn status(server: &Server) -> String {
    text(&server.ombak(&["status"]).stdout)
}

/// Fails the first `count` requests that contain `pattern`.
fn fail_requests(site: &Site, pattern: &'static str, count: usize, status: u16, code: &'static str) {
    let mut failures = 0..count;
    site.s3.intercept(move |line| {
        (line.contains(pattern) && failures.next().is_some()).then(|| error_response(status, code))
    });
}

/// Promotes a standby after calling `prepare`, and checks that no write is lost. Returns the new primary.
fn fail_over(site: &Site, prepare: impl FnOnce()) -> Server {
    archive_writes(site, 2);
    let standby = site.standby("standby", &[("OMBAK_ARCHIVE_URL", &site.url)]);
    prepare();
    standby.printed(&["promote", "--lossless"]);
    make(&standby, 2..10);
    wait_until_shipped(&standby);
    assert_eq!(site.restored(&[]), State::after(10));
    standby
}

/// Adds the parts that a server leaves when it is killed during a base backup. Returns their folder.
fn add_abandoned_parts(history: &Path, count: usize) -> PathBuf {
    let mut name = name_of(&files(&history.join("bases")).pop().unwrap());
    let time = u64::from_str_radix(&name[17..33], 16).unwrap();
    name.replace_range(17..33, &format!("{:016x}", time + 1));
    let folder = history.join("parts").join(name);
    fs::create_dir(&folder).unwrap();
    (0..count).for_each(|number| fs::write(folder.join(format!("{number:08}")), "").unwrap());
    folder
}

#[test]
fn a_promotion_succeeds_although_the_response_to_its_put_is_lost() {
    let site = Site::new();
    let successor = "/marks/successor";
    let server = fail_over(&site, || site.s3.set(Fault::LosesAnswersFor(successor)));
    assert_eq!(site.s3.requests(&["PUT", successor, CONDITION]).len(), 2);
    assert!(!status(&server).contains(NOT_EXCLUSIVE));
}

#[test]
fn a_conflict_or_timeout_does_not_make_a_promotion_unconditional() {
    for (count, status, code) in [(6, 409, "ConditionalRequestConflict"), (1, 400, "RequestTimeout")] {
        let (site, mut failures) = (Site::new(), 0..count);
        site.s3.intercept(move |line| {
            let is_claim = line.starts_with("PUT") && line.contains("/marks/successor");
            (is_claim && failures.next().is_some()).then(|| error_response(status, code))
        });
        fail_over(&site, || ());
        assert_eq!(site.s3.requests(&["PUT", "/marks/successor", CONDITION]).len(), count + 1);
    }
}

#[test]
fn a_server_that_ignores_conditions_is_detected_and_usable() {
    let site = Site::new();
    site.s3.set(Fault::IgnoresConditions);
    let server = fail_over(&site, || ());
    wait_until("the status reports it", || status(&server).contains(NOT_EXCLUSIVE));
}

#[test]
fn a_server_that_rejects_conditions_is_detected_and_usable() {
    let site = Site::new();
    fail_requests(&site, CONDITION, usize::MAX, 501, "NotImplemented");
    let server = fail_over(&site, || ());
    wait_until("the status reports it", || status(&server).contains(NOT_EXCLUSIVE));
}

#[test]
fn nothing_is_written_below_an_empty_mount_point() {
    let site = Site::in_directory();
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    fs::rename(&site.pieces, site.path("detached")).unwrap();
    fs::create_dir(&site.pieces).unwrap();
    make(&server, 0..10);
    wait_until("the outage is reported", || status(&server).contains("the marker file ombak-archive is missing"));
    assert!(!server.warnings().is_empty() && !site.restore("restored", &[]).status.success());
    assert_eq!(fs::read_dir(&site.pieces).unwrap().count(), 0);
    fs::rename(site.path("detached"), &site.pieces).unwrap();
    wait_until_shipped(&server);
    assert_eq!((metric(&server, "gaps_total"), site.restored(&[])), (Some(0.0), State::after(10)));
}

#[test]
fn an_archive_without_a_marker_is_readable_and_gets_one_from_its_server() {
    let site = Site::in_directory();
    archive_writes(&site, 2);
    fs::remove_file(site.pieces.join(MARKER)).unwrap();
    let before = files(&site.pieces);
    succeeded(site.archive(&["verify"]));
    assert_eq!((site.restored(&[]), files(&site.pieces)), (State::after(2), before));
    let server = site.primary("data", &[]);
    wait_until_shipped(&server);
    assert!(site.pieces.join(MARKER).exists() && !status(&server).contains(NOT_EXCLUSIVE));
}

#[test]
fn every_put_has_the_checksum_that_object_lock_requires() {
    let site = Site::new();
    archive_writes(&site, 2);
    assert_eq!(site.s3.requests(&["PUT", "content-md5"]).len(), site.s3.requests(&["PUT"]).len());
}

#[test]
fn lost_responses_do_not_stop_archiving_to_a_bucket_that_forbids_overwrites() {
    let (site, mut written) = (Site::new(), HashSet::new());
    site.s3.intercept(move |line| {
        let url = line.strip_prefix("PUT ")?.split(' ').next()?;
        (!written.insert(url.to_owned())).then(|| error_response(403, "AccessDenied"))
    });
    site.s3.set(Fault::LosesAnswers);
    fail_over(&site, || ());
}

#[test]
fn a_refused_put_fails_if_the_key_has_other_content() {
    let site = Site::new();
    let (mut server, root) = (site.primary("data", &[]), site.path("s3"));
    wait_until_shipped(&server);
    site.s3.intercept(move |line| {
        let path = root.join(line.strip_prefix("PUT /")?.split(' ').next().filter(|key| key.contains("/log/"))?);
        fs::create_dir_all(path.parent()?).and_then(|()| fs::write(&path, "other")).unwrap();
        Some(error_response(403, "AccessDenied"))
    });
    make(&server, 0..1);
    wait_until("the refusal is logged", || server.warnings().iter().any(|line| line.contains("AccessDenied")));
    assert!(metric(&server, "lag_seconds") > Some(0.0));
}

#[test]
fn base_backups_continue_in_a_bucket_that_forbids_deletes() {
    let site = Site::new();
    let history = archive_writes(&site, 1);
    add_abandoned_parts(&history, 1);
    fail_requests(&site, "?delete", usize::MAX, 403, "AccessDenied");
    let mut server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    wait_until("there is a second base backup", || files(&history.join("bases")).len() > 1);
    assert!(!site.s3.requests(&["?delete"]).is_empty());
    assert!(server.warnings().iter().all(|line| line.contains("AccessDenied")));
}

#[test]
fn deletes_are_sent_one_batch_at_a_time() {
    let site = Site::new();
    let history = archive_writes(&site, 1);
    let abandoned = add_abandoned_parts(&history, 1001);
    // Deleting old heartbeats would add a request.
    files(&history.join("alive")).iter().for_each(|file| fs::remove_file(file).unwrap());
    fail_requests(&site, "/alive/", usize::MAX, 403, "AccessDenied");
    site.s3.set(Fault::HangsFor("POST", "?delete"));
    let _server = site.primary("data", &[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s")]);
    let count = |pattern| site.s3.requests(&[pattern]).len();
    wait_until("a delete arrives", || count("?delete") > 0);
    let polls = count("GET");
    wait_until("some intervals have passed", || count("GET") > polls + 5);
    assert_eq!(count("?delete"), 1);
    site.s3.set(Fault::None);
    wait_until("all parts are deleted", || files(&abandoned).is_empty());
}

#[test]
fn read_ahead_is_limited_by_size_and_by_open_files() {
    let site = Site::new();
    let mut segments = files(&archive_writes(&site, 24).join("log"));
    let restore = |name: &str, open_files: u32| {
        let mut command = site.command(name);
        after_shell(&format!("ulimit -n {open_files}"), command.args(["restore", "--from-archive", &site.url]))
    };
    site.s3.set(Fault::HangsFor("GET", "/log/"));
    let mut running = restore("small", 1024).stdout(Stdio::null()).spawn().unwrap();
    let last = name_of(&segments.pop().unwrap());
    wait_until("all segments are requested at once", || !site.s3.requests(&["GET", &last]).is_empty());
    site.s3.set(Fault::None);
    assert!(running.wait().unwrap().success());
    assert_eq!(State::of(&site.start("small", &[])), State::after(24));

    // A restore stops at the first damaged segment, so its other requests were all read-ahead.
    for (size_bytes, open_files, requests_max) in [(10, 256, 16), (8 << 20, 1024, 5)] {
        segments.iter().for_each(|path| File::create(path).unwrap().set_len(size_bytes).unwrap());
        let endpoint = site.s3.another_endpoint();
        endpoint.set(Fault::Delays("/log/", Duration::from_millis(200)));
        let mut command = restore(&size_bytes.to_string(), open_files);
        expect_refusal(command.env("OMBAK_ARCHIVE_S3_ENDPOINT", &endpoint.endpoint).output().unwrap(), "is damaged");
        assert!((1..=requests_max).contains(&endpoint.requests(&["GET", "/log/"]).len()));
    }
}

#[test]
fn a_truncated_listing_without_a_token_is_an_error() {
    let site = Site::new();
    archive_writes(&site, 2);
    let page = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    site.s3.intercept(move |line| line.contains("%2Flog").then(|| Response::new(page.to_owned())));
    expect_refusal(site.restore("restored", &[]), "requires ListObjectsV2");
    expect_refusal(site.archive(&["verify"]), "requires ListObjectsV2");
}

#[test]
fn a_base_backup_in_cold_storage_is_reported_and_replaced() {
    let site = Site::new();
    let history = archive_writes(&site, 2);
    let cold = format!("/parts/{}", name_of(&files(&history.join("bases"))[0]));
    site.s3.intercept(move |line| line.contains(&cold).then(|| error_response(403, "InvalidObjectState")));
    expect_refusal(site.restore("cold", &[]), "is in cold storage");
    assert_eq!(site.archive(&["status"]).status.code(), Some(3));
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    let warnings = server.warnings();
    assert_eq!(site.restored(&[]), State::after(2));
    assert!(warnings.iter().any(|line| line.contains("is in cold storage")), "{warnings:?}");
}

#[test]
fn a_restore_retries_throttled_listings_manifests_and_pieces() {
    let site = Site::new();
    archive_writes(&site, 1);
    // The quick retries end after five attempts.
    let mut failures = ["delimiter", "%2Flog", "/bases/", "/parts/", "/log/"].map(|pattern| (pattern, 0..5));
    site.s3.intercept(move |line| {
        failures
            .iter_mut()
            .find(|(pattern, _)| line.contains(pattern))?
            .1
            .next()
            .map(|_| error_response(503, "SlowDown"))
    });
    assert_eq!(site.restored(&[]), State::after(1));
}

#[test]
#[ignore = "stress test, waits 11 s for each listing of the log"]
fn a_restore_waits_for_a_slow_listing() {
    let site = Site::new();
    archive_writes(&site, 2);
    site.s3.set(Fault::Delays("%2Flog", Duration::from_secs(11)));
    assert_eq!(site.restored(&[]), State::after(2));
}

#[test]
fn redirects_and_wrong_credentials_are_explained_without_retries() {
    let site = Site::new();
    let elsewhere = format!("{}/elsewhere", site.s3.endpoint);
    for (status, header, value, message) in [
        (301, "x-amz-bucket-region", "eu-west-1", "the region eu-west-1: set archive_s3_region"),
        (307, "location", &elsewhere[..], "/elsewhere: set archive_s3_endpoint"),
        (403, "server", "test", "403 Forbidden"),
    ] {
        let response = Response::builder().status(status).header(header, value).body(String::new()).unwrap();
        site.s3.intercept(move |_| Some(response.clone()));
        expect_refusal(site.archive(&["status"]), message);
    }
    assert_eq!(site.s3.requests(&[]).len(), 3);
}

#[test]
fn the_endpoint_can_specify_where_the_bucket_name_goes() {
    let mut site = Site::new();
    site.env.push(("OMBAK_ARCHIVE_S3_ENDPOINT", format!("{}/{{bucket}}", site.s3.endpoint)));
    assert!(archive_writes(&site, 2).exists());
    assert_eq!(site.restored(&[]), State::after(2));

    // This bucket name gives a host that needs no DNS.
    site.url = "s3://127/hosted".to_owned();
    site.env.push(("OMBAK_ARCHIVE_S3_ENDPOINT", site.s3.endpoint.replacen("127", "{bucket}", 1)));
    fail_requests(&site, "GET /?", usize::MAX, 404, "NoSuchBucket");
    expect_refusal(site.archive(&["status"]), "NoSuchBucket: the test");
}

/// Starts an HTTPS token service that issues the test credentials once. Returns its URL.
fn start_token_service(certificate: &Path) -> String {
    let mut tls = SslAcceptor::mozilla_intermediate(SslMethod::tls()).unwrap();
    tls.set_certificate_chain_file(certificate).unwrap();
    tls.set_private_key_file(certificate.with_extension("key"), SslFiletype::PEM).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut stream = tls.build().accept(listener.accept().unwrap().0).unwrap();
        let lines = BufReader::new(&mut stream).lines().map(Result::unwrap);
        let head: String = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head.contains("WebIdentityToken=identity"), "{head}");
        let body = format!(
            "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{KEY_ID}</AccessKeyId>\
             <SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken>session</SessionToken>\
             <Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></Response>"
        );
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    });
    url
}

#[test]
fn web_identity_uses_the_configured_token_service_and_the_system_cas() {
    let site = Site::new();
    archive_writes(&site, 1);
    let [system_ca, s3_ca] = ["system", "private"].map(|name| {
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} \
             -addext subjectAltName=IP:127.0.0.1 -keyout {name}.key -out {name}"
        );
        succeeded(Command::new("openssl").args(request.split(' ')).current_dir(site.path("")).output().unwrap());
        site.path(name)
    });
    fs::write(site.path("token"), "identity").unwrap();
    let mut command = site.command("none");
    command
        .envs([("OMBAK_ARCHIVE_S3_INSTANCE_ROLE", "true"), ("AWS_ROLE_ARN", "role")])
        .env("AWS_WEB_IDENTITY_TOKEN_FILE", site.path("token"))
        .env("AWS_ENDPOINT_URL_STS", start_token_service(&system_ca))
        // This is too long for a DNS label, so even a regression cannot reach Amazon's token service.
        .env("AWS_REGION", "x".repeat(64))
        .envs([("SSL_CERT_FILE", system_ca), ("OMBAK_ARCHIVE_S3_CA_FILE", s3_ca)]);
    succeeded(command.args(["archive", "verify", "--url", &site.url]).output().unwrap());
    assert!(!site.s3.requests(&["x-amz-security-token"]).is_empty());
}

#[test]
fn a_base_backup_with_an_empty_part_is_replaced() {
    let site = Site::new();
    fs::write(&files(&archive_writes(&site, 2).join("parts"))[0], "").unwrap();
    let mut server = site.primary("data", &[]);
    wait_until_shipped(&server);
    assert!(!server.warnings().is_empty());
    assert_eq!(site.restored(&[]), State::after(2));
}
