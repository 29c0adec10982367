//! The metric with the expiry times of all certificates in use.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::Tls;
use super::certificate::Certificate;

const HELP: &str = "Expiry time of a TLS certificate in use, in seconds since the Unix epoch. \
    Without labels: this node's certificate. With `setting`, `position` in its file and `subject`: \
    an intermediate certificate, a certificate authority, or the certificate of a listener or of \
    the trace exporter";

/// The certificates of a file that is read only at startup, such as for the trace exporter.
#[derive(Debug, Clone)]
pub struct CertificateFile {
    setting: String,
    /// The certificates, with their positions in the file.
    certificates: Vec<(u32, Certificate)>,
}

impl CertificateFile {
    /// Parses the file that the setting or variable `setting` names. Skips keys and invalid
    /// certificates.
    pub fn parse(setting: String, pem: &str) -> Self {
        let all =
            (1_u32..).zip(CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok));
        let parsed =
            all.filter_map(|(position, der)| Some((position, Certificate::parse(&der).ok()?)));
        Self { setting, certificates: parsed.collect() }
    }
}

/// Registers the metric for the certificates of the node, of its additional listeners and in
/// `files`.
pub fn register_expiry(registry: &mut Registry, all: Vec<Arc<Tls>>, files: &[CertificateFile]) {
    if !all.is_empty() || !files.is_empty() {
        registry.register_collector(Box::new(ExpiryCollector { all, files: files.to_vec() }));
    }
}

#[derive(Debug)]
struct ExpiryCollector {
    all: Vec<Arc<Tls>>,
    files: Vec<CertificateFile>,
}

impl Collector for ExpiryCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let name = "tls_certificate_expires_seconds";
        let mut family = encoder.encode_descriptor(name, HELP, None, MetricType::Gauge)?;
        for tls in &self.all {
            let configs = tls.configs();
            let bundle = &configs.bundle;
            let setting = if let Some(listener) = &tls.listener {
                let setting = format!("listen.{}.certificate_file", listener.name);
                encode(&mut family, &setting, 1, &bundle.own)?;
                setting
            } else {
                family.encode_gauge(&bundle.own.expires_s)?;
                for (position, (_, authority)) in (1..).zip(&bundle.authorities) {
                    encode(&mut family, "tls.authority_file", position, authority)?;
                }
                "tls.certificate_file".to_owned()
            };
            for (position, intermediate) in (2..).zip(&bundle.intermediates) {
                encode(&mut family, &setting, position, intermediate)?;
            }
        }
        for file in &self.files {
            for (position, certificate) in &file.certificates {
                encode(&mut family, &file.setting, *position, certificate)?;
            }
        }
        Ok(())
    }
}

fn encode(
    family: &mut MetricEncoder<'_>,
    setting: &str,
    position: u32,
    certificate: &Certificate,
) -> fmt::Result {
    let labels = [
        ("setting", setting.to_owned()),
        ("position", position.to_string()),
        ("subject", certificate.subject.clone().unwrap_or_default()),
    ];
    family.encode_family(&labels)?.encode_gauge(&certificate.expires_s)
}
