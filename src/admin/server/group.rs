//! Makes the server a member of the group that the configuration names.

use std::net::SocketAddr;
use std::time::Duration;

use super::error::ServerError;
use super::guard::named;
use crate::admin::config::{Settings, parse_partitions};
use crate::api::grpc;
use crate::domain::atomix::PartitionSet;
use crate::engine::atomix::Maps;
use crate::group::{self, EtcdOptions, Group, GroupOptions, Rules, Running, Share};
use crate::security::Logins;
use crate::support::sorting::CollectTree;
use crate::support::text_file;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// Reads the files for etcd. A server without a group has none.
pub(super) fn etcd_options(settings: &Settings) -> Result<Option<EtcdOptions>, ServerError> {
    let config = &settings.config;
    if !config.is_member() {
        return Ok(None);
    }
    let login = named(&config.group_etcd_password_file).map(|path| {
        let unread =
            |cause| ServerError::Group(format!("cannot read group_etcd_password_file {}: {cause}", path.display()));
        text_file::read_secret(&path).map(|password| (config.group_etcd_username.clone(), password)).map_err(unread)
    });
    let certificate = named(&config.group_etcd_tls_certificate_file).zip(named(&config.group_etcd_tls_key_file));
    let tls = TlsClientFiles { authorities: named(&config.group_etcd_tls_ca_file), certificate };
    if tls != TlsClientFiles::default() {
        TlsClient::new(&tls)?;
    }
    Ok(Some(EtcdOptions { endpoints: config.group_etcd_endpoints.clone(), login: login.transpose()?, tls }))
}

/// `listening` is the address for gRPC.
pub(super) async fn open(
    settings: &Settings,
    maps: Option<&Maps>,
    etcd: Option<EtcdOptions>,
    listening: Option<SocketAddr>,
) -> Result<Option<Group>, ServerError> {
    let config = &settings.config;
    let Some(maps) = maps else { return Ok(None) };
    let Some((etcd, listening)) = etcd.zip(listening) else {
        group::note_start_alone(maps).await.map_err(|error| ServerError::Group(error.to_string()))?;
        return Ok(None);
    };
    let cluster = Some(config.group_cluster.clone()).filter(|name| !name.is_empty());
    let partitions = match &config.group_partitions[..] {
        "" => PartitionSet::all(maps.partitions()),
        text => {
            parse_partitions(text, config.map_partitions).map_err(|why| unfit(settings, &why))?.into_iter().collect()
        }
    };
    let is_part = partitions != PartitionSet::all(maps.partitions());
    let limits = [
        ("map_key_size_bytes_max", config.map_key_size_bytes_max),
        ("map_name_size_bytes_max", config.map_name_size_bytes_max),
        ("map_value_size_bytes_max", config.map_value_size_bytes_max),
    ];
    let rules = Rules {
        share: cluster.clone().filter(|_| is_part).map(|cluster| Share { cluster, partitions }),
        limits: limits.into_iter().map(|(key, bytes)| (key.to_owned(), bytes)).collect_tree(),
        name: config.group_member.clone(),
        address: if config.grpc_advertised.is_empty() { listening.to_string() } else { config.grpc_advertised.clone() },
        tls: named(&config.tls_certificate_file).is_some(),
        in_sync_min: config.group_in_sync_min,
        lag_max: Duration::from_millis(config.group_lag_ms_max.into()),
    };
    let lease = Duration::from_millis(config.group_lease_ms.into());
    let options = GroupOptions { name: config.group_name.clone(), cluster, rules, lease, etcd };
    Group::open(maps.clone(), options).await.map(Some).map_err(|reason| unfit(settings, &reason))
}

pub(super) fn run(settings: &Settings, group: &Group, logins: Logins) -> Running {
    let config = &settings.config;
    let certificate = named(&config.tls_certificate_file).zip(named(&config.tls_key_file));
    let files = TlsClientFiles { authorities: named(&config.tls_ca_file), certificate };
    group.run(grpc::dial(files, logins, config.grpc_message_size_bytes_max))
}

/// Resolves if the server cannot be a member.
pub(super) async fn failed(settings: &Settings, running: Option<&mut Running>) -> ServerError {
    match running {
        Some(running) => unfit(settings, &running.failed().await),
        None => std::future::pending().await,
    }
}

fn unfit(settings: &Settings, reason: &str) -> ServerError {
    ServerError::Group(format!("cannot join the group {}: {reason}", settings.config.group_name))
}

/// What a member prints at its start.
pub(super) fn announcement(settings: &Settings) -> Option<String> {
    let config = &settings.config;
    let objects = match config.group_local_objects {
        true => "Riak's objects stay on this member, and are not replicated",
        false => "Riak's requests are not served without group_local_objects. A group replicates only Atomix maps",
    };
    let share = match (&config.group_cluster[..], &config.group_partitions[..]) {
        ("", _) => String::new(),
        (cluster, "") => format!(", with all partitions of the cluster {cluster}"),
        (cluster, partitions) => format!(", with the partitions {partitions} of the cluster {cluster}"),
    };
    let (member, group) = (&config.group_member, &config.group_name);
    config.is_member().then(|| format!("member {member} of the group {group}{share}; {objects}"))
}
