//! Requests to `/v1`, on a bucket in which each customer has a hundred orders.

use crate::workload::{CUSTOMER, KEY, NUMBER, Workload};

pub(crate) fn workload(name: &str) -> Option<Workload> {
    let update = |fields: &str| (format!("keys/{KEY}?document=true"), format!(r#"{{"update":{{{fields}}}}}"#));
    let (route, body) = match name {
        "fill-orders" => {
            update(&format!(r#""customer":"{CUSTOMER}","placed":{NUMBER},"state":"open","note":"{KEY} {KEY}""#))
        }
        "indexed" => update(&format!(r#""placed":{NUMBER}"#)),
        "query" => {
            let condition = format!(r#"{{"field":"customer","equals":"{CUSTOMER}"}}"#);
            ("query".to_owned(), format!(r#"{{"where":[{condition}],"sort":["placed"],"reverse":true,"limit":20}}"#))
        }
        _ => return None,
    };
    let headers = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    let request = format!("POST /v1/types/maps/buckets/orders/{route} HTTP/1.1\r\n{headers}\r\n\r\n{body}");
    Some(Workload::new(name, &[request.into()], response_length))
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
