//! The resources of Riak Search.

mod extract;
mod index;
mod query;
mod schema;

use crate::api::http::response::Response;
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::decide;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::route::SearchRoute;

pub(super) async fn dispatch(route: SearchRoute, ask: &mut Ask<'_>) -> Result<Response, HttpRefusal> {
    let search = ask.api.search.clone().ok_or(HttpRefusal::NoResource)?;
    match route {
        SearchRoute::Query(index) => decide(query::Query { search, index }, ask).await,
        SearchRoute::Indexes => decide(index::Indexes(search), ask).await,
        SearchRoute::Index(name) => decide(index::Index { search, name }, ask).await,
        SearchRoute::Schema(name) => decide(schema::Schema { search, name }, ask).await,
        SearchRoute::Extract => decide(extract::Extract, ask).await,
    }
}
