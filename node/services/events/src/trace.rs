//! Reads the trace context from an event's JSON metadata: `traceparent` and `tracestate`, or the
//! `$traceId` and `$spanId` that KurrentDB's clients write.

use kontiki_base::trace::TraceContext;
use serde_json::Value;

/// Larger metadata is not parsed, which bounds the cost of an append.
pub(crate) const METADATA_BYTES_MAX: usize = 64 << 10;

/// Returns false for most metadata without a context, without parsing it.
pub(crate) fn may_have_context(metadata: &[u8]) -> bool {
    (1..=METADATA_BYTES_MAX).contains(&metadata.len())
        && str::from_utf8(metadata)
            .is_ok_and(|text| text.contains("traceparent") || text.contains("$traceId"))
}

/// Returns the trace context in an event's metadata, if it has a valid one.
pub fn context(metadata: &[u8]) -> Option<TraceContext> {
    if !may_have_context(metadata) {
        return None;
    }
    let metadata: Value = serde_json::from_slice(metadata).ok()?;
    let text = |name: &str| metadata.get(name).and_then(Value::as_str).unwrap_or_default();
    let standard =
        TraceContext::parse(text("traceparent").as_bytes(), text("tracestate").as_bytes());
    standard.or_else(|| {
        // The Python client writes `0x` and omits leading zeros. No client stores the sampling
        // decision, and they all read the context as sampled.
        let id = |name: &str| text(name).trim_start_matches("0x").to_ascii_lowercase();
        let parent = format!("00-{:0>32}-{:0>16}-01", id("$traceId"), id("$spanId"));
        TraceContext::parse(parent.as_bytes(), b"")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const PARENT: &str = "00-0123456789abcdef0123456789abcdef-00000000000000ab-01";

    fn parent_in(metadata: &Value) -> Option<String> {
        context(metadata.to_string().as_bytes()).map(|it| it.parent().to_owned())
    }

    #[test]
    fn the_forms_of_all_clients_are_read() {
        for metadata in [
            json!({"traceparent": PARENT, "$traceId": "1", "$spanId": "2"}),
            json!({"$traceId": &PARENT[3..35], "$spanId": "00000000000000AB"}),
            json!({"$traceId": "0x123456789abcdef0123456789abcdef", "$spanId": "0xab"}),
        ] {
            assert_eq!(parent_in(&metadata).as_deref(), Some(PARENT), "{metadata}");
        }
    }

    #[test]
    fn other_metadata_has_no_context() {
        for metadata in [
            json!({"traceparent": 1}),
            json!({"$traceId": "1"}),
            json!({"$traceId": "1", "$spanId": "not hexadecimal"}),
            json!({"nested": {"traceparent": PARENT}}),
            json!(["traceparent"]),
        ] {
            assert_eq!(parent_in(&metadata), None, "{metadata}");
        }
        assert_eq!(context(b"{\"traceparent\""), None);
    }
}
