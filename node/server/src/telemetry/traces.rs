//! Exports traces over OTLP if a collector is configured.
//!
//! * `variables`: the `OTEL_*` variables; `settings`: their combination with `[telemetry]`
//! * `exporter`: the connection to the collector
//! * `links`: links from spans to the trace contexts of messages, and sampling

mod exporter;
mod links;
mod settings;
mod variables;

use std::ffi::OsString;

use kontiki_gateway::tls::CertificateFile;
use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{BatchConfigBuilder, BatchSpanProcessor, SdkTracerProvider};
use tracing::{Level, Span, Subscriber};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::registry::LookupSpan;

use self::exporter::Exporter;
use self::links::LinkingTracer;
use self::settings::{Sampling, Settings};
use self::variables::Variables;
use crate::config::TelemetryOptions;

/// The `tracing` target of request spans. It is separate, so that these spans cost nothing unless
/// it is enabled.
const TARGET: &str = "kontiki::request";

/// A running trace exporter.
#[derive(Debug)]
pub struct Traces {
    provider: SdkTracerProvider,
    sampling: Sampling,
    /// The collector's protocol, host and port, without any credentials in its URL.
    pub collector: String,
    /// The configured certificates, for the expiry metric.
    pub certificates: Vec<CertificateFile>,
}

impl Traces {
    /// Starts the exporter, if a usable one is configured. Also returns the warnings to log.
    /// `lookup` reads an environment variable.
    pub fn start(
        options: &TelemetryOptions,
        node: u32,
        lookup: &dyn Fn(&str) -> Option<OsString>,
    ) -> (Option<Self>, Vec<String>) {
        let mut variables = Variables::new(lookup);
        let started = Settings::resolve(options, &mut variables).and_then(|settings| {
            let started =
                settings.map(|settings| Self::new(settings, node, &variables)).transpose();
            started.map_err(|error| kontiki_text::mask_urls(&format!("{error:#}")))
        });
        let traces = started.unwrap_or_else(|reason| {
            variables.warnings.push(format!("not exporting traces: {reason}"));
            None
        });
        (traces, variables.warnings)
    }

    fn new(settings: Settings, node: u32, variables: &Variables<'_>) -> anyhow::Result<Self> {
        let Settings { collector, sampling, timeout, queue_max, batch_max, delay, resource } =
            settings;
        let exporter = Exporter::new(&collector, timeout)?;
        let batches = BatchConfigBuilder::default()
            .with_max_queue_size(queue_max)
            .with_max_export_batch_size(batch_max)
            .with_scheduled_delay(delay)
            .build();
        let processor = BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
        let resource = Resource::builder_empty()
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_service_name("kontiki")
            .with_attributes([
                KeyValue::new("service.instance.id", node.to_string()),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            ])
            .with_attributes(resource.into_iter().map(|(key, value)| KeyValue::new(key, value)))
            .build();
        let provider = SdkTracerProvider::builder()
            .with_span_processor(processor)
            .with_sampler(links::sampler(sampling))
            .with_resource(resource)
            .build();
        let client = collector.identity.map(|(certificate, _)| certificate);
        let files = [("CERTIFICATE", collector.authority), ("CLIENT_CERTIFICATE", client)];
        let certificates = files.into_iter().filter_map(|(suffix, pem)| {
            pem.map(|pem| CertificateFile::parse(variables.exporter_name(suffix), &pem))
        });
        let protocol = if collector.is_http { "http/protobuf" } else { "grpc" };
        let address = collector.url.authority().and_then(|it| it.as_str().rsplit('@').next());
        let collector = format!("{protocol} {}", address.unwrap_or_default());
        Ok(Self { provider, sampling, collector, certificates: certificates.collect() })
    }

    /// Whether the sampler can select any span.
    pub fn can_sample(&self) -> bool {
        self.sampling.is_parent_based || self.sampling.ratio > 0.0
    }

    /// Returns a layer that exports only Kontiki's own spans. Library spans are excluded because
    /// the exporter uses the same libraries and would trace its own exports.
    pub fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span> + Send + Sync,
    {
        let tracer =
            LinkingTracer { tracer: self.provider.tracer("kontiki"), sampling: self.sampling };
        let targets = Targets::new().with_target("kontiki", Level::DEBUG);
        tracing_opentelemetry::layer().with_tracer(tracer).with_filter(targets)
    }

    /// Flushes pending spans and stops the exporter. Blocks for up to 5 seconds.
    pub fn shutdown(self) -> OTelSdkResult {
        self.provider.shutdown()
    }
}

/// Returns the span of a gRPC request. It joins the caller's trace if the request has a
/// `traceparent` header.
pub fn request_span(request: &http::Request<()>) -> Span {
    let path = request.uri().path();
    let span = tracing::debug_span!(
        target: TARGET,
        "request",
        otel.name = path.trim_start_matches('/'),
        otel.kind = "server",
        rpc.system = "grpc",
        // The gateway records these.
        rpc.grpc.status_code = tracing::field::Empty,
        otel.status_code = tracing::field::Empty,
    );
    if !span.is_disabled() {
        let caller = TraceContextPropagator::new()
            .extract_with_context(&Context::new(), &Headers(request.headers()));
        // Ignore the error: it only means that this span is not being recorded.
        let _ = span.set_parent(caller);
    }
    span
}

struct Headers<'a>(&'a http::HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).and_then(|value| value.to_str().ok())
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}

#[cfg(test)]
mod tests;
