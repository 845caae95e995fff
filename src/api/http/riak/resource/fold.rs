//! Folds over the data of Riak's anti-entropy. This server has no such data, so it answers like a Riak node without
//! any.

use std::fmt::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::StatusCode;

use crate::api::http::response::{self, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::Refusal;
use crate::api::http::riak::fold::{Fold, Told};
use crate::api::http::riak::negotiate::Chosen;
use crate::api::http::riak::parameter::{integer, printed};

/// The names of the tree sizes, with the number of branches.
const SIZES: [(&str, usize); 6] =
    [("xxsmall", 16), ("xsmall", 64), ("small", 256), ("medium", 1024), ("large", 4096), ("xlarge", 16384)];

/// The hash of a branch without keys, and the compressed form of such a branch.
const NO_HASH: [u8; 4] = [0; 4];
const NO_BRANCH: &str = "eJwDAAAAAAE=";

/// A fold without any data.
pub(super) struct Empty(pub(super) Fold);

impl Empty {
    /// The number of branches in the requested tree. `None` if the size is unknown.
    fn branches(&self) -> Option<usize> {
        SIZES.iter().find(|(name, _)| self.0.argument == *name).map(|(_, branches)| *branches)
    }
}

impl Resource for Empty {
    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        let Fold { told, argument, .. } = &self.0;
        let is_number = integer(argument).is_some_and(|number| number > 0);
        let wants_filter = matches!(told, Told::Branches | Told::Clocks) && ask.head.parameter("filter").is_none();
        let of_number = |what| format!("{what}. Value {} invalid", printed(argument));
        let fault = match told {
            Told::Root | Told::Branches | Told::Clocks if !is_number => {
                format!("Cached tree request invalid nval {}", printed(argument))
            }
            Told::Branches if wants_filter => "Filter query param required for branch aae fold".to_owned(),
            Told::Clocks if wants_filter => "Filter query param required for keysclocks aae fold".to_owned(),
            Told::Tree if self.branches().is_none() => format!("Invalid treesize {}", printed(argument)),
            Told::Siblings if !is_number => of_number("sibling_count requires integer for count"),
            Told::Sizes if !is_number => of_number("object_size requires integer for size"),
            _ => return Ok(()),
        };
        Err(Refusal::malformed(fault))
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        if let Some(bucket) = &self.0.bucket {
            ask.props(bucket)?;
        }
        Ok(Some(Found::default()))
    }

    async fn answer(self, _ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        let result = match self.0.told {
            Told::Root => r#"{"root":[]}"#,
            Told::Branches => r#"{"branches":[]}"#,
            Told::Clocks | Told::ClocksOfBucket => r#"{"keys-clocks":[]}"#,
            Told::Siblings | Told::Sizes | Told::Tombs | Told::Buckets => r#"{"results":[]}"#,
            Told::Stats => r#"{"total_count":0,"total_size":0,"sizes":[],"siblings":[]}"#,
            Told::Sent | Told::Removed => r#"{"dispatched_count":0}"#,
            Told::Tree => return Ok(response::json(StatusCode::OK, tree(self.branches().unwrap_or_default()))),
        };
        Ok(response::json(StatusCode::OK, result))
    }
}

/// A hash tree without keys.
fn tree(branches: usize) -> String {
    let mut tree = format!("{{\"tree\":{{\"level1\":\"{}\",\"level2\":{{", BASE64.encode(NO_HASH.repeat(branches)));
    for branch in 0..branches {
        let between = if branch > 0 { "," } else { "" };
        // Writes to memory never fail.
        let _ = write!(tree, "{between}\"{branch}\":\"{NO_BRANCH}\"");
    }
    tree + "}}}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_has_all_of_its_branches() {
        let tree: serde_json::Value = serde_json::from_str(&tree(16)).unwrap();
        assert_eq!(BASE64.decode(tree["tree"]["level1"].as_str().unwrap()).unwrap(), [0; 64]);
        let branches = tree["tree"]["level2"].as_object().unwrap();
        assert!(branches.len() == 16 && branches.contains_key("15"));
    }
}
