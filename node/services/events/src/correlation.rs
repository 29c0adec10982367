//! Reads the correlation id from an event's JSON metadata, where KurrentDB's clients keep it.

use kontiki_base::headers::properties::BYTES_MAX;
use serde_json::Value;

use crate::trace::METADATA_BYTES_MAX;

const MEMBER: &str = "$correlationId";

/// Returns false for most metadata without a correlation id, without parsing it.
pub(crate) fn may_have_id(metadata: &[u8]) -> bool {
    (1..=METADATA_BYTES_MAX).contains(&metadata.len())
        && str::from_utf8(metadata).is_ok_and(|text| text.contains(MEMBER))
}

/// Returns the correlation id in an event's metadata, if every protocol can deliver it.
pub(crate) fn id(metadata: &[u8]) -> Option<String> {
    if !may_have_id(metadata) {
        return None;
    }
    let metadata: Value = serde_json::from_slice(metadata).ok()?;
    metadata.get(MEMBER)?.as_str().filter(|id| id.len() <= BYTES_MAX).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_short_text_at_the_top_level_is_an_id() {
        let id_in = |metadata: Value| id(metadata.to_string().as_bytes());
        assert_eq!(id_in(json!({"$correlationId": "c1"})).as_deref(), Some("c1"));
        assert_eq!(id_in(json!({"$correlationId": "c".repeat(BYTES_MAX + 1)})), None);
        assert_eq!(id_in(json!({"$correlationId": 1})), None);
        assert_eq!(id_in(json!({"nested": {"$correlationId": "c1"}})), None);
        assert_eq!(id(b"{\"$correlationId\""), None);
    }
}
