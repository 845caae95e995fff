//! Reads from Riak, and tries again when that fails. It sends no request that writes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use super::plan::Access;
use super::stop::Stop;
use crate::api::pbc::client::{Client, ClientError, Entry, Listing, Login, Request, RpbContent, RpbGetReq, RpbGetResp};
use crate::api::pbc::message::generated::RpbBucketProps;
use crate::api::pbc::message::generated::{RpbGetBucketReq, RpbGetBucketTypeReq, RpbYokozunaIndex};
use crate::backup::spool::Spool;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::quorum::Quorum;
use crate::support::tls::{TlsClient, TlsClientFiles, TlsError};

/// The pause before the first retry. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The room in a reply for what the size of its object does not count.
const REPLY_SPARE_BYTES: usize = 16 * 1024 * 1024;

/// Parts of refusals that no retry changes, each with what to do.
const LASTING: [(&str, &str); 7] = [
    ("Security is enabled", ": log in with --user and --password-file"),
    ("Security not enabled", ": omit the TLS and login options"),
    ("Permission denied", ""),
    ("is not enabled", ": provide the keys with --keys-from"),
    ("Invalid bucket type", ""),
    ("No bucket-type named", ""),
    ("Unknown message code", ""),
];

/// The result of a request, or the reason for its last failure. The import goes on with other requests.
pub(super) type Answer<T> = Result<T, String>;

/// Why one attempt has failed.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("the source did not respond in time")]
    Late,
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl Fault {
    fn advice(&self) -> Option<&'static str> {
        let Self::Client(ClientError::Refused { reason }) = self else { return None };
        LASTING.iter().find(|(part, _)| reason.contains(part)).map(|(_, advice)| *advice)
    }

    fn is_wrong_port(&self) -> bool {
        matches!(self, Self::Client(error) if error.wrong_port().is_some())
    }

    fn is_refusal(&self) -> bool {
        matches!(self, Self::Client(ClientError::Refused { .. }))
    }

    fn text(&self) -> String {
        match self {
            Self::Client(ClientError::Refused { reason }) => {
                format!("the source returned `{reason}`{}", self.advice().unwrap_or_default())
            }
            Self::Client(ClientError::ConnectionRefused { address }) => format!("nothing listens on {address}"),
            Self::Client(error @ ClientError::Frame(_)) => {
                format!(
                    "{error}: check that this is the Protocol Buffers port, and that object_size_bytes_max is large \
                     enough"
                )
            }
            other => other.to_string(),
        }
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, ClientError>>) -> Result<T, Fault> {
    Ok(timeout(limit, call).await.map_err(|_| Fault::Late)??)
}

async fn pause(failures: u32) {
    sleep(PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)).await;
}

/// The ways to log in at the source.
struct Entries {
    usual: Entry,
    /// With TLS: the one for Riak 2, which is tried if a handshake fails.
    old: Option<Entry>,
    /// Whether only that has worked.
    is_old: AtomicBool,
}

impl Entries {
    async fn connect(&self, address: &str) -> Result<Client, ClientError> {
        let Some(old) = &self.old else { return Client::connect_with(address, &self.usual).await };
        if !self.is_old.load(Ordering::Relaxed) {
            match Client::connect_with(address, &self.usual).await {
                Err(ClientError::Tls { cause: TlsError::Handshake(_), .. }) => {}
                connected => return connected,
            }
        }
        let connected = Client::connect_with(address, old).await;
        self.is_old.store(connected.is_ok(), Ordering::Relaxed);
        connected
    }
}

/// A connection to the source, which is made again when it breaks.
pub(super) struct Link {
    access: Access,
    entries: Arc<Entries>,
    /// Whether a copy is removed if the source lacks its object.
    removes: bool,
    reply_bytes_max: usize,
    client: Option<Client>,
    /// Whether the source has left a request unanswered. It may hang as a whole.
    is_suspect: bool,
}

impl Link {
    pub(super) fn new(access: Access, removes: bool, object_bytes_max: usize) -> Result<Self, Stop> {
        let files =
            access.tls.clone().map(|it| TlsClientFiles { authorities: it.authorities, certificate: it.certificate });
        let login = access.login.clone().map(|(user, password)| Login { user, password: Zeroizing::new(password) });
        let reply_bytes_max = object_bytes_max.saturating_add(REPLY_SPARE_BYTES);
        let entry = |tls| Entry { tls, asks_for_tls: true, login: login.clone() };
        let usual = entry(files.as_ref().map(TlsClient::new).transpose()?);
        let old = files.as_ref().map(TlsClient::for_old_erlang).transpose()?.map(|tls| entry(Some(tls)));
        let entries = Arc::new(Entries { usual, old, is_old: AtomicBool::new(false) });
        Ok(Self { access, entries, removes, reply_bytes_max, client: None, is_suspect: false })
    }

    /// One more connection to the same source.
    pub(super) fn another(&self) -> Self {
        Self { access: self.access.clone(), entries: self.entries.clone(), client: None, ..*self }
    }

    async fn connect(&self) -> Result<Client, Fault> {
        let mut client = within(self.access.timeout, self.entries.connect(&self.access.address)).await?;
        client.limit_replies(self.reply_bytes_max);
        if self.is_suspect {
            within(self.access.timeout, client.ping()).await?;
        }
        Ok(client)
    }

    async fn client(&mut self) -> Result<&mut Client, Stop> {
        let mut failures = 0;
        let client = loop {
            let connected = match self.client.take() {
                Some(client) => Ok(client),
                None => self.connect().await,
            };
            match connected {
                Ok(client) => break client,
                Err(fault) if fault.is_wrong_port() => return Err(Stop::Source(fault.text())),
                // A wrong password must not be tried again and again.
                Err(fault) if fault.is_refusal() || failures == self.access.retries => {
                    return Err(Stop::Source(fault.text()));
                }
                Err(_) => failures += 1,
            }
            pause(failures).await;
        };
        self.is_suspect = false;
        Ok(self.client.insert(client))
    }

    /// Notes a failure, and returns whether the request is tried again.
    fn survives(&mut self, fault: &Fault, failures: &mut u32) -> bool {
        if !fault.is_refusal() {
            // Replies to earlier requests may still come.
            (self.client, self.is_suspect) = (None, matches!(fault, Fault::Late));
        }
        *failures += 1;
        *failures <= self.access.retries && fault.advice().is_none()
    }

    pub(super) async fn type_props(&mut self, name: &Bytes) -> Result<Answer<RpbBucketProps>, Stop> {
        self.props(Request::GetBucketType(RpbGetBucketTypeReq { r#type: Some(name.clone()) })).await
    }

    pub(super) async fn bucket_props(&mut self, name: &BucketName) -> Result<Answer<RpbBucketProps>, Stop> {
        let request = RpbGetBucketReq { r#type: type_field(name), bucket: Some(name.bucket.clone()) };
        self.props(Request::GetBucket(request)).await
    }

    async fn props(&mut self, request: Request) -> Result<Answer<RpbBucketProps>, Stop> {
        self.ask(&request, |client, request| Box::pin(client.props(request))).await
    }

    pub(super) async fn search_indexes(&mut self) -> Result<Answer<Vec<RpbYokozunaIndex>>, Stop> {
        self.ask(&(), |client, ()| Box::pin(client.search_indexes())).await
    }

    pub(super) async fn search_schema(&mut self, name: &Bytes) -> Result<Answer<Bytes>, Stop> {
        self.ask(name, |client, name| Box::pin(client.search_schema(name))).await
    }

    /// Makes a call with one reply.
    async fn ask<A, T>(
        &mut self,
        argument: &A,
        call: for<'a> fn(&'a mut Client, &'a A) -> BoxFuture<'a, Result<T, ClientError>>,
    ) -> Result<Answer<T>, Stop> {
        let mut failures = 0;
        loop {
            let fault = match within(self.access.timeout, call(self.client().await?, argument)).await {
                Ok(answer) => return Ok(Ok(answer)),
                Err(fault) if fault.is_wrong_port() => return Err(Stop::Source(fault.text())),
                Err(fault) => fault,
            };
            if !self.survives(&fault, &mut failures) {
                return Ok(Err(fault.text()));
            }
            pause(failures).await;
        }
    }

    /// Lists names, and gives each part to `take`. A retry begins again.
    pub(super) async fn list(
        &mut self,
        listing: Listing,
        take: &mut (dyn FnMut(Vec<Bytes>) -> std::io::Result<()> + Send),
    ) -> Result<Answer<()>, Stop> {
        let (limit, mut failures) = (self.access.listing_timeout, 0);
        let request = listing.request(Some(limit));
        loop {
            let client = self.client().await?;
            let listed = within(limit, async {
                let mut parts = client.call_stream(&request).await?;
                while let Some(page) = parts.next_page().await? {
                    if let Err(error) = take(page.names) {
                        return Ok(Err(error));
                    }
                }
                Ok(Ok(()))
            });
            let fault = match listed.await {
                Ok(taken) => return Ok(Ok(taken?)),
                Err(fault) => fault,
            };
            // Riak may send more parts after an error.
            self.client = None;
            if !self.survives(&fault, &mut failures) {
                return Ok(Err(fault.text()));
            }
            pause(failures).await;
        }
    }

    /// Adds the keys of a bucket to a spool, as the listing of this number, and tells `count` how many they were.
    pub(super) async fn list_keys(
        &mut self,
        (bucket, listing): (&BucketName, u8),
        spool: &mut Spool,
        count: &(dyn Fn(usize) + Sync),
    ) -> Result<Answer<()>, Stop> {
        let mut take = |keys: Vec<Bytes>| {
            count(keys.len());
            keys.iter().try_for_each(|key| spool.push_listed(bucket, key, Some(listing)))
        };
        self.list(Listing::Keys(bucket.clone()), &mut take).await
    }

    fn asks_one(&self) -> bool {
        [Quorum::ONE.0, 1].contains(&self.access.quorum)
    }

    fn get_request(&self, Get { name, is_confirming, .. }: &Get) -> Request {
        let quorum = Some(if *is_confirming { Quorum::QUORUM.0 } else { self.access.quorum });
        Request::Get(RpbGetReq {
            r#type: type_field(&name.bucket),
            bucket: Some(name.bucket.bucket.clone()),
            key: Some(name.key.clone()),
            r: quorum,
            // A fallback node does not have the object, and would say so.
            pr: quorum,
            // A replica without the object must count towards a greater quorum, but must not decide alone.
            notfound_ok: Some(*is_confirming || !self.asks_one()),
            basic_quorum: Some(false),
            timeout: Some(u32::try_from(self.access.timeout.as_millis()).unwrap_or(u32::MAX)),
            ..RpbGetReq::default()
        })
    }
}

/// Releases before 2.0 know no types.
fn type_field(bucket: &BucketName) -> Option<Bytes> {
    (!bucket.is_default_type()).then(|| bucket.bucket_type.clone())
}

struct Get {
    name: ObjectName,
    failures: u32,
    /// Whether one replica has said that there is no object, and a majority is asked now.
    is_confirming: bool,
}

/// Gets that are sent together.
pub(super) struct Gets {
    waiting: VecDeque<Get>,
    sent: VecDeque<Get>,
    /// A broken connection does not show which request broke it. So from then on, they are sent one by one.
    is_careful: bool,
}

impl Gets {
    pub(super) fn new(names: Vec<ObjectName>) -> Self {
        let waiting = names.into_iter().map(|name| Get { name, failures: 0, is_confirming: false }).collect();
        Self { waiting, sent: VecDeque::new(), is_careful: false }
    }

    /// The next answer; `None` after the last one.
    pub(super) async fn next(&mut self, link: &mut Link) -> Result<Option<(ObjectName, Answer<RpbGetResp>)>, Stop> {
        let limit = link.access.timeout;
        loop {
            let mut requests = Vec::new();
            if self.sent.is_empty() {
                let count = self.waiting.len().min(if self.is_careful { 1 } else { usize::MAX });
                self.sent.extend(self.waiting.drain(..count));
                requests.extend(self.sent.iter().map(|get| link.get_request(get)));
                if let Some(failures @ 1..) = self.sent.iter().map(|get| get.failures).max() {
                    pause(failures).await;
                }
            }
            let Some(Get { name, mut failures, is_confirming }) = self.sent.pop_front() else { return Ok(None) };
            let client = link.client().await?;
            let reply = within(limit, async {
                client.send_all(&requests).await?;
                client.receive_get().await
            });
            let fault = match reply.await {
                Ok(reply)
                    if link.removes
                        && link.asks_one()
                        && !is_confirming
                        && reply.content.iter().all(RpbContent::deleted) =>
                {
                    self.waiting.push_back(Get { name, failures: 0, is_confirming: true });
                    continue;
                }
                Ok(reply) => return Ok(Some((name, Ok(reply)))),
                Err(fault) => fault,
            };
            let mut survives = link.survives(&fault, &mut failures);
            if !fault.is_refusal() && !self.is_careful {
                (self.is_careful, survives, failures) = (true, true, failures - 1);
                self.waiting.append(&mut self.sent);
            }
            if !survives {
                return Ok(Some((name, Err(fault.text()))));
            }
            self.waiting.push_back(Get { name, failures, is_confirming });
        }
    }
}
