//! Writes a nested map, and removes from it under a context. `build.rs` generates the messages.

use std::env;
use std::io::{Read, Write};
use std::net::TcpStream;

use prost::Message;
use riak::map_field::MapFieldType;
use riak::{DtFetchReq, DtFetchResp, DtOp, DtUpdateReq, MapEntry, MapField, MapOp, MapUpdate, RpbErrorResp, SetOp};

#[allow(dead_code)]
mod riak {
    include!(concat!(env!("OUT_DIR"), "/_.rs"));
}

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Sends a request, and returns the message of the reply. A frame is a length, a code and a message.
fn call(server: &mut TcpStream, code: u8, request: impl Message) -> Result<Vec<u8>> {
    let length = u32::try_from(1 + request.encoded_len())?;
    server.write_all(&[&length.to_be_bytes()[..], &[code], &request.encode_to_vec()].concat())?;
    let mut head = [0; 5];
    server.read_exact(&mut head)?;
    let [length @ .., code] = head;
    let mut reply = vec![0; u32::from_be_bytes(length) as usize - 1];
    server.read_exact(&mut reply)?;
    match code {
        0 => Err(String::from_utf8_lossy(&RpbErrorResp::decode(&*reply)?.errmsg).into()),
        _ => Ok(reply),
    }
}

fn fetch(server: &mut TcpStream) -> Result<DtFetchResp> {
    let (r#type, bucket, key) = (Some("maps".into()), Some("examples".into()), Some("alice".into()));
    let reply = call(server, 80, DtFetchReq { r#type, bucket, key, ..Default::default() })?;
    Ok(DtFetchResp::decode(&*reply)?)
}

fn update(server: &mut TcpStream, context: Option<Vec<u8>>, updates: Vec<MapUpdate>) -> Result<()> {
    let (r#type, bucket, key) = (Some("maps".into()), Some("examples".into()), Some("alice".into()));
    let op = Some(DtOp { map_op: Some(MapOp { updates, removes: vec![] }), ..Default::default() });
    call(server, 82, DtUpdateReq { r#type, bucket, key, context, op, ..Default::default() }).map(drop)
}

fn field(name: &str, kind: MapFieldType) -> MapUpdate {
    MapUpdate { field: Some(MapField { name: Some(name.into()), r#type: Some(kind.into()) }), ..Default::default() }
}

fn register(name: &str, value: &str) -> MapUpdate {
    MapUpdate { register_op: Some(value.into()), ..field(name, MapFieldType::Register) }
}

fn address(updates: Vec<MapUpdate>) -> MapUpdate {
    MapUpdate { map_op: Some(MapOp { updates, removes: vec![] }), ..field("address", MapFieldType::Map) }
}

fn tags(adds: Vec<Vec<u8>>, removes: Vec<Vec<u8>>) -> MapUpdate {
    MapUpdate { set_op: Some(SetOp { adds, removes }), ..field("tags", MapFieldType::Set) }
}

fn find<'a>(map: &'a [MapEntry], name: &str) -> Result<&'a MapEntry> {
    Ok(map.iter().find(|entry| entry.field.name() == name.as_bytes()).ok_or(format!("no field {name}"))?)
}

fn show(fetched: &DtFetchResp) -> Result<()> {
    let alice = &fetched.value.as_ref().ok_or("no map")?.map_value;
    let address = &find(alice, "address")?.map_value;
    let name = str::from_utf8(find(alice, "name")?.register_value())?;
    let city = str::from_utf8(find(address, "city")?.register_value())?;
    let tags = String::from_utf8(find(address, "tags")?.set_value.join(&b' '))?;
    println!("{name} in {city}: {tags}");
    Ok(())
}

fn main() -> Result<()> {
    let host = env::var("RIAK_HOST").unwrap_or("127.0.0.1".into());
    let port = env::var("RIAK_PORT").map_or(Ok(8087), |port| port.parse())?;
    let server = &mut TcpStream::connect((host, port))?;
    let both = || vec!["home".into(), "work".into()];

    let first = vec![register("name", "Alice"), address(vec![register("city", "Denpasar"), tags(both(), vec![])])];
    update(server, None, first)?;
    let seen = fetch(server)?;
    show(&seen)?;

    // Meanwhile, another client adds "work" again.
    update(server, None, vec![address(vec![tags(vec!["work".into()], vec![])])])?;

    // The context limits the remove to what the fetch saw, so "work" stays.
    update(server, seen.context, vec![address(vec![tags(vec![], both())])])?;
    show(&fetch(server)?)
}
