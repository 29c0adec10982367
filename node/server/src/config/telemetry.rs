//! `[telemetry]`: logging and tracing.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Logging and tracing settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetryOptions {
    /// Log format: `json` (one object per line), `pretty` (human-readable), or `auto` (pretty if
    /// standard error is a terminal, otherwise json). Default auto.
    pub log_format: LogFormat,
    /// Log filter: a level, or levels by module, such as `info,kontiki_raft=debug`. Default
    /// `info,openraft=error,openraft::raft=off`, which omits openraft errors that are already
    /// returned to the caller.
    pub log_filter: String,
    /// OTLP/gRPC endpoint for traces, such as `http://127.0.0.1:4317`. If unset, traces are
    /// exported only if a variable such as `OTEL_EXPORTER_OTLP_ENDPOINT` requests it.
    pub otlp_endpoint: Option<String>,
    /// Fraction of requests to trace when the caller has made no sampling decision. 0.0 ..= 1.0;
    /// default 0.01. With that value, `OTEL_TRACES_SAMPLER` applies if it is set.
    pub otlp_sampling_ratio: f64,
    /// Timeout for exporting spans to the collector. 100 ..= 60,000; default 5,000. With that
    /// value, `OTEL_EXPORTER_OTLP_TIMEOUT` applies if it is set.
    pub otlp_timeout_ms: u64,
    /// Maximum spans queued for export; additional spans are dropped. 64 ..= 1,048,576; default
    /// 4,096. With that value, `OTEL_BSP_MAX_QUEUE_SIZE` applies if it is set.
    pub otlp_queue_max: usize,
}

impl Default for TelemetryOptions {
    fn default() -> Self {
        Self {
            log_format: LogFormat::Auto,
            log_filter: "info,openraft=error,openraft::raft=off".to_owned(),
            otlp_endpoint: None,
            otlp_sampling_ratio: 0.01,
            otlp_timeout_ms: 5_000,
            otlp_queue_max: 4_096,
        }
    }
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Pretty if standard error is a terminal, otherwise JSON.
    Auto,
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Pretty,
}

impl TelemetryOptions {
    /// Validates all settings.
    ///
    /// # Errors
    /// Returns the key and error message of the first invalid setting.
    pub fn validate(&self) -> Result<(), (String, String)> {
        let invalid = |key: &str, reason: String| Err((key.to_owned(), reason));
        if let Err(error) = crate::config::log_filter::filter(&self.log_filter) {
            return invalid("log_filter", format!("= {:?}: {error}", self.log_filter));
        }
        let endpoint = self.otlp_endpoint.as_deref();
        let has_scheme = |url: &str| url.starts_with("http://") || url.starts_with("https://");
        if let Some(endpoint) = endpoint.filter(|endpoint| !has_scheme(endpoint)) {
            let endpoint = kontiki_text::mask_url(endpoint);
            let reason = format!("= {endpoint:?}: must be http://host:port or https://host:port");
            return invalid("otlp_endpoint", reason);
        }
        let ratio = self.otlp_sampling_ratio;
        if !(0.0..=1.0).contains(&ratio) {
            return invalid("otlp_sampling_ratio", format!("= {ratio}: must be 0.0 to 1.0"));
        }
        crate::config::server::in_range(
            "",
            &[
                ("otlp_timeout_ms", self.otlp_timeout_ms, 100, 60_000),
                ("otlp_queue_max", self.otlp_queue_max as u64, 64, 1 << 20),
            ],
        )
    }
}
