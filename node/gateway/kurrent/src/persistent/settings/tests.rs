//! Tests of the conversions of settings.

use tonic::Code;

use super::*;
use crate::event::{position, wire_name};
use crate::wire::Empty;

type Decoded = Result<(Key, Settings, EventFilter), Status>;

fn define(options: wire::DefineOptions) -> Decoded {
    let settings = Some(options.settings.clone().unwrap_or_default());
    let options = wire::DefineOptions { group: "g".to_owned(), settings, ..options };
    decode(wire::DefineRequest { options: Some(options) })
}

fn on_all(all: wire::AllSource) -> Decoded {
    define(wire::DefineOptions { all: Some(all), ..Default::default() })
}

fn on_stream(revision: Option<u64>, start: Option<Empty>) -> Decoded {
    let stream = wire::StreamSource { name: Some(wire_name("s")), revision, start };
    define(wire::DefineOptions { stream: Some(stream), ..Default::default() })
}

/// Decodes a request of an old client.
fn with(settings: wire::Settings) -> Decoded {
    let (legacy_stream, settings) = (Some(wire_name("s")), Some(settings));
    define(wire::DefineOptions { legacy_stream, settings, ..Default::default() })
}

fn info(decoded: Decoded) -> wire::Info {
    let (key, settings, _) = decoded.expect("valid");
    settings.info(&key)
}

#[test]
fn a_start_is_reported_in_the_form_that_clients_parse() {
    let all = |position, start| info(on_all(wire::AllSource { position, start, filter: None }));
    assert_eq!(all(None, Some(Empty {})).start, "C:0/P:0");
    assert_eq!(all(Some(position(7)), None).start, "C:7/P:7");
    assert_eq!(all(Some(position(u64::MAX)), None).start, "C:-1/P:-1");
    assert_eq!(all(None, None).start, "C:-1/P:-1");
    assert_eq!(all(None, None).stream, "$all");
    assert_eq!(info(on_stream(None, Some(Empty {}))).start, "0");
    assert_eq!(info(on_stream(Some(3), None)).start, "3");
    assert_eq!(info(on_stream(None, None)).start, "-1");
    assert_eq!(info(with(wire::Settings { legacy_revision: 5, ..Default::default() })).start, "5");
}

#[test]
fn a_subscription_to_a_stream_selects_exactly_that_stream() {
    let (_, _, events) = on_stream(None, None).expect("valid");
    assert_eq!(events.stream, TextMatch { values: vec!["s".to_owned()], ..Default::default() });
    let (_, _, events) = on_all(wire::AllSource::default()).expect("valid");
    assert_eq!(events, EventFilter { include_system: true, ..Default::default() });
}

#[test]
fn a_strategy_is_a_name_or_a_number() {
    let strategy = |name: &str, strategy_number| {
        with(wire::Settings { strategy: name.to_owned(), strategy_number, ..Default::default() })
    };
    assert_eq!(info(strategy("", 0)).strategy, "DispatchToSingle");
    assert_eq!(info(strategy("", 2)).strategy, "Pinned");
    assert_eq!(info(strategy("RoundRobin", 2)).strategy, "RoundRobin");
    let code = |decoded: Decoded| decoded.expect_err("refused").code();
    assert_eq!(code(strategy("", 3)), Code::Internal);
    assert_eq!(code(strategy("Random", 0)), Code::Internal);
    assert_eq!(info(strategy("PinnedByCorrelation", 0)).strategy, "PinnedByCorrelation");
}

#[test]
fn invalid_counts_are_refused() {
    for settings in [
        wire::Settings { retries_max: -1, ..Default::default() },
        wire::Settings { consumers_max: -1, ..Default::default() },
        wire::Settings { read_batch_size: 200, history_buffer_size: 100, ..Default::default() },
    ] {
        assert_eq!(with(settings).expect_err("invalid").code(), Code::Internal);
    }
}

#[test]
fn the_timeout_is_a_bounded_lease_and_the_first_attempt_is_not_a_retry() {
    let delivery = |timeout_ms, timeout_ticks| {
        let requested =
            wire::Settings { timeout_ms, timeout_ticks, retries_max: 3, ..Default::default() };
        with(requested).expect("valid").1.delivery()
    };
    assert_eq!(delivery(15_000, 0)["attempts_max"], "4");
    assert_eq!(delivery(15_000, 0)["lease_ms"], "15000");
    assert_eq!(delivery(0, 20_000_000)["lease_ms"], "2000");
    assert_eq!(delivery(100, 0)["lease_ms"], "1000");
    assert_eq!(delivery(0, 0)["lease_ms"], "3600000");
    assert_eq!(delivery(0, i64::MAX)["lease_ms"], "604800000");
}
