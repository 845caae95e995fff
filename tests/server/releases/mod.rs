//! The keys, commands, flags, routes and output of earlier releases keep working (`docs/compatibility.md`).

use std::process::Command;

use serde_json::Value as Json;

use crate::support::{Server, ombak, text};

#[test]
fn every_released_key_is_accepted_in_a_file_and_in_the_environment() {
    for (release, warnings) in [("d5efa12", 1), ("1b90bd7", 0)] {
        let file = format!("{}/tests/server/releases/{release}.toml", env!("CARGO_MANIFEST_DIR"));
        let (mut with_file, mut with_env) = (ombak(), ombak());
        with_file.args(["--config", &file]);
        for (key, value) in std::fs::read_to_string(&file).unwrap().parse::<toml::Table>().unwrap() {
            if !value.is_array() && !value.is_table() {
                with_env.env(format!("OMBAK_{}", key.to_uppercase()), value.to_string().trim_matches('"'));
            }
        }
        for mut command in [with_file, with_env] {
            let output = command.args(["config", "show"]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            assert_eq!(text(&output.stderr).matches("is deprecated").count(), warnings, "{output:?}");
        }
    }
}

#[test]
fn a_server_starts_with_a_deprecated_key_and_names_its_successor() {
    let warnings = Server::start_with(&[("OMBAK_UNAPPLIED_SIZE_BYTES_MAX", "67108864")]).warnings();
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(warning.contains("OMBAK_UNAPPLIED_SIZE_BYTES_MAX") && warning.contains("`store_memory_bytes_max`"));
}

#[test]
fn every_released_command_has_its_flags() {
    let root = <ombak::cli::Cli as clap::CommandFactory>::command();
    for line in include_str!("commands.txt").lines() {
        let mut command = &root;
        for word in line.split(' ').skip(1) {
            match word.strip_prefix("--") {
                None => command = command.find_subcommand(word).expect(line),
                flag => assert!(command.get_arguments().any(|known| known.get_long() == flag), "{line}: {word}"),
            }
        }
    }
}

#[test]
fn every_released_route_answers_with_its_status() {
    let server = Server::start();
    for line in include_str!("routes.txt").lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<_> = line.split(' ').collect();
        let [status, method, path, ref body @ ..] = words[..] else { panic!("{line}") };
        let (mut curl, json) = (Command::new("curl"), "Content-Type: application/json");
        curl.args(["-sSg", "--noproxy", "*", "-w", "%{stderr}%{http_code}"]);
        match method {
            "HEAD" => curl.arg("--head"),
            _ => curl.args(["-X", method]).args(body.iter().flat_map(|body| ["-H", json, "-d", body])),
        };
        let output = curl.arg(format!("http://{}{path}", server.http.unwrap())).output().expect("this test needs curl");
        assert_eq!(text(&output.stderr), status, "{line}: {output:?}");
    }
}

#[test]
fn the_fields_of_a_benchmark_keep_their_types() {
    let line = "bench ping --seconds 1 --json --rate 100 --connections 1 --warm-up-ms 0";
    let printed: Json = serde_json::from_str(&Server::start().printed(&line.split(' ').collect::<Vec<_>>())).unwrap();
    assert_eq!(printed["seconds"].to_string(), "1");
    let integers = "connections pipeline rate keys value_bytes requests requests_with_warm_up refused latency_us/p50 \
                    latency_us/p90 latency_us/p99 latency_us/p999 latency_us/max";
    for field in integers.split(' ') {
        assert!(printed.pointer(&format!("/{field}")).is_some_and(Json::is_u64), "{field} in {printed}");
    }
    assert!(printed["requests_per_second"].is_f64() && printed["latency_us"]["mean"].is_f64(), "{printed}");
}
