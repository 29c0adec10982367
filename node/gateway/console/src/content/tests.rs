//! Tests of previews and of messages to send.

use bytes::Bytes;
use serde_json::json;

use super::*;
use crate::encoding::NewContent;

#[test]
fn a_preview_is_text_json_or_hex() {
    let large = r#"{"id":12345678901234567890123}"#;
    for (bytes, format, text) in [
        (&b""[..], Format::Text, ""),
        (b"{not json", Format::Text, "{not json"),
        (b"[1,", Format::Text, "[1,"),
        (large.as_bytes(), Format::Json, large),
        (b"a\0", Format::Hex, "6100"),
        (b"a\xc3", Format::Hex, "61c3"),
    ] {
        let content = Content::of(bytes, 100);
        assert_eq!((content.format, &*content.text, content.is_truncated), (format, text, false));
    }
}

#[test]
fn json_stays_json_wherever_the_preview_ends() {
    let json = r#"{"näme": "\u00e4€", "list": [-1.5e+3, true, false, null]}"#;
    for limit in 1..json.len() {
        let content = Content::of(json.as_bytes(), limit);
        assert_eq!((content.format, content.bytes), (Format::Json, json.len()), "{limit}");
        assert!(content.is_truncated && content.text.len() <= limit, "{limit}");
        assert!(json.starts_with(&content.text), "{limit}");
    }
}

#[test]
fn headers_are_bounded_in_number_and_size() {
    let value = vec![b'x'; 1 << 20];
    let shown = headers((0..1_000).map(|_| (&value, Some(&value))));
    assert!(serde_json::to_string(&shown).unwrap().len() < 200_000);
    assert_eq!(shown[HEADERS_MAX].value.as_ref().unwrap().text, "800 are not shown");
}

#[test]
fn a_value_to_send_is_text_base64_or_null() {
    let value = |input| {
        let content: NewContent = serde_json::from_value(input).unwrap();
        content.into_parts().ok().map(|parts| parts.value)
    };
    assert_eq!(value(json!({ "value": "" })), Some(Some(Bytes::new())));
    assert_eq!(value(json!({ "value_base64": "AP8=" })), Some(Some(vec![0, 255].into())));
    assert_eq!(value(json!({ "key": "k" })), Some(None));
    assert_eq!(value(json!({ "value_base64": "*" })), None);
    assert_eq!(value(json!({ "value": "", "value_base64": "" })), None);
}
