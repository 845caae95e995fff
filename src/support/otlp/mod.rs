//! Job: sends the spans of requests to a collector, with OTLP over gRPC.
//! Knows: the names and fields of these spans, and TLS.
//! Must not know: what a request does, and who else listens to the spans.

mod layer;
mod sending;

use std::path::PathBuf;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::SpanExporter as _;
use thiserror::Error;
use tonic::transport::{self, Endpoint};
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::registry::LookupSpan;

use self::layer::SpanLayer;
use crate::support::telemetry::work::REQUEST;
use crate::support::tls::{TlsClient, TlsClientFiles, TlsError};

pub(crate) use self::sending::Sending;

/// A connection to the collector is given up after this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A message that the collector has not answered after this time has failed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The collector, and the share of requests that it gets spans of.
#[derive(Clone, Debug)]
pub(crate) struct OtlpOptions {
    /// The collector's URL, with `http` or `https`.
    pub endpoint: String,
    /// The file with the authorities that may have signed the collector's certificate. `None` means those that the
    /// system trusts.
    pub authorities: Option<PathBuf>,
    /// Of the requests that are part of no trace, one in this many begins a trace. At least 1.
    pub sample_one_in: u32,
    /// The name by which the collector tells this server from others.
    pub server_name: String,
}

/// Why no spans can be sent.
#[derive(Debug, Error)]
pub(crate) enum OtlpError {
    /// The endpoint is no URL.
    #[error("otlp_endpoint `{endpoint}` cannot be used: {cause}")]
    Endpoint {
        /// The URL.
        endpoint: String,
        /// The reason.
        cause: transport::Error,
    },
    /// The authorities cannot be read.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// An environment variable of OpenTelemetry has an invalid value.
    #[error("cannot send spans: {0}")]
    Exporter(#[from] ExporterBuildError),
}

/// Makes a layer that listens to the spans of requests, and starts to send them. This must run inside a tokio runtime.
/// It does not wait for the collector, which may start later.
pub(crate) fn start<S>(options: OtlpOptions) -> Result<(impl Layer<S>, Sending), OtlpError>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let OtlpOptions { endpoint: url, authorities, sample_one_in, server_name } = options;
    let endpoint = Endpoint::from_shared(url.clone());
    let endpoint = endpoint.map_err(|cause| OtlpError::Endpoint { endpoint: url.clone(), cause })?;
    let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).timeout(ANSWER_TIMEOUT);
    let channel = if url.starts_with("https:") {
        let tls = TlsClient::new(&TlsClientFiles { authorities, certificate: None })?;
        endpoint.connect_with_connector_lazy(tls.connector())
    } else {
        endpoint.connect_lazy()
    };
    let mut exporter = SpanExporter::builder().with_tonic().with_channel(channel).build()?;
    exporter.set_resource(&resource(server_name));
    let (spans, sending) = sending::start(exporter);
    let requests = Targets::new().with_target(REQUEST, LevelFilter::DEBUG);
    Ok((SpanLayer::new(spans, sample_one_in).with_filter(requests), sending))
}

/// The attributes of this server. `OTEL_RESOURCE_ATTRIBUTES` overrides them, and `OTEL_SERVICE_NAME` overrides both.
fn resource(server_name: String) -> Resource {
    let defaults = [
        KeyValue::new("service.name", "ombak"),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.instance.id", server_name),
    ];
    let name = std::env::var("OTEL_SERVICE_NAME").ok().filter(|name| !name.is_empty());
    let resource = Resource::builder().with_attributes(defaults).with_detector(Box::new(EnvResourceDetector::new()));
    resource.with_attributes(name.map(|name| KeyValue::new("service.name", name))).build()
}
