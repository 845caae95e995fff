//! The health and the metrics of the server.

use std::collections::BTreeSet;
use std::process::Command;

use ombak::internals::telemetry::metrics;

use crate::support::{Server, http_get, make_certificates, text};

/// The names of the metrics in an answer.
fn scraped_names(text: &str) -> BTreeSet<&str> {
    text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect()
}

#[test]
fn health_and_metrics_have_a_listener_of_their_own() {
    let server = Server::start_with(&[("OMBAK_METRICS_LISTEN", "127.0.0.1:0")]);
    let of_report = server.report.unwrap();
    for address in [of_report, server.http.unwrap()] {
        assert_eq!(http_get(address, "/livez", &[]), (200, "ok\n".to_owned()));
        assert_eq!(http_get(address, "/readyz", &[]), (200, "ready\n".to_owned()));
        let checks = "store: ok\nstopping: ok\nready\n".to_owned();
        assert_eq!(http_get(address, "/readyz?verbose", &["Accept: application/json"]), (200, checks));
        // Prometheus sends this header.
        let accept = "Accept: application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3";
        let (status, metrics) = http_get(address, "/metrics", &[accept]);
        assert!(status == 200 && scraped_names(&metrics).contains("ombak_build_info"), "{metrics}");
    }
    assert_eq!(http_get(of_report, "/buckets/b/keys/k", &[]).0, 404);
    assert_eq!(http_get(of_report, "/stats", &[]).0, 404);
}

/// The metrics that need a standby, a group, a certificate, a cluster or damage.
const ABSENT: [&str; 22] = [
    "ombak_cassandra_clock_offset_seconds",
    "ombak_cassandra_datacenter_conflict",
    "ombak_cassandra_datacenter_lag_seconds",
    "ombak_cassandra_datacenters_unreachable",
    "ombak_cassandra_lease_remaining_seconds",
    "ombak_cassandra_nodes",
    "ombak_cassandra_reads_repeated_total",
    "ombak_cassandra_reads_shortened_total",
    "ombak_cassandra_requests_repeated_total",
    "ombak_cassandra_writes_unknown_total",
    "ombak_group_has_primary",
    "ombak_group_in_sync_min",
    "ombak_group_member_changes_behind",
    "ombak_group_member_in_sync",
    "ombak_group_role",
    "ombak_group_term",
    "ombak_standby_acknowledged_total",
    "ombak_standby_changes_behind",
    "ombak_standby_connected",
    // It has a value for each damaged file: see `tests/server/storage/maintenance.rs`.
    "ombak_store_damaged",
    "ombak_last_backup_timestamp_seconds",
    "ombak_tls_certificate_expiration_timestamp_seconds",
];

#[test]
fn every_metric_is_served() {
    let server = Server::start();
    server.printed(&["put", "b", "k", "v"]);
    server.printed(&["search", "create", "i"]);
    let (_, scrape) = http_get(server.http.unwrap(), "/metrics", &[]);
    let all = metrics::ALL.iter().map(|metric| metric.name);
    let expected: BTreeSet<_> = // `tests/server/archive` reads those of archives.
        all.filter(|name| !ABSENT.contains(name) && !name.starts_with("ombak_archive_")).collect();
    assert_eq!(scraped_names(&scrape), expected);
    let put = r#"ombak_request_duration_seconds_count{door="pbc",request="RpbPutReq",outcome="ok"} 1"#;
    assert!(scrape.lines().any(|line| line == put), "{scrape}");
    let status: serde_json::Value = serde_json::from_str(&server.printed(&["status", "--json"])).unwrap();
    let in_json: BTreeSet<_> = status["metrics"].as_object().unwrap().keys().map(String::as_str).collect();
    assert_eq!(in_json, expected);
    assert_eq!(status["failure"], serde_json::Value::Null);
}

#[test]
fn metrics_are_for_users_and_for_those_with_the_token_once_security_is_on() {
    let dir = tempfile::tempdir().unwrap();
    let certificates = dir.path().join("certificates");
    make_certificates(&certificates);
    let file = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).to_str().unwrap().to_owned()
    };
    let commands = file("commands", "add-user bob password=secret\nadd-source all 127.0.0.0/8 password\nenable\n");
    let token = file("token", "0123456789abcdef\n");
    let certificate = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
    let env = [
        ("OMBAK_HTTPS_LISTEN", "127.0.0.1:0".to_owned()),
        ("OMBAK_TLS_CERTIFICATE_FILE", certificate("server.pem")),
        ("OMBAK_TLS_KEY_FILE", certificate("server-key.pem")),
        ("OMBAK_SECURITY_FILE", commands),
        ("OMBAK_METRICS_TOKEN_FILE", token),
    ];
    let server =
        Server::start_on(&dir.path().join("data"), &env.each_ref().map(|(name, value)| (*name, value.as_str())));
    let http = server.http.unwrap();
    let status = |path: &str, headers: &[&str]| http_get(http, path, headers).0;
    assert_eq!([status("/livez", &[]), status("/readyz", &[])], [200, 200], "orchestrators do not log in");
    assert_eq!(status("/writez", &[]), 200, "load balancers do not log in");
    // Logins are only accepted over TLS.
    assert_eq!([status("/readyz?verbose", &[]), status("/metrics", &[])], [426, 426]);
    let right = "Authorization: Bearer 0123456789abcdef";
    assert_eq!(status("/metrics", &[right]), 200);
    assert_eq!(status("/metrics", &["Authorization: Bearer 0123456789abcdeF"]), 426);
    assert_eq!(status("/buckets/b/keys/k", &[right]), 426, "the token is for metrics alone");

    let port = server.https.unwrap().port();
    let over_tls = |path: &str, arguments: &[&str]| {
        let url = format!("https://localhost:{port}{path}");
        let mut command = Command::new("curl");
        command.args(["--silent", "--output", "/dev/null", "--write-out", "%{http_code}", "--cacert"]);
        text(&command.arg(certificates.join("ca.pem")).args(arguments).arg(url).output().unwrap().stdout)
    };
    for path in ["/metrics", "/readyz?verbose"] {
        assert_eq!(over_tls(path, &["--user", "bob:secret"]), "200");
        assert_eq!(over_tls(path, &["--user", "bob:wrong"]), "401");
    }
    let (_, scrape) = http_get(http, "/metrics", &[right]);
    for line in ["ombak_logins_total{outcome=\"error\"} 2", "ombak_tls_handshakes_total{outcome=\"ok\"} 4"] {
        assert!(scrape.lines().any(|found| found == line), "{line}: {scrape}");
    }
    assert!(scraped_names(&scrape).contains("ombak_tls_certificate_expiration_timestamp_seconds"));

    // A new token is valid at once.
    file("token", "fedcba9876543210");
    assert_eq!(
        [status("/metrics", &[right]), status("/metrics", &["Authorization: Bearer fedcba9876543210"])],
        [426, 200]
    );
}

#[test]
fn a_token_is_asked_for_where_there_is_one_and_must_be_long() {
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    std::fs::write(&token, "0123456789abcdef").unwrap();
    let env = [("OMBAK_METRICS_TOKEN_FILE", token.to_str().unwrap())];
    let server = Server::start_with(&env);
    let http = server.http.unwrap();
    assert_eq!(http_get(http, "/metrics", &[]).0, 401);
    assert_eq!(http_get(http, "/metrics", &["Authorization: Bearer 0123456789abcdef"]).0, 200);
    drop(server);

    std::fs::write(&token, "short").unwrap();
    let output = crate::support::serve(&dir.path().join("data")).envs(env).output().unwrap();
    assert!(!output.status.success() && text(&output.stderr).contains("metrics_token_file"), "{output:?}");
}
