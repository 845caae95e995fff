//! The workloads in Riak's HTTP API and in `/v1`. In the bucket of orders, each customer has a hundred.

use crate::workload::{
    CUSTOMER, KEY, LARGE_VALUE, MEMBER, NAME, NUMBER, Workload, for_each_object, large_fields, objects,
};

pub(crate) fn riak_workload(name: &str) -> Option<Workload> {
    of_one_map(name, "", "datatypes")
}

pub(crate) fn v1_workload(name: &str) -> Option<Workload> {
    let post = |route: &str, body: String| request(name, &format!("/v1/types/maps/buckets/{route}"), Some(body));
    let order = |fields| post(&format!("orders/keys/{KEY}?document=true"), format!(r#"{{"update":{{{fields}}}}}"#));
    Some(match name {
        "fill-orders" => {
            order(format!(r#""customer":"{CUSTOMER}","placed":{NUMBER},"state":"open","note":"{KEY} {KEY}""#))
        }
        "indexed" => order(format!(r#""placed":{NUMBER}"#)),
        "query" => {
            let condition = format!(r#"{{"field":"customer","equals":"{CUSTOMER}"}}"#);
            post("orders/query", format!(r#"{{"where":[{condition}],"sort":["placed"],"reverse":true,"limit":20}}"#))
        }
        "fetch-100" => post("bench/get", format!(r#"{{"keys":["{}"]}}"#, for_each_object(name, KEY, r#"",""#))),
        "transaction" | "batch" => {
            let writes = for_each_object(name, &format!(r#"{{"key":"{KEY}",{}}}"#, map_update()), ",");
            let body = format!(r#"{{"atomic":{},"writes":[{writes}]}}"#, name == "transaction");
            post("bench/write", body).expecting(r#""status":204"#, objects(name))
        }
        _ => return of_one_map(name, "/v1", "keys"),
    })
}

fn of_one_map(name: &str, prefix: &str, collection: &str) -> Option<Workload> {
    let (bucket, update) = match name {
        "map" => ("bench", Some(map_update())),
        "fetch-map" => ("bench", None),
        "large" => {
            let fields = Vec::from_iter(large_fields().map(|name| format!(r#""{name}_register":"{LARGE_VALUE}""#)));
            ("large", Some(format!(r#""update":{{{}}}"#, fields.join(","))))
        }
        "fetch-large" => ("large", None),
        _ => return None,
    };
    let path = format!("{prefix}/types/maps/buckets/{bucket}/{collection}/{KEY}");
    Some(request(name, &path, update.map(|update| format!("{{{update}}}"))))
}

fn map_update() -> String {
    let fields = format!(r#""visits_counter":1,"name_register":"{NAME}","active_flag":"enable""#);
    format!(r#""update":{{{fields},"tags_set":{{"add":"{MEMBER}"}}}}"#)
}

fn request(name: &str, path: &str, body: Option<String>) -> Workload {
    let head = format!("{path} HTTP/1.1\r\nHost: localhost\r\n");
    let request = match body {
        Some(body) => {
            format!("POST {head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        }
        None => format!("GET {head}\r\n"),
    };
    Workload::new(name, &[request.into()], response_length)
}

fn response_length(input: &[u8], _: usize) -> Result<Option<usize>, String> {
    let Some(end) = input.windows(4).position(|bytes| bytes == b"\r\n\r\n") else { return Ok(None) };
    let head = String::from_utf8_lossy(&input[..end]).to_ascii_lowercase();
    if !head.starts_with("http/1.1 2") {
        return Err(String::from_utf8_lossy(input).into_owned());
    }
    let body_bytes = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
    Ok(Some(end + 4 + body_bytes).filter(|length| *length <= input.len()))
}
