//! Each command, request and route belongs to an activity, or has a reason why not.

use std::collections::BTreeSet;

use clap::Command;
use ombak::internals::grpc::generated::FILE_DESCRIPTORS;
use ombak::internals::message::code::{Code, Direction};
use prost::Message;
use prost_types::FileDescriptorSet;

use crate::activities::ACTIVITIES;
use crate::clients::json;
use crate::support::{Server, http_get};

/// What no activity uses, and why. The name of a command includes those below it.
const EXCEPTIONS: [(&str, &str); 8] = [
    (
        "they need no server with an embedded store",
        "ombak cassandra, ombak config, ombak completions, ombak man-pages, ombak pbc describe",
    ),
    ("it is a generator of load, whose requests the activities make", "ombak bench"),
    ("it needs a stopped server and a damaged directory", "ombak repair"),
    ("logins come before a request, and tests/server/logins has them", "RpbStartTls"),
    (
        "they need several servers, which tests/group and tests/server/grpc/crash.rs run under faults",
        "ombak map backup, ombak map group, ombak map list, ombak map keys, MapService/Backup, StandbyService/ListDigests, \
         StandbyService/FindMissing, StandbyService/Adopt, GroupService/ListChanges, GroupService/Mark",
    ),
    (
        "they read no objects, and their answers are small",
        "RpbPingReq, RpbGetClientIdReq, RpbSetClientIdReq, RpbGetServerInfoReq, RpbGetBucketKeyPreflistReq, route root, \
         route search extract, route ping, route stats, route livez, route membership, route queue, route fold, GET /v1/openapi.json, \
         GET /v1/status, GET /v1/types, ClusterService/JoinCluster, PartitionService/JoinPartitionGroup, ombak ping, \
         ombak ringready, ombak wait-for-service, ombak services, ombak transfers, ombak bucket-type status, ombak bucket-type list",
    ),
    (
        "they are other forms of puts, gets and updates of counters",
        "RpbCounterUpdateReq, RpbCounterGetReq, route counter, ombak test",
    ),
    ("the model has no links", "route link walk"),
];

fn commands(command: &Command, name: &str) -> Vec<String> {
    let below = command.get_subcommands().flat_map(|one| commands(one, &format!("{name} {}", one.get_name())));
    if command.has_subcommands() { below.collect() } else { vec![name.to_owned()] }
}

fn pbc_requests() -> Vec<String> {
    let served = Code::ALL.iter().filter(|code| code.is_served() && code.direction() != Direction::Reply);
    served.map(|code| code.name().to_owned()).collect()
}

fn grpc_methods() -> Vec<String> {
    let services = FileDescriptorSet::decode(FILE_DESCRIPTORS).unwrap().file.into_iter().flat_map(|file| file.service);
    let services: Vec<_> = services.collect();
    services
        .iter()
        .flat_map(|one| one.method.iter().map(|method| format!("{}/{}", one.name(), method.name())))
        .collect()
}

/// The library does not export these names, and the metrics have only those that were asked for.
fn riak_routes() -> Vec<String> {
    let (_, names) = include_str!("../../src/api/http/riak/route.rs").split_once("const NAMES").unwrap();
    names.split_once("];").unwrap().0.split('"').skip(1).step_by(2).map(|name| format!("route {name}")).collect()
}

fn v1_routes() -> Vec<String> {
    let server = Server::start();
    let document = json::parse(http_get(server.http.unwrap(), "/v1/openapi.json", &[]).1.as_bytes());
    let mut routes = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let path = path.replace("/v1/types/{type}/buckets/{bucket}/keys/{key}", "KEY");
        let methods = item.as_object().unwrap().iter().filter(|(_, operation)| operation.get("responses").is_some());
        routes.extend(methods.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
    }
    routes
}

#[test]
fn every_command_and_route_is_an_activity_or_an_exception() {
    let commands = commands(&ombak::internals::program::definition(), "ombak");
    let offered = [commands, pbc_requests(), grpc_methods(), riak_routes(), v1_routes()].concat();
    let lists = ACTIVITIES.iter().map(|activity| activity.uses).chain(EXCEPTIONS.map(|(_, names)| names));
    let lists = lists.chain([crate::failover::USES]);
    let listed: BTreeSet<_> = lists.flat_map(|names| names.split(", ")).filter(|name| !name.is_empty()).collect();
    let covers = |listed: &str, name: &str| {
        name == listed || name.starts_with("ombak ") && name.starts_with(&format!("{listed} "))
    };

    let missing: Vec<_> = offered.iter().filter(|name| !listed.iter().any(|one| covers(one, name))).collect();
    assert!(missing.is_empty(), "add these to an activity, or to the exceptions: {missing:?}");
    let unknown: Vec<_> = listed.iter().filter(|one| !offered.iter().any(|name| covers(one, name))).collect();
    assert!(unknown.is_empty(), "the program does not have these: {unknown:?}");
}
