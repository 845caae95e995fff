//! The keys of a group.

use std::net::SocketAddr;
use std::path::Path;

use super::check::{in_range, is_host_and_port};
use super::keys::Config;
use super::values::{Durability, OFF, StoreKind};

impl Config {
    /// Whether the server is a member of a group.
    pub(crate) fn is_member(&self) -> bool {
        !self.group_etcd_endpoints.is_empty()
    }

    /// Whether the server takes Riak's requests.
    pub(crate) fn serves_riak(&self) -> bool {
        !self.is_member() || self.group_local_objects
    }
}

/// The numbers in a text such as `1-4,7`, which must be from 1 to `count`.
pub(crate) fn parse_partitions(text: &str, count: u32) -> Result<Vec<u32>, String> {
    let number = |text: &str| match text.trim().parse() {
        Ok(number) if (1..=count).contains(&number) => Ok(number),
        Ok(number) => {
            Err(format!("there is no partition {number}: partitions are numbered from 1 to {count} (map_partitions)"))
        }
        Err(_) => Err("must be a list of partition numbers or ranges, such as 1-4,7".to_owned()),
    };
    let mut numbers = Vec::new();
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (number(first)?, number(last)?) {
            (first, last) if first > last => {
                return Err(format!("the range {first}-{last} runs backwards: put the lower number first"));
            }
            (first, last) => numbers.extend(first..=last),
        }
    }
    Ok(numbers)
}

pub(super) fn check(config: &Config) -> Result<(), (&'static str, String)> {
    let refuse = |key, reason: &str| Err((key, reason.to_owned()));
    let (cluster, partitions) =
        (("group_cluster", &config.group_cluster), ("group_partitions", &config.group_partitions));
    let names = [("group_name", &config.group_name), ("group_member", &config.group_member)];
    if !config.is_member() {
        let set = names.into_iter().chain([cluster, partitions]).find(|(_, value)| !value.is_empty());
        return set.map_or(Ok(()), |(key, _)| refuse(key, "needs group_etcd_endpoints"));
    }
    if !config.group_partitions.is_empty() {
        parse_partitions(&config.group_partitions, config.map_partitions).map_err(|reason| (partitions.0, reason))?;
        if config.group_cluster.is_empty() {
            return refuse(
                partitions.0,
                "needs group_cluster. Groups that divide the partitions among themselves must all set group_cluster \
                 to the same name",
            );
        }
    }
    for (key, name) in names.into_iter().chain(Some(cluster).filter(|(_, name)| !name.is_empty())) {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        if !is_plain || !(1..=64).contains(&name.len()) {
            return refuse(
                key,
                "must be a name of 1 to 64 letters, digits, dots, hyphens and underscores when the server is a group member",
            );
        }
    }
    let is_url = |url: &&String| {
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        address.is_some_and(|address| is_host_and_port(address.trim_end_matches('/')))
    };
    if let Some(url) = config.group_etcd_endpoints.iter().find(|url| !is_url(url)) {
        return Err((
            "group_etcd_endpoints",
            format!("`{url}` is not a URL with a port: use a value such as http://10.0.0.1:2379"),
        ));
    }
    let is_named = |path: &Path| !path.as_os_str().is_empty();
    let has_tls_files = is_named(&config.group_etcd_tls_ca_file) || is_named(&config.group_etcd_tls_certificate_file);
    let is_wildcard = config.grpc_listen.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
    let faults = [
        (config.store != StoreKind::Embedded, "store", "a member of a group needs the embedded store"),
        (
            config.grpc_listen == OFF,
            "grpc_listen",
            "a member of a group needs an address for gRPC, so this key cannot be \"off\"",
        ),
        (
            is_wildcard && config.grpc_advertised.is_empty(),
            "grpc_listen",
            "needs grpc_advertised. Set grpc_advertised to the address that other members use to reach this server",
        ),
        (
            config.durability != Durability::Fsync,
            "durability",
            "must be \"fsync\" in a group, because replication relies on durable writes",
        ),
        (
            config.group_etcd_username.is_empty() == is_named(&config.group_etcd_password_file),
            "group_etcd_password_file",
            "the user name and the password file must be set together",
        ),
        (
            is_named(&config.group_etcd_tls_certificate_file) != is_named(&config.group_etcd_tls_key_file),
            "group_etcd_tls_key_file",
            "the certificate and its private key must be set together",
        ),
        (
            has_tls_files && config.group_etcd_endpoints.iter().any(|url| url.starts_with("http:")),
            "group_etcd_endpoints",
            "the etcd TLS settings require https URLs",
        ),
        (!config.group_lease_ms.is_multiple_of(1000), "group_lease_ms", "must be a whole number of seconds"),
    ];
    if let Some((_, key, reason)) = faults.into_iter().find(|(is_found, ..)| *is_found) {
        return refuse(key, reason);
    }
    in_range("group_in_sync_min", config.group_in_sync_min as u64, 0, 5)?;
    in_range("group_lease_ms", config.group_lease_ms.into(), 2000, 600_000)?;
    in_range("group_lag_ms_max", config.group_lag_ms_max.into(), 200, 10_000)
}
