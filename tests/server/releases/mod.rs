//! The keys, commands, flags, routes, metrics, output and stored data of earlier releases keep working
//! (`docs/operating/upgrading.md#compatibility`). `record.py` adds the names of a release.

// `deployment` and `failover` shift the clock with `LD_PRELOAD`.
#[cfg(target_os = "linux")]
pub mod deployment;
mod downgrade;
#[cfg(target_os = "linux")]
mod failover;
#[path = "../../support/released.rs"]
pub mod released;
mod stored;

use std::os::unix::process::CommandExt;
use std::process::Command;

use serde_json::Value as Json;

use crate::support::{Server, ombak, text};

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter(|line| !line.starts_with('#'))
}

/// Sets keys as variables of the environment. The keys of a table follow its name, and a list has commas.
fn set_keys(command: &mut Command, prefix: &str, keys: &toml::Table) {
    let plain = |value: &toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    for (key, value) in keys {
        let name = format!("{prefix}_{}", key.to_uppercase());
        match value {
            toml::Value::Table(keys) if !keys.is_empty() => set_keys(command, &name, keys),
            toml::Value::Array(items) => _ = command.env(name, items.iter().map(plain).collect::<Vec<_>>().join(",")),
            value => _ = command.env(name, plain(value)),
        }
    }
}

#[test]
fn every_released_key_is_accepted_in_a_file_and_in_the_environment() {
    let release = released::RELEASES.last().unwrap();
    let file = format!("{}/tests/server/releases/{release}.toml", env!("CARGO_MANIFEST_DIR"));
    let (mut with_file, mut with_env) = (ombak(), ombak());
    with_file.args(["--config", &file]);
    set_keys(&mut with_env, "OMBAK", &std::fs::read_to_string(&file).unwrap().parse().unwrap());
    for mut command in [with_file, with_env] {
        let output = command.args(["config", "show"]).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
}

/// Whether a help shows a word of `commands.txt`.
fn shows(help: &str, word: &str) -> bool {
    if let Some(choice) = word.strip_prefix('=') {
        let lists = help.split("[possible values: ").skip(1).filter_map(|rest| rest.split(']').next());
        return lists.flat_map(|list| list.split(", ")).any(|known| known == choice);
    }
    let mut usages =
        help.lines().filter_map(|line| line.trim_start().split("  ").next().filter(|it| it.starts_with('-')));
    usages.any(|usage| {
        usage.split([',', ' ']).any(|flag| flag == word.trim_end_matches('='))
            && usage.contains('<') == word.ends_with('=')
    })
}

#[test]
fn every_released_command_has_its_flags() {
    for line in entries(include_str!("commands.txt")) {
        let (words, path): (Vec<_>, Vec<_>) = line.split(' ').partition(|word| word.starts_with(['-', '=']));
        // With `-h` at its end, no command is carried out.
        let help = |flags: &[&str]| ombak().arg0(path[0]).args(&path[1..]).args(flags).arg("-h").output().unwrap();
        let output = help(&[]);
        assert!(output.status.success(), "{line}: {output:?}");
        // A flag may be hidden, or an alias.
        for word in words.into_iter().filter(|word| !shows(&text(&output.stdout), word)) {
            let given = if word.ends_with('=') { format!("{word}1") } else { word.to_owned() };
            assert!(word.starts_with('-') && help(&[&given]).status.success(), "{word} is lost: {line}");
        }
    }
}

/// No single server shows all metrics. A test in `tests/house` holds this page equal to the code.
#[test]
fn every_released_metric_has_its_type_and_its_labels() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/metrics.md")).unwrap();
    for line in entries(include_str!("metrics.txt")) {
        let words: Vec<_> = line.split(' ').collect();
        let [name, kind, ref labels @ ..] = words[..] else { panic!("{line}") };
        let row = page.lines().find(|row| row.starts_with(&format!("| `{name}` | {kind} |"))).expect(line);
        let known = row.split('|').nth(4).unwrap();
        assert!(labels.iter().all(|label| known.contains(&format!("`{label}`"))), "{line}: {row}");
    }
}

#[test]
fn every_released_route_answers_with_its_status() {
    let server = Server::start();
    for line in entries(include_str!("routes.txt")) {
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
