//! The change feed of a bucket: a page, a long poll, or server-sent events.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::call::{Call, Shared};
use super::endpoints::{LIST, READ};
use super::events::{self, CHECK_INTERVAL, EVENT_STREAM, Rights};
use super::lists::PAGE_BYTES_MAX;
use super::parameters::Parameters;
use super::values::Values;
use crate::api::http::api::ApiError;
use crate::api::http::body::{Source, afforded};
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::text::push_bytes;
use crate::api::riak::Switch;
use crate::domain::feed::Token;
use crate::engine::{Absence, ChangeFeed, Page, Since};
use crate::support::budget::{Allowance, SMALL_BYTES_MAX};
use crate::support::receipt::Receipt;
use crate::support::telemetry::request::Severity;

/// A page of up to this size needs no memory of the budget.
const FREE_BYTES_MAX: usize = 8 * 1024;
/// The keys, and the bytes of values, after which a page ends while the budget is used up.
const SHORT_PAGE: (usize, usize) = (24, 2048);

pub(super) async fn changes(call: Call<'_, '_>) -> Result<Response, Problem> {
    let Call { api, engine, name, parameters: asked, access, exchange, receipt, .. } = call;
    let is_stream = exchange.head.text("accept").is_some_and(|accepted| accepted.to_lowercase().contains(EVENT_STREAM));
    if is_stream && !asked.wait.is_zero() {
        return Err(Problem::new(
            Code::MALFORMED,
            "`wait_ms` cannot be used with an event stream, which stays open indefinitely",
        ));
    }
    let rights = Rights { name: name.detached(), access };
    check(&rights, &asked)?;
    // A browser that connects again repeats its first URL.
    let last_event = exchange.head.header("last-event-id").filter(|id| !id.is_empty());
    let since = since(last_event.as_deref().or(asked.since.as_deref()))?;
    let starts_now = matches!(since, Since::Now);
    let feed = exchange.idle(engine.change_feed(rights.name.bucket.clone(), asked.prefix.clone(), since)).await?;
    if feed.token().cursor.listed.is_some() {
        api.shared.service.check(Switch::StreamListKeys).map_err(|off| {
            Problem::new(Code::DISABLED, format_args!("{off}; use `since=now` to skip the initial key listing"))
        })?;
    }
    let _watcher = (is_stream || !asked.wait.is_zero()).then(|| api.shared.watches.admit()).transpose()?;
    // If the answer is lost, the client needs its old token again.
    let wait = asked.wait.min(engine.changes_retention(&name.bucket).unwrap_or_default() / 2);
    let (shared, stopping, deadline) = (api.shared.clone(), api.stopping.clone(), Instant::now() + wait);
    let mut reader = Reader { shared, feed, asked, rights, stopping, is_stream, has_more: true, _watcher };
    if is_stream {
        // Until the client has a token, a reconnect would repeat `since=now` and skip changes.
        let first = Some(if starts_now {
            position_event(reader.feed.token()).into()
        } else {
            exchange.idle(reader.events(Duration::ZERO)).await?
        });
        return Ok(events::stream(Events { first, reader: Some(reader) }));
    }
    loop {
        let (has_changes, json) = Box::pin(reader.next(receipt)).await?;
        if has_changes || exchange.at_work.has_client_ended() || !exchange.idle(reader.wait(deadline)).await {
            return Ok(response::json(StatusCode::OK, json));
        }
    }
}

fn check(rights: &Rights, asked: &Parameters) -> Result<(), Problem> {
    rights.check(LIST)?;
    if asked.values { rights.check(READ) } else { Ok(()) }
}

fn since(text: Option<&[u8]>) -> Result<Since, Problem> {
    match text {
        None => Ok(Since::Start),
        Some(b"now") => Ok(Since::Now),
        Some(text) => Token::decode(text).map(Since::Token).ok_or_else(|| {
            Problem::new(
                Code::MALFORMED,
                "invalid token: pass either `now` or the value of the `next` field from an earlier change feed \
                 response",
            )
        }),
    }
}

/// What has become of the keys of a page.
enum Changes {
    Deleted(Vec<bool>),
    Values(Values),
}

impl Changes {
    /// The places of the keys to report, each with the reason why it has no object.
    fn reported(&self, page: &Page) -> Vec<(usize, Option<Absence>)> {
        let is_absent = |at: usize| match self {
            Self::Deleted(are_deleted) => are_deleted[at],
            Self::Values(values) => values.items[at].1,
        };
        let change = |at: usize| Some((at, if is_absent(at) { Some(page.absence(at)?) } else { None }));
        (0..page.keys.len()).filter_map(change).collect()
    }

    fn push(&self, json: &mut Vec<u8>, page: &Page, (at, absence): (usize, Option<Absence>)) {
        match self {
            Self::Deleted(_) => {
                json.extend(b"{\"key\":");
                push_bytes(json, &page.keys[at]);
            }
            Self::Values(values) => {
                let (place, _) = &values.items[at];
                // A change is one line. A JSON document can have line ends only as white space.
                let unclosed = values.json[place.start..place.end - 1].iter();
                json.extend(unclosed.map(|&byte| if matches!(byte, b'\n' | b'\r' | b'\t') { b' ' } else { byte }));
            }
        }
        json.extend_from_slice(match absence {
            None => b",\"deleted\":false}",
            Some(Absence::Deleted) => b",\"deleted\":true}",
            Some(Absence::Expired) => b",\"deleted\":true,\"expired\":true}",
        });
    }

    fn json(self, page: &Page, next: &Token) -> Vec<u8> {
        let mut json = b"{\"changes\":[".to_vec();
        for (number, change) in self.reported(page).into_iter().enumerate() {
            json.extend((number > 0).then_some(b','));
            self.push(&mut json, page, change);
        }
        json.extend(format!("],\"next\":\"{}\",\"more\":{}}}\n", next.encode(), page.has_more).bytes());
        json
    }

    fn events(self, page: &Page, next: &Token) -> Vec<u8> {
        let reported = self.reported(page);
        let Some(&(last, _)) = reported.last() else { return position_event(next) };
        let mut text = Vec::new();
        for (at, absence) in reported {
            text.extend(b"event: change\ndata: ");
            self.push(&mut text, page, (at, absence));
            text.push(b'\n');
            if at < last {
                push_id(&mut text, &Token { cursor: page.cursors[at].clone(), ..*next });
            }
        }
        push_id(&mut text, next);
        text
    }
}

struct Reader {
    shared: Arc<Shared>,
    feed: ChangeFeed,
    asked: Parameters,
    rights: Rights,
    stopping: CancellationToken,
    is_stream: bool,
    has_more: bool,
    _watcher: Option<OwnedSemaphorePermit>,
}

impl Reader {
    /// Whether the next page has changes, and its text. The receipt has its memory.
    async fn next(&mut self, receipt: &mut Receipt) -> Result<(bool, Vec<u8>), Problem> {
        let (shared, limit) = (self.shared.clone(), self.asked.limit);
        let full = (limit, if self.is_stream { SMALL_BYTES_MAX } else { PAGE_BYTES_MAX });
        let short = (limit.min(SHORT_PAGE.0), SHORT_PAGE.1);
        let turn = shared.feed_turns.prompt.acquire().await;
        for size in [full, short] {
            receipt.memory = Allowance::new(&shared.engine.budget().answers, Duration::ZERO);
            if size == full {
                receipt.memory.mark_bulk();
            }
            if size == short || receipt.memory.try_make_room(SMALL_BYTES_MAX + 1) {
                match self.read(size, receipt).await {
                    Err(problem) if matches!(problem.severity(), Severity::Limit) => {}
                    read => return read,
                }
            }
        }
        receipt.memory = Allowance::default();
        drop(turn);
        let _turn = shared.feed_turns.patient.acquire().await;
        self.read(short, receipt).await
    }

    /// Reads a page of a given size. After an error, the reader is where it was.
    async fn read(
        &mut self,
        (limit, bytes_max): (usize, usize),
        receipt: &mut Receipt,
    ) -> Result<(bool, Vec<u8>), Problem> {
        let mut page = self.feed.page(limit, receipt).await?;
        let changes = if self.asked.values {
            let values =
                Values::read_for(&self.shared, (&self.rights.name, &self.asked), &page.keys, bytes_max, receipt)
                    .await?;
            page.truncate(values.count);
            Changes::Values(values)
        } else {
            Changes::Deleted(self.feed.are_deleted(&page.keys).await?)
        };
        let mut feed = self.feed.clone();
        feed.confirm(&page).await?;
        let has_changes = !changes.reported(&page).is_empty();
        let mut text =
            if self.is_stream { changes.events(&page, feed.token()) } else { changes.json(&page, feed.token()) };
        text.shrink_to_fit();
        if text.len() <= FREE_BYTES_MAX {
            receipt.memory.release();
        } else {
            receipt.memory.recount();
            // Less than this would not be reserved.
            self.shared.engine.afford(text.len().max(SMALL_BYTES_MAX + 1), receipt).await?;
        }
        (self.feed, self.has_more) = (feed, page.has_more);
        check(&self.rights, &self.asked).map(|()| (has_changes, text))
    }

    /// Waits for a reason to read again. Returns `false` if the deadline had passed, or the server stops.
    async fn wait(&self, deadline: Instant) -> bool {
        let now = Instant::now();
        if now < deadline && !self.has_more {
            tokio::select! {
                () = self.stopping.cancelled() => {}
                () = self.feed.wait() => {}
                () = sleep_until(deadline.min(now + CHECK_INTERVAL)) => {}
            }
        }
        now < deadline && !self.stopping.is_cancelled()
    }

    /// The events of the next page with changes. If none comes in time, this is a `position` event.
    async fn events(&mut self, patience: Duration) -> Result<Bytes, Problem> {
        let (deadline, mut receipt) = (Instant::now() + patience, Receipt::default());
        let text = loop {
            let may_go_on = self.wait(deadline).await;
            // The future is large, and a stream mostly rests.
            let (has_changes, text) = Box::pin(self.next(&mut receipt)).await?;
            if has_changes || !may_go_on || Instant::now() >= deadline {
                break text;
            }
        };
        if text.len() <= FREE_BYTES_MAX {
            return Ok(text.into());
        }
        let memory = receipt.memory.settle(&self.shared.engine.budget().answers, text.len()).await;
        Ok(afforded(text.into(), memory))
    }
}

/// An event that only carries a token. npm's `eventsource` 4 ignores the id of an event that has no data field. The
/// field has no colon, so that clients which parse every `data:` line as a change skip it.
fn position_event(token: &Token) -> Vec<u8> {
    let mut text = b"event: position\ndata\n".to_vec();
    push_id(&mut text, token);
    text
}

/// Ends an event.
fn push_id(text: &mut Vec<u8>, token: &Token) {
    ["id: ", &token.encode(), "\n\n"].iter().for_each(|part| text.extend_from_slice(part.as_bytes()));
}

struct Events {
    first: Option<Bytes>,
    /// `None` after an error.
    reader: Option<Reader>,
}

impl Source for Events {
    async fn next(&mut self, failure: &mut Option<String>) -> io::Result<Option<Bytes>> {
        let goes_on = |reader: &&mut Reader| self.first.is_none() && !reader.stopping.is_cancelled();
        let Some(reader) = self.reader.as_mut().filter(goes_on) else { return Ok(self.first.take()) };
        Ok(Some(reader.events(CHECK_INTERVAL).await.unwrap_or_else(|problem| {
            self.reader = None;
            events::error(&problem, failure)
        })))
    }
}
