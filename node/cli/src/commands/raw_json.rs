//! Splits JSON into values that keep their original text.
//!
//! serde_json's `RawValue` is not used, because enabling its Cargo feature makes all `Value`
//! parsing unsafe: a crafted message could bypass the nesting limit and overflow the stack.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;

/// A JSON object with unparsed values.
pub(super) type RawObject<'a> = BTreeMap<String, &'a str>;

/// Splits valid JSON into its members. Returns `None` if it is not an object.
pub(super) fn object(json: &str) -> Option<RawObject<'_>> {
    let values = values(json.trim().strip_prefix('{')?.strip_suffix('}')?)?;
    let member = |pair: &[_]| Some((serde_json::from_str(pair[0]).ok()?, pair[1]));
    values.chunks_exact(2).map(member).collect()
}

/// Splits valid JSON into its elements. Returns `None` if it is not an array.
pub(super) fn array(json: &str) -> Option<Vec<&str>> {
    values(json.trim().strip_prefix('[')?.strip_suffix(']')?)
}

fn values(mut rest: &str) -> Option<Vec<&str>> {
    let mut values = Vec::new();
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let mut stream = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let Some(parsed) = stream.next() else { return Some(values) };
        parsed.ok()?;
        let (value, after) = rest.split_at(stream.byte_offset());
        values.push(value);
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_text() {
        let members = object(r#" {"a": 1.10 ,"b:":[1, "],"],"c":null} "#).unwrap();
        let members: Vec<_> = members.iter().map(|(name, text)| (name.as_str(), *text)).collect();
        assert_eq!(members, [("a", "1.10"), ("b:", r#"[1, "],"]"#), ("c", "null")]);
        assert_eq!(array(r#"[1, "],"]"#).unwrap(), ["1", r#""],""#]);
        assert_eq!((object("[]"), array("{}"), array("[ ]")), (None, None, Some(Vec::new())));
    }

    #[test]
    fn no_dependency_makes_serde_json_parse_strings_again() {
        let text = r#"{"$serde_json::private::RawValue":"1"}"#;
        assert!(serde_json::from_str::<serde_json::Value>(text).unwrap().is_object());
    }
}
