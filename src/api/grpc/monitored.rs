//! Shows the requests of `MapService` to monitors and `ombak top`. Only their functions have them decoded.

use std::sync::Arc;

use parking_lot::Mutex;
use tonic::Request;

use super::generated::atomix::pb::headers::RequestHeader;
use super::generated::atomix::pb::map::Value;
use super::header;
use crate::support::telemetry::monitor::{Sighting, cut};
use crate::support::telemetry::top::busiest;

const VALUE_BYTES_MAX: usize = 100;

/// A request has this extension while there are monitors.
#[derive(Clone, Default)]
pub(super) struct Monitored(Arc<Mutex<Option<Sighting>>>);

impl Monitored {
    /// What was [noted](note), or else a request without names.
    pub(super) fn take(&self) -> Sighting {
        let noted = self.0.lock().take();
        noted.unwrap_or_else(|| Sighting::of(None, None, true, String::new))
    }
}

/// The header, key and value of a request.
type Parts<'a> = (&'a Option<RequestHeader>, &'a String, &'a Option<Value>);

pub(super) fn note<T>(request: &Request<T>, parts: fn(&T) -> Parts<'_>) {
    let (header, key, value) = parts(request.get_ref());
    if busiest::is_on() {
        let (_, map) = header::parse(header.clone());
        busiest::count_atomix(&map.primitive_namespace, &map.primitive_name, key.as_bytes());
    }
    let Some(Monitored(noted)) = request.extensions().get() else { return };
    let (partition, map) = header::parse(header.clone());
    let (namespace, name, short) =
        (&map.primitive_namespace[..], &map.primitive_name[..], |bytes| cut(bytes, VALUE_BYTES_MAX));
    let text = || {
        let value =
            value.as_ref().map(|Value { value, version }| format!(",value:{:?},version:{version}", short(value)));
        let (namespace, name, key) = (short(namespace), short(name), short(key.as_bytes()));
        format!("namespace:{namespace:?},name:{name:?},partition:{partition},key:{key:?}{}", value.unwrap_or_default())
    };
    *noted.lock() = Some(Sighting::of(Some((namespace, name)), Some(key.as_bytes()), true, text));
}
