//! Operations on JSON text that keep the order of members and the spelling of numbers, both of
//! which `serde_json::Value` loses. None of them recurses.

use crate::error::SchemaError;

/// `serde_json` parses the string under this key as JSON, which would evade the depth limit.
const RAW_VALUE_KEY: &str = "\"$serde_json::private::RawValue\"";

/// Removes a UTF-8 byte-order mark.
pub(crate) fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// Checks that `text` is JSON with at most `depth_max` nested objects and arrays, and removes its
/// whitespace. Strings get the shortest escapes, so `"\u0041\/"` and `"A/"` have the same result.
///
/// `serde_json::from_str` cannot build a `Value` that is nested deeper than 127 levels.
pub(crate) fn compact(text: &str, depth_max: usize) -> Result<String, SchemaError> {
    let invalid = |error| SchemaError(format!("invalid JSON: {error}"));
    if depth(text.as_bytes()) > depth_max {
        return Err(SchemaError(format!(
            "the JSON text is nested deeper than the limit of {depth_max} objects and arrays"
        )));
    }
    serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(invalid)?;
    let mut compact = String::with_capacity(text.len());
    for token in tokens(text) {
        if token.contains('\\') {
            let string: String = serde_json::from_str(token).map_err(invalid)?;
            compact.push_str(&serde_json::to_string(&string).map_err(invalid)?);
        } else {
            compact.push_str(token);
        }
    }
    if compact.contains(RAW_VALUE_KEY) {
        return Err(SchemaError(format!("the member name {RAW_VALUE_KEY} is reserved")));
    }
    Ok(compact)
}

/// The largest number of nested objects and arrays. The text need not be valid.
pub(crate) fn depth(mut text: &[u8]) -> usize {
    let (mut current, mut largest) = (0usize, 0);
    while let Some(first) = text.first() {
        match first {
            b'{' | b'[' => current += 1,
            b'}' | b']' => current = current.saturating_sub(1),
            _ => {}
        }
        largest = largest.max(current);
        text = &text[if *first == b'"' { string_length(text) } else { 1 }..];
    }
    largest
}

/// Splits valid JSON into punctuation, strings with their quotes, numbers and literals.
pub(crate) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    let is_punctuation = |byte: u8| matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':');
    std::iter::from_fn(move || {
        text = text.trim_ascii_start();
        let length = match *text.as_bytes().first()? {
            b'"' => string_length(text.as_bytes()),
            first if is_punctuation(first) => 1,
            _ => text
                .bytes()
                .position(|byte| is_punctuation(byte) || byte.is_ascii_whitespace())
                .unwrap_or(text.len()),
        };
        let (token, rest) = text.split_at_checked(length)?;
        text = rest;
        Some(token)
    })
}

/// The numbers in valid JSON, as they are spelled.
pub(crate) fn numbers(text: &str) -> impl Iterator<Item = &str> {
    tokens(text).filter(|token| token.starts_with(|c: char| c == '-' || c.is_ascii_digit()))
}

/// The length of the string that `text` starts with, including its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut index = 1;
    while let Some(byte) = text.get(index) {
        match byte {
            b'"' => return index + 1,
            b'\\' => index += 2,
            _ => index += 1,
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compact_keeps_order_numbers_and_spaces_in_strings() {
        let text =
            "{\r\n\t\"z\" : [ 1.50 , -2e3, true ],\r\n \"a\": \"x \\\" \\u0041\\/ é\\\\\" }\n";
        let expected = r#"{"z":[1.50,-2e3,true],"a":"x \" A/ é\\"}"#;
        assert_eq!(compact(text, 2).unwrap(), expected);
        assert_eq!(compact(expected, 2).unwrap(), expected);
    }

    #[test]
    fn compact_refuses_invalid_and_deep_text() {
        for text in ["", "{", "1 2", "[1,]", "\"\\", "\"\\ud800\"", "{} x"] {
            assert!(compact(text, 9).unwrap_err().0.starts_with("invalid JSON"), "{text}");
        }
        assert!(compact(&format!("{{{RAW_VALUE_KEY}:\"1\"}}"), 2).is_err());
        assert!(compact(r#"[["[[["]]"#, 2).is_ok());
        assert!(compact("[[[]]]", 2).unwrap_err().0.contains("limit of 2"));
        assert!(compact(&"[".repeat(1 << 20), 64).unwrap_err().0.contains("limit of 64"));
    }
}
