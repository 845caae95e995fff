//! The resources of URLs, with a file for each.

mod content;
mod counter;
mod datatype;
mod health;
mod index;
mod link;
mod listing;
mod mapred;
mod metrics;
mod object;
mod operation;
mod pages;
mod ping;
mod props;
mod replication;
mod root;
mod search;
mod stats;
mod walk;

use self::listing::{Listed, Names};
use super::ask::Ask;
use super::decide::decide;
use super::error::HttpRefusal;
use super::route::{Form, Route};
use crate::api::http::response::Response;

/// Passes a request to the resource of its URL.
pub(super) async fn dispatch(route: Route, ask: &mut Ask<'_>) -> Result<Response, HttpRefusal> {
    match route {
        Route::Root => decide(root::Root, ask).await,
        Route::Ping => decide(ping::Ping, ask).await,
        Route::Stats => decide(stats::Stats, ask).await,
        Route::Livez => decide(health::Health::Live, ask).await,
        Route::Writez => decide(health::Health::Writable, ask).await,
        Route::Readyz { is_verbose, needs_fresh_data } => {
            decide(health::Health::Ready { is_verbose, needs_fresh_data }, ask).await
        }
        Route::Metrics => decide(metrics::Metrics, ask).await,
        Route::MapReduce => decide(mapred::MapReduce::default(), ask).await,
        Route::Buckets(bucket_type) => decide(Names::new(Listed::Buckets(bucket_type)), ask).await,
        Route::Keys(bucket, form) => decide(Names::new(Listed::Keys(bucket, form)), ask).await,
        Route::Props(bucket, Form::Old) => decide(props::Props::<false>::new(bucket), ask).await,
        Route::Props(bucket, _) => decide(props::Props::<true>::new(bucket), ask).await,
        Route::TypeProps(bucket_type) => decide(props::TypeProps::new(bucket_type), ask).await,
        Route::Object(bucket, key, form) => decide(object::Object::new(bucket, key, form), ask).await,
        Route::Walk(start, steps, form) => decide(walk::Walk::new(start, steps, form), ask).await,
        Route::Index(bucket, index, values) => decide(index::Index::new(bucket, index, values), ask).await,
        Route::Counter(name) => decide(counter::Counter::new(name), ask).await,
        Route::DataType(bucket, key) => decide(datatype::Typed::new(bucket, key), ask).await,
        // The future is large.
        Route::Search(route) => Box::pin(search::dispatch(route, ask)).await,
        Route::Membership => decide(replication::Membership, ask).await,
        Route::Queue => decide(replication::Queue, ask).await,
        Route::Fold(_) => {
            ask.let_in().await?;
            Err(HttpRefusal::Unsupported("anti-entropy folds"))
        }
    }
}
