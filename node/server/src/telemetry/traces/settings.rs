//! Combines the `[telemetry]` settings with OpenTelemetry's variables. A setting takes precedence
//! unless it has its default value, as in a file saved from `kontiki config print`.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Uri};

use super::variables::Variables;
use crate::config::TelemetryOptions;

const ENDPOINT_FOR_ALL_SIGNALS: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const HTTP_PORT: u16 = 4318;
const BATCH_MAX_DEFAULT: usize = 512;
const DELAY_MS_DEFAULT: u64 = 5_000;
const SAMPLERS: [&str; 6] = [
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

/// The settings of the trace exporter.
pub(super) struct Settings {
    pub(super) collector: Collector,
    pub(super) sampling: Sampling,
    pub(super) timeout: Duration,
    pub(super) queue_max: usize,
    pub(super) batch_max: usize,
    pub(super) delay: Duration,
    /// Resource attributes. A later entry replaces an earlier one.
    pub(super) resource: Vec<(String, String)>,
}

/// The destination of spans. It is not `Debug`, because it can hold a private key.
pub(super) struct Collector {
    /// The URL, with the full path if the protocol is HTTP.
    pub(super) url: Uri,
    pub(super) is_http: bool,
    /// The trusted certificates as PEM; `None` for those of the system.
    pub(super) authority: Option<String>,
    /// The client's certificate and key as PEM.
    pub(super) identity: Option<(String, String)>,
}

/// The rule that selects the spans to export.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sampling {
    pub(super) ratio: f64,
    /// Whether the decision of a span's parent or links takes precedence over the ratio.
    pub(super) is_parent_based: bool,
}

impl Settings {
    /// Returns `None` if no traces are to be exported.
    ///
    /// # Errors
    /// The collector's address or certificates are unusable.
    pub(super) fn resolve(
        options: &TelemetryOptions,
        variables: &mut Variables<'_>,
    ) -> Result<Option<Self>, String> {
        let Some(collector) = collector(options, variables)? else { return Ok(None) };
        // The exporter reads these two variables itself, but skips invalid values silently.
        let (headers, compression) =
            (variables.exporter_name("HEADERS"), variables.exporter_name("COMPRESSION"));
        variables.pairs(&headers, |name, value| {
            name.parse::<HeaderName>().is_ok() && value.parse::<HeaderValue>().is_ok()
        });
        variables.choice(&compression, &["gzip", "none"]);
        let defaults = TelemetryOptions::default();
        let timeout_ms = changed(options.otlp_timeout_ms, defaults.otlp_timeout_ms).or_else(|| {
            let names = [variables.exporter_name("TIMEOUT"), "OTEL_BSP_EXPORT_TIMEOUT".to_owned()];
            names.iter().filter_map(|name| variables.number(name, 100..=60_000_u64)).min()
        });
        let queue_max = changed(options.otlp_queue_max, defaults.otlp_queue_max)
            .or_else(|| variables.number("OTEL_BSP_MAX_QUEUE_SIZE", 1..=1 << 20));
        let batch_max = variables.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1..=1 << 20);
        let delay_ms = variables.number("OTEL_BSP_SCHEDULE_DELAY", 1..=3_600_000);
        let mut resource = variables.pairs("OTEL_RESOURCE_ATTRIBUTES", |_, _| true);
        resource.extend(variables.text("OTEL_SERVICE_NAME").map(|it| ("service.name".into(), it)));
        Ok(Some(Self {
            collector,
            sampling: sampling(options, variables),
            timeout: Duration::from_millis(timeout_ms.unwrap_or(defaults.otlp_timeout_ms)),
            queue_max: queue_max.unwrap_or(defaults.otlp_queue_max),
            batch_max: batch_max.unwrap_or(BATCH_MAX_DEFAULT),
            delay: Duration::from_millis(delay_ms.unwrap_or(DELAY_MS_DEFAULT)),
            resource,
        }))
    }
}

impl Collector {
    pub(super) fn is_encrypted(&self) -> bool {
        self.url.scheme_str() == Some("https")
    }
}

/// Returns a setting unless it has its default value.
fn changed<T: PartialEq + Copy>(setting: T, default: T) -> Option<T> {
    (setting != default).then_some(setting)
}

fn collector(
    options: &TelemetryOptions,
    variables: &mut Variables<'_>,
) -> Result<Option<Collector>, String> {
    let mut collector = match &options.otlp_endpoint {
        // A protocol variable may describe another collector, so it does not apply.
        Some(url) => parse_url("telemetry.otlp_endpoint", url, Some(false))?,
        None if variables.is_true("OTEL_SDK_DISABLED") => return Ok(None),
        None => {
            let Some(collector) = collector_in(variables)? else { return Ok(None) };
            collector
        }
    };
    if collector.is_encrypted() {
        collector.authority = read_file(variables, "CERTIFICATE")?;
        let certificate = read_file(variables, "CLIENT_CERTIFICATE")?;
        let key = read_file(variables, "CLIENT_KEY")?;
        if certificate.is_some() != key.is_some() {
            let reason = "set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and \
                          OTEL_EXPORTER_OTLP_CLIENT_KEY, or neither";
            return Err(reason.to_owned());
        }
        collector.identity = certificate.zip(key);
    }
    Ok(Some(collector))
}

fn collector_in(variables: &mut Variables<'_>) -> Result<Option<Collector>, String> {
    let exporters = variables.text("OTEL_TRACES_EXPORTER").map(|it| it.to_ascii_lowercase());
    match exporters.as_deref() {
        Some("none") => return Ok(None),
        Some(list) if list.split(',').all(|name| name.trim() != "otlp") => {
            return Err("OTEL_TRACES_EXPORTER must be otlp or none".to_owned());
        }
        Some(_) | None => {}
    }
    let name = variables.exporter_name("ENDPOINT");
    let url = variables.text(&name);
    if url.is_none() && exporters.is_none() {
        return Ok(None);
    }
    let is_http = is_http(variables);
    let Some(mut url) = url else {
        let port = if is_http == Some(true) { HTTP_PORT } else { 4317 };
        let url = format!("http://localhost:{port}");
        return parse_url(ENDPOINT_FOR_ALL_SIGNALS, &url, is_http).map(Some);
    };
    if !url.contains("://") {
        let insecure = variables.exporter_name("INSECURE");
        url.insert_str(0, if variables.is_true(&insecure) { "http://" } else { "https://" });
    }
    parse_url(&name, &url, is_http).map(Some)
}

/// Returns `None` if no variable names a protocol.
fn is_http(variables: &mut Variables<'_>) -> Option<bool> {
    let name = variables.exporter_name("PROTOCOL");
    let protocol = variables.choice(&name, &["grpc", "http/protobuf", "http/json"])?;
    if protocol == "http/json" {
        variables.warnings.push(format!("{name}: http/json is not supported; using http/protobuf"));
    }
    Some(protocol != "grpc")
}

/// Parses the URL in the setting or variable `name`.
fn parse_url(name: &str, text: &str, is_http: Option<bool>) -> Result<Collector, String> {
    let invalid = || format!("{name} must be a URL such as http://collector:4317");
    let mut url: Uri = text.parse().map_err(|_| invalid())?;
    if !matches!(url.scheme_str(), Some("http" | "https")) || url.host().is_none_or(str::is_empty) {
        return Err(invalid());
    }
    let is_http = is_http.unwrap_or(url.port_u16() == Some(HTTP_PORT));
    // The variable for traces has the full path already.
    if is_http && name != "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" {
        let full = format!("{}/v1/traces", text.trim_end_matches('/'));
        url = full.parse().map_err(|_| invalid())?;
    }
    Ok(Collector { url, is_http, authority: None, identity: None })
}

/// Reads the PEM file that an exporter variable names.
fn read_file(variables: &mut Variables<'_>, suffix: &str) -> Result<Option<String>, String> {
    let name = variables.exporter_name(suffix);
    let Some(path) = variables.text(&name) else { return Ok(None) };
    let unusable = |reason: String| format!("the file that {name} names is unusable: {reason}");
    let bytes = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
    let text = kontiki_text::decode(&bytes).map_err(unusable)?;
    match text.contains("-----BEGIN ") {
        true => Ok(Some(text.into_owned())),
        false => Err(unusable("it is not in PEM format".to_owned())),
    }
}

fn sampling(options: &TelemetryOptions, variables: &mut Variables<'_>) -> Sampling {
    let default = TelemetryOptions::default().otlp_sampling_ratio;
    if let Some(ratio) = changed(options.otlp_sampling_ratio, default) {
        return Sampling { ratio, is_parent_based: true };
    }
    let Some(sampler) = variables.choice("OTEL_TRACES_SAMPLER", &SAMPLERS) else {
        return Sampling { ratio: default, is_parent_based: true };
    };
    let ratio = match sampler.trim_start_matches("parentbased_") {
        "always_on" => 1.0,
        "always_off" => 0.0,
        _ => variables.number("OTEL_TRACES_SAMPLER_ARG", 0.0..=1.0).unwrap_or(1.0),
    };
    Sampling { ratio, is_parent_based: sampler.starts_with("parentbased_") }
}

#[cfg(test)]
mod tests;
