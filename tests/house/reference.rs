//! Generates the tables of configuration keys, metrics and `/v1` routes.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use ombak::internals::config::{Settings, Sources};
use ombak::internals::telemetry::metrics;
use ombak::server::TestServer;
use serde_json::Value;

use super::generated::{Row, check_page};
use super::source::read;

fn code_list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

#[test]
fn every_configuration_key_is_documented_with_its_default_and_its_meaning() {
    let shown = Settings::load(&Sources::default()).unwrap().to_toml(false);
    let mut defaults = BTreeMap::new();
    let mut section = String::new();
    for line in shown.lines().filter(|line| !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix('[') {
            section = name.replace(']', "_");
        } else if let Some((key, value)) = line.split_once(" = ") {
            defaults.insert(format!("{section}{key}"), value);
        }
    }
    let mut rows = Vec::new();
    for (key, meaning) in ombak::internals::config::key_docs() {
        let name = format!("`{key}`");
        let default = match key {
            "cassandra_conditional" => "from the keyspace".to_owned(),
            _ => format!("`{}`", defaults[key]),
        };
        rows.push(Row::new(key, ["key", "default", "meaning"], [name.as_str(), default.as_str(), meaning]));
    }
    check_page("docs/reference/configuration.md", &rows);
}

#[test]
fn every_metric_is_documented_with_its_type_and_its_meaning() {
    let source = read("src/support/telemetry/metrics.rs");
    let mut rows = Vec::new();
    for metric in metrics::ALL {
        // `Metric::description` is private, so read it from the table in the source.
        let definition = source.lines().find(|line| line.contains(&format!("\"{}\"", metric.name))).unwrap();
        let meaning = definition.split_once(" => \"").map_or(metric.what, |(_, text)| text.trim_end_matches("\";"));
        let (name, labels) = (format!("`{}`", metric.name), code_list(metric.labels.iter().copied()));
        let cells = [name.as_str(), metric.metric_type.name(), metric.unit(), labels.as_str(), meaning];
        let columns = ["metric", "type", "unit", "labels", "meaning"];
        rows.push(Row::new(metric.name.trim_start_matches("ombak_"), columns, cells));
    }
    assert!(rows.len() >= 60);
    check_page("docs/reference/metrics.md", &rows);
}

/// The table of endpoints is private, but a server publishes it in this document.
fn openapi_document() -> Value {
    let server = TestServer::start("").unwrap();
    let mut stream = TcpStream::connect(server.http_address().unwrap()).unwrap();
    stream.write_all(b"GET /v1/openapi.json HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn route_row(path: &str, method: &str, operation: &Value) -> Row {
    let path = path.replace("/v1/types/{type}/buckets/{bucket}", "BUCKET").replace("BUCKET/keys/{key}", "KEY");
    let request = format!("`{} {path}`", method.to_uppercase());
    let in_query = operation["parameters"].as_array().unwrap().iter().filter(|parameter| parameter["in"] == "query");
    let parameters = code_list(in_query.map(|parameter| parameter["name"].as_str().unwrap()));
    let description = operation["description"].as_str().unwrap();
    let (_, access) = description.split_once(" requires ").expect("the description says what the operation requires");
    let access = access.trim_start_matches("the permission ").trim_end_matches('.');
    let cells = [request.as_str(), operation["summary"].as_str().unwrap(), parameters.as_str(), access];
    Row::new(&path, ["request", "purpose", "query parameters", "requires"], cells)
}

#[test]
fn every_v1_route_is_documented_with_its_parameters_and_its_permission() {
    let document = openapi_document();
    let mut sorted = BTreeMap::new();
    for (path, operations) in document["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            sorted.insert((path, method), route_row(path, method, operation));
        }
    }
    let rows: Vec<Row> = sorted.into_values().collect();
    check_page("docs/reference/v1-routes.md", &rows);
}
