//! Finds the primaries of partitions for `ombak map`, where the server of the data directory is a member of a group.

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::CliError;
use super::call::call;
use super::connection::SecurityArgs;
use crate::admin::config::Config;
use crate::admin::control::{ControlRequest, Location, MapPlace, place_of};
use crate::api::grpc::{ClientError, FeedLogin, MapClient};
use crate::domain::atomix::{MapKey, Partition, Partitions};
use crate::domain::printable;
use crate::support::tls::TlsClient;

/// How often a command that waits for a primary asks whether it has a successor.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Primaries<'a> {
    /// One for each partition, or none without a group.
    locations: Vec<Location>,
    security: &'a SecurityArgs,
    config: &'a Config,
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        let text = printable::line(error.to_string());
        let advice = if text.ends_with("please authenticate") { ", with --user and --password-file" } else { "" };
        Self::failed(text + advice)
    }
}

impl<'a> Primaries<'a> {
    pub(super) async fn ask(security: &'a SecurityArgs, config: &'a Config) -> Result<Self, CliError> {
        let locations = call(&config.data_dir, &ControlRequest::GroupLocations).await?;
        Ok(Self { locations, security, config })
    }

    fn partitions(&self) -> Option<Partitions> {
        NonZeroU32::new(self.locations.len().try_into().ok()?).map(Partitions::new)
    }

    /// A client of the primary of a key. `None` if the server of the data directory must answer.
    pub(super) fn of_key(&self, key: &MapKey) -> Result<Option<(MapClient, Partition)>, CliError> {
        let Some(partition) = self.partitions().map(|partitions| partitions.home_of(&key.key)) else { return Ok(None) };
        let location = &self.locations[partition.index()];
        if location.is_own && location.elsewhere.is_none() {
            return Ok(None);
        }
        Ok(Some((self.client(location)?, partition)))
    }

    /// Clients for the partitions of other groups. It is an error if one of them has no primary.
    pub(super) fn of_other_groups(&self) -> Result<Vec<(MapClient, Partition)>, CliError> {
        let all = self.locations.iter().zip(self.partitions().into_iter().flat_map(Partitions::all));
        let foreign = all.filter(|(location, _)| !location.is_own);
        foreign.map(|(location, partition)| Ok((self.client(location)?, partition))).collect()
    }

    /// Runs a call to the primary of a partition. Returns `None` if that primary is replaced before it responds.
    pub(super) async fn unless_replaced<T>(&self, partition: Partition, call: impl Future<Output = T>) -> Option<T> {
        let asked = &self.locations[partition.index()].elsewhere;
        let is_replaced =
            |now: &Location| now.refusal.is_none() || (now.elsewhere.is_some() && now.elsewhere != *asked);
        let replaced = async {
            loop {
                sleep(POLL_INTERVAL).await;
                let now = Self::ask(self.security, self.config).await;
                if now.is_ok_and(|now| now.locations.get(partition.index()).is_some_and(is_replaced)) {
                    return;
                }
            }
        };
        tokio::select! {
            answer = call => Some(answer),
            () = replaced => None,
        }
    }

    /// Hands the keys of a partition to `take`, page by page. Returns `false` as soon as that does.
    pub(super) async fn scan(
        &self,
        (mut client, partition): (MapClient, Partition),
        take: &mut impl FnMut(Vec<MapPlace>) -> Result<bool, CliError>,
    ) -> Result<bool, CliError> {
        let mut after = Bytes::new();
        loop {
            let page = self.unless_replaced(partition, client.keys(partition, after)).await;
            let (keys, next) = page.ok_or_else(|| {
                CliError::failed("the primary changed during the scan: run the command again".to_owned())
            })??;
            let goes_on = take(keys.iter().map(place_of).collect())?;
            if !goes_on || next.is_empty() {
                return Ok(goes_on);
            }
            after = next;
        }
    }

    fn client(&self, location: &Location) -> Result<MapClient, CliError> {
        let Some(primary) = &location.elsewhere else {
            return Err(CliError::failed(location.refusal.clone().unwrap_or_else(|| "there is no primary".to_owned())));
        };
        let files = self.security.tls_files_for(self.config, primary.tls);
        let login = self.security.login()?.map(|login| FeedLogin::new(&login.user, &login.password));
        let tls = files.as_ref().map(TlsClient::new).transpose()?;
        Ok(MapClient::new(primary.address.clone(), tls, login.unwrap_or_default()))
    }
}
