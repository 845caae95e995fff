//! Ombak's own API: JSON under `/v1`. `endpoints` has the table from which the router, the checks and the OpenAPI
//! document are made.

mod batch_items;
mod batch_results;
mod batches;
mod call;
mod changes;
mod document_parts;
mod endpoints;
mod events;
mod feed_turns;
mod headers;
mod lists;
mod objects;
mod openapi;
mod parameters;
mod parts;
mod props;
mod query;
mod route;
mod schemas;
mod search;
mod search_indexes;
mod search_problems;
mod status;
mod top;
mod transactions;
mod values;
mod watch;
mod writes;

use hyper::StatusCode;
use hyper::header::HeaderName;

use self::call::{Call, require};
use self::endpoints::{Action, Need};
use self::parameters::Parameters;
use self::route::{Route, Target};
use super::api::{Api, Label};
use super::exchange::Exchange;
use super::login::log_in;
use super::problem::Problem;
use super::request::Head;
use super::response::{self, Response, set};
use crate::api::riak::search::index_place;
use crate::domain::precondition::Version;
use crate::engine::{Engine, Guarantees};
use crate::security::Access;
use crate::support::receipt::Receipt;
use crate::support::telemetry::clients::Running;

pub(super) use self::call::{Shared, V1};

/// The beginning of all paths.
pub(super) const V1_PATH: &str = "/v1";
/// The Unix time by which idempotency keys expire.
const TIME: HeaderName = HeaderName::from_static("ombak-time");

impl Api for V1 {
    type Route = Route;
    type Error = Problem;
    const EXPOSED_HEADERS: &'static str = "Allow, ETag, Idempotent-Replayed, Ombak-Time";

    fn route(&self, head: &Head) -> Route {
        Route::of(head)
    }

    fn engine(&self) -> Option<&Engine> {
        Some(&self.shared.engine)
    }

    fn label<'a>(_: &Head, route: &'a Route) -> Label<'a> {
        route.label()
    }

    async fn answer(
        &self,
        route: &Route,
        mut exchange: Exchange<'_>,
        receipt: &mut Receipt,
    ) -> Result<Response, Problem> {
        let answered = self.carry_out(route, &mut exchange, receipt).await;
        if answered.is_err() {
            exchange.skip_body().await;
        }
        answered
    }

    fn add_headers(&self, response: &mut Response) {
        let headers = response.headers_mut();
        set(headers, "cache-control", "no-store");
        set(headers, "x-content-type-options", "nosniff");
        set(headers, "content-security-policy", "sandbox; default-src 'none'");
        // A proxy may replace `Date` with its own time.
        headers.insert(TIME, self.shared.engine.key_time().as_secs().into());
    }
}

impl V1 {
    async fn carry_out(
        &self,
        route: &Route,
        exchange: &mut Exchange<'_>,
        receipt: &mut Receipt,
    ) -> Result<Response, Problem> {
        let Target { endpoint, name, member } = route.target()?;
        let (head, server) = (exchange.head, exchange.server);
        let mut access = Access::unlimited();
        if endpoint.need != Need::Nothing {
            server.guests.check_origin(head)?;
            if let Some(logins) = server.logins.as_ref().filter(|logins| logins.are_asked_for()) {
                access = log_in(logins, server.guests.is_secure, head).await?;
                exchange.note_user(access.user());
            } else {
                access = server.admit_anonymous(head);
            }
            exchange.at_work.let_in();
        }
        match endpoint.need {
            Need::OnIndex(permission) => access.require(permission, index_place(member))?,
            need => require(&access, need, name)?,
        }
        let parameters = Parameters::read(head, endpoint.parameters)?;
        if endpoint.configures() {
            headers::refuse_guarantees(head)?;
            // A standby's settings may be outdated, so it also refuses a request that would change nothing there.
            self.shared.engine.buckets().check_writable()?;
        }
        let asked = if endpoint.writes() { headers::of_write(head)? } else { headers::of_read(head) };
        let guarantees = &Guarantees {
            ignores_absent: parameters.ignores_absent,
            is_final: parameters.is_final,
            infers_context: true,
            ..asked
        };
        if !endpoint.is_of_server() {
            exchange.admit().await;
        }
        if matches!(
            endpoint.action,
            Action::Keys | Action::Index | Action::Query | Action::Search | Action::GetMany | Action::WriteMany
        ) {
            receipt.memory.mark_bulk();
        }
        if matches!(endpoint.action, Action::Watch | Action::Changes | Action::Top) {
            exchange.at_work.running.iter().for_each(Running::hide);
        }
        let engine = &self.shared.engine;
        let call = Call { api: self, engine, name, member, parameters, guarantees, access, exchange, receipt };
        let response = match endpoint.action {
            Action::Document => Ok(response::json(StatusCode::OK, openapi::document())),
            Action::Status => Ok(status::status(&call)),
            Action::Top => Ok(Box::pin(top::top(call)).await),
            Action::Types => lists::types(&call),
            Action::Buckets => lists::buckets(call).await,
            Action::Keys => lists::keys(call).await,
            Action::Index => Box::pin(lists::index(call)).await,
            Action::Query => Box::pin(query::query(call)).await,
            Action::Changes => Box::pin(changes::changes(call)).await,
            Action::Search => Box::pin(search::search(call)).await,
            Action::SearchProblems => Box::pin(search_problems::list(call)).await,
            Action::SearchIndexes => search_indexes::list(&call),
            Action::CreateSearchIndex => Box::pin(search_indexes::create(call)).await,
            Action::DeleteSearchIndex => Box::pin(search_indexes::delete(call)).await,
            Action::Props => Box::pin(props::props(call)).await,
            Action::SetProps => Box::pin(props::set(call)).await,
            Action::ResetProps => Box::pin(props::reset(call)).await,
            Action::GetMany => Box::pin(batches::get(call)).await,
            Action::WriteMany => Box::pin(batches::write(call)).await,
            Action::Get => objects::get(call).await,
            Action::Put => objects::put(call).await,
            Action::Update => objects::update(call).await,
            Action::Delete => objects::delete(call).await,
            Action::Value if call.parameters.as_document => Box::pin(document_parts::value(call)).await,
            Action::Fields if call.parameters.as_document => Box::pin(document_parts::names(call)).await,
            Action::Count if call.parameters.as_document => Box::pin(document_parts::count(call)).await,
            Action::Value => parts::value(call).await,
            Action::Fields => parts::fields(call).await,
            Action::Members => parts::members(call).await,
            Action::Member => parts::member(call).await,
            Action::Count => parts::count(call).await,
            Action::Watch => watch::watch(call).await,
        }?;
        if guarantees.preconditions.is_empty() || endpoint.writes() || endpoint.action == Action::Get {
            return Ok(response);
        }
        // A part goes by the tag of its object. That never comes back, so a match now has held during the read too.
        let version = match endpoint.is_of_object() {
            true => Some(engine.get_head(name, receipt).await?)
                .filter(|view| !view.is_deleted())
                .map(|view| view.version(name)),
            false => Some(Version::default()),
        };
        Ok(headers::not_modified(head, &guarantees.preconditions, version.as_ref())?.unwrap_or(response))
    }
}
