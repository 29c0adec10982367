//! Sends spans to the collector, over gRPC or HTTP.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::anyhow;
use opentelemetry_otlp::tonic_types::transport::{Certificate, ClientTlsConfig, Identity};
use opentelemetry_otlp::{
    Protocol, WithExportConfig as _, WithHttpConfig as _, WithTonicConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};

use super::settings::Collector;

/// An OTLP exporter that logs when its exports begin to fail, and when they succeed again.
#[derive(Debug)]
pub(super) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    is_failing: AtomicBool,
}

impl Exporter {
    /// Creates an exporter without connecting. gRPC requires a tokio runtime.
    pub(super) fn new(collector: &Collector, timeout: Duration) -> anyhow::Result<Self> {
        let otlp = match collector.is_http {
            // A blocking client must not be created on a runtime thread. Afterwards, only the
            // thread of the batch processor uses it.
            true => {
                std::thread::scope(|scope| scope.spawn(|| over_http(collector, timeout)).join())
                    .map_err(|_| anyhow!("failed to create the HTTP client"))??
            }
            false => over_grpc(collector, timeout)?,
        };
        Ok(Self { otlp, is_failing: AtomicBool::new(false) })
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.otlp.export(batch).await;
        if self.is_failing.swap(result.is_err(), Ordering::Relaxed) != result.is_err() {
            match &result {
                Ok(()) => tracing::info!("exporting traces again"),
                Err(error) => {
                    let error = kontiki_text::mask_urls(&error.to_string());
                    tracing::warn!(%error, "failed to export traces; dropping spans");
                }
            }
        }
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}

fn over_grpc(
    collector: &Collector,
    timeout: Duration,
) -> anyhow::Result<opentelemetry_otlp::SpanExporter> {
    let mut builder = opentelemetry_otlp::SpanExporter::builder()
        .with_tonic()
        .with_endpoint(collector.url.to_string())
        .with_timeout(timeout);
    if collector.is_encrypted() {
        let mut tls = match &collector.authority {
            Some(pem) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        if let Some((certificate, key)) = &collector.identity {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        builder = builder.with_tls_config(tls.timeout(timeout));
    }
    Ok(builder.build()?)
}

fn over_http(
    collector: &Collector,
    timeout: Duration,
) -> anyhow::Result<opentelemetry_otlp::SpanExporter> {
    // Without a default provider, reqwest panics even for plain HTTP. An error means that there is
    // one already.
    #[expect(deprecated, reason = "ring merely lacks post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    // As with gRPC, only the collector gets the headers, which can be credentials.
    let mut client = reqwest::blocking::Client::builder()
        .timeout(timeout)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none());
    if let Some(pem) = &collector.authority {
        client = client.tls_certs_only(reqwest::Certificate::from_pem_bundle(pem.as_bytes())?);
    } else if !collector.is_encrypted() {
        // Loading the system's certificates fails in an image without any.
        client = client.tls_certs_only(Vec::<reqwest::Certificate>::new());
    }
    if let Some((certificate, key)) = &collector.identity {
        let pem = format!("{certificate}\n{key}");
        client = client.identity(reqwest::Identity::from_pem(pem.as_bytes())?);
    }
    let builder = opentelemetry_otlp::SpanExporter::builder()
        .with_http()
        .with_protocol(Protocol::HttpBinary)
        .with_http_client(client.build()?)
        .with_endpoint(collector.url.to_string())
        .with_timeout(timeout);
    Ok(builder.build()?)
}
