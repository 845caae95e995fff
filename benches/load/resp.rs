//! The workloads in Valkey's protocol. A map is stored as a hash and a set.

use crate::workload::{
    KEY, LARGE_VALUE, MEMBER, NAME, Workload, all_members, for_each_object, large_fields, object_value,
};

pub(crate) fn workload(name: &str) -> Option<Workload> {
    let fields = format!("name {NAME} active 1");
    let multi = |commands: String| format!("MULTI; {}; EXEC", for_each_object(name, &commands, "; "));
    let update = |members: &str| {
        multi(format!("HINCRBY map:{KEY} visits 1; HSET map:{KEY} {fields}; SADD tags:{KEY} {members}"))
    };
    let commands = match name {
        "ping" => "PING".to_owned(),
        "get" => format!("GET {KEY}"),
        "put" => format!("SET {KEY} {}", object_value()),
        "counter" => format!("HINCRBY counter:{KEY} n 1"),
        "map" | "transaction" | "batch" => update(MEMBER),
        "fill-map" => update(&all_members().join(" ")),
        "hset" => format!("HSET flat:{KEY} visits 1 {fields} member-000000000001 1"),
        "fetch-map" | "fetch-100" => multi(format!("HGETALL map:{KEY}; SMEMBERS tags:{KEY}")),
        "large" => large_fields().fold(format!("HSET large:{KEY}"), |all, name| all + " " + &name + " " + LARGE_VALUE),
        "fetch-large" => format!("HGETALL large:{KEY}"),
        _ => return None,
    };
    Some(Workload::new(name, &Vec::from_iter(commands.split("; ").map(encode)), replies_length))
}

fn encode(command: &str) -> Vec<u8> {
    let words: Vec<_> = command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", words.len(), words.concat()).into()
}

fn replies_length(input: &[u8], mut count: usize) -> Result<Option<usize>, String> {
    let number = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum * 10 + usize::from(digit - b'0'));
    let mut length = 0;
    while count > 0 {
        let rest = input.get(length..).unwrap_or_default();
        let Some(end) = rest.iter().position(|&byte| byte == b'\r') else { return Ok(None) };
        (length, count) = (length + end + 2, count - 1);
        match &rest[..end] {
            [b'+' | b':', ..] | b"$-1" => {}
            [b'$', digits @ ..] => length += number(digits) + 2,
            [b'*', digits @ ..] => count += number(digits),
            error => return Err(String::from_utf8_lossy(error).into_owned()),
        }
    }
    Ok((length <= input.len()).then_some(length))
}
