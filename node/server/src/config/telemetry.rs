//! `[telemetry]`: logging and tracing.

use kontiki_storage::settings::InvalidOption;
use serde::{Deserialize, Serialize};

kontiki_storage::settings! {
    /// Logging and tracing settings.
    pub struct TelemetryOptions;

    /// Log format: `json` (one object per line), `pretty` (human-readable), or `auto` (pretty if
    /// standard error is a terminal, otherwise json). Default {default}.
    log_format: LogFormat = LogFormat::Auto;
    /// Log filter: a level, or levels by module, such as `info,kontiki_raft=debug`. Default
    /// `{default}`, which omits openraft errors that are already returned to the caller.
    log_filter: String = "info,openraft=error,openraft::raft=off".to_owned();
    /// OTLP/gRPC endpoint for traces, such as `http://127.0.0.1:4317`. If unset, traces are
    /// exported only if a variable such as `OTEL_EXPORTER_OTLP_ENDPOINT` requests it.
    otlp_endpoint: Option<String> = None;
    /// Fraction of requests to trace when the caller has made no sampling decision. 0.0 ..= 1.0;
    /// default {default}. With that value, `OTEL_TRACES_SAMPLER` applies if it is set.
    otlp_sampling_ratio: f64 = 0.01;
    /// Timeout for exporting spans to the collector. {min} ..= {max}; default {default}. With that
    /// value, `OTEL_EXPORTER_OTLP_TIMEOUT` applies if it is set.
    otlp_timeout_ms: u64 = 5_000, range 100..=60_000;
    /// Maximum spans queued for export; additional spans are dropped. {min} ..= {max};
    /// default {default}. With that value, `OTEL_BSP_MAX_QUEUE_SIZE` applies if it is set.
    otlp_queue_max: usize = 4_096, range 64..=1 << 20;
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
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let invalid = |name: &str, reason: String| {
            Err(InvalidOption::new(&format!("telemetry.{name}"), &reason))
        };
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
        Ok(self.check_ranges("telemetry")?)
    }
}
