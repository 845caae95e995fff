//! Solr's answers over HTTP, in JSON and XML.

mod json;
mod outline;
mod sections;
mod tree;
mod xml;

pub(crate) use self::outline::Response;
