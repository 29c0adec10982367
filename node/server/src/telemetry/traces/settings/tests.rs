//! Tests the precedence of settings and variables. Nothing here creates an exporter.

use std::ffi::OsString;

use super::*;

/// Returns the settings and warnings for variables such as `OTEL_A=1 *B=2`, where `*` stands for
/// `OTEL_EXPORTER_OTLP_`.
fn resolve(options: &TelemetryOptions, text: &str) -> (Option<Settings>, Vec<String>) {
    let text = text.replace('*', "OTEL_EXPORTER_OTLP_");
    let lookup = |name: &str| {
        let mut entries = text.split_whitespace();
        entries.find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).map(OsString::from)
    };
    let mut variables = Variables::new(&lookup);
    let settings = Settings::resolve(options, &mut variables).unwrap_or_else(|reason| {
        variables.warnings.push(reason);
        None
    });
    (settings, variables.warnings)
}

fn destination(settings: Option<&Settings>) -> String {
    settings.map_or("off".to_owned(), |Settings { collector, .. }| {
        format!("{} {}", if collector.is_http { "http" } else { "grpc" }, collector.url)
    })
}

#[test]
fn the_variables_select_the_collector_and_the_protocol() {
    for (variables, expected, warning_count) in [
        ("", "off", 0),
        ("*ENDPOINT= OTEL_TRACES_SAMPLER=wrong", "off", 0),
        ("*ENDPOINT=http://c:4317", "grpc http://c:4317/", 0),
        ("*ENDPOINT=http://c:4318/", "http http://c:4318/v1/traces", 0),
        ("*ENDPOINT=http://c:4318 *PROTOCOL=grpc", "grpc http://c:4318/", 0),
        ("*ENDPOINT=https://c/a *PROTOCOL=HTTP/protobuf", "http https://c/a/v1/traces", 0),
        (
            "*ENDPOINT=http://c *PROTOCOL=grpc *TRACES_PROTOCOL=http/json",
            "http http://c/v1/traces",
            1,
        ),
        ("*ENDPOINT=http://c:4317 *PROTOCOL=wrong", "grpc http://c:4317/", 1),
        ("*ENDPOINT=http://c *TRACES_ENDPOINT=http://d:4318/t", "http http://d:4318/t", 0),
        ("*ENDPOINT=c:4317", "grpc https://c:4317/", 0),
        ("*ENDPOINT=c:4317 *INSECURE=true", "grpc http://c:4317/", 0),
        ("OTEL_TRACES_EXPORTER=otlp", "grpc http://localhost:4317/", 0),
        ("*ENDPOINT=http://c OTEL_SDK_DISABLED=TRUE", "off", 0),
        ("*ENDPOINT=http://c OTEL_TRACES_EXPORTER=none", "off", 0),
        ("*ENDPOINT=http://c OTEL_TRACES_EXPORTER=zipkin", "off", 1),
        ("*ENDPOINT=ftp://c", "off", 1),
        ("*ENDPOINT=https://c *CERTIFICATE=no-such-file.pem", "off", 1),
        ("*ENDPOINT=https://c *CERTIFICATE=Cargo.toml", "off", 1),
        ("*ENDPOINT=http://c *CERTIFICATE=no-such-file.pem", "grpc http://c/", 0),
    ] {
        let (settings, warnings) = resolve(&TelemetryOptions::default(), variables);
        assert_eq!(destination(settings.as_ref()), expected, "{variables}");
        assert_eq!(warnings.len(), warning_count, "{variables}: {warnings:?}");
    }
}

#[test]
fn settings_take_precedence_unless_they_have_their_default_values() {
    let variables = "*ENDPOINT=http://d *PROTOCOL=http/protobuf *TIMEOUT=700 \
                     OTEL_BSP_MAX_QUEUE_SIZE=99 OTEL_TRACES_SAMPLER=traceidratio \
                     OTEL_TRACES_SAMPLER_ARG=0.5";
    let limits = |it: &Settings| (it.timeout.as_millis(), it.queue_max, it.sampling);
    let settings = resolve(&TelemetryOptions::default(), variables).0.unwrap();
    assert_eq!(limits(&settings), (700, 99, Sampling { ratio: 0.5, is_parent_based: false }));

    let options = TelemetryOptions {
        otlp_endpoint: Some("http://c:4317".to_owned()),
        otlp_sampling_ratio: 0.02,
        otlp_timeout_ms: 6_000,
        otlp_queue_max: 2_048,
        ..TelemetryOptions::default()
    };
    let settings = resolve(&options, &format!("{variables} OTEL_SDK_DISABLED=true")).0.unwrap();
    assert_eq!(destination(Some(&settings)), "grpc http://c:4317/");
    assert_eq!(limits(&settings), (6_000, 2_048, Sampling { ratio: 0.02, is_parent_based: true }));
}

#[test]
fn unusable_values_are_ignored_with_warnings_that_do_not_quote_them() {
    let variables = "*ENDPOINT=http://c *HEADERS=a=1,secret,b=secret%0A *COMPRESSION=secret \
                     *TIMEOUT=secret OTEL_BSP_SCHEDULE_DELAY=0 OTEL_TRACES_SAMPLER=secret \
                     OTEL_RESOURCE_ATTRIBUTES=team=a%20b,secret OTEL_SERVICE_NAME=broker";
    let (settings, warnings) = resolve(&TelemetryOptions::default(), variables);
    assert_eq!(warnings.len(), 7, "{warnings:?}");
    assert!(warnings.iter().all(|it| it.contains("OTEL_") && !it.contains("secret")));
    let settings = settings.unwrap();
    assert_eq!((settings.timeout.as_millis(), settings.delay.as_millis()), (5_000, 5_000));
    let resource: Vec<_> = settings.resource.iter().map(|it| (&*it.0, &*it.1)).collect();
    assert_eq!(resource, [("team", "a b"), ("service.name", "broker")]);
}
