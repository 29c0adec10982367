//! Finds a text anywhere in a message, ignoring case.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use regex::bytes::{Regex, RegexBuilder};

use crate::cost::Budget;
use crate::error::EvaluationError;
use crate::limits::{PATTERN_BYTES_MAX, SEARCH_CHARS_MAX};
use crate::message::Message;

#[derive(Debug)]
pub(crate) struct Search(Regex);

impl Search {
    pub(crate) fn compile(text: &str) -> Result<Self, String> {
        if text.chars().count() > SEARCH_CHARS_MAX {
            return Err(format!("the search text exceeds {SEARCH_CHARS_MAX} characters"));
        }
        let mut builder = RegexBuilder::new(&text.chars().map(spellings).collect::<String>());
        let built = builder.case_insensitive(true).size_limit(PATTERN_BYTES_MAX).build();
        built.map(Self).map_err(|_| "the search text is too long: shorten it".to_owned())
    }

    /// Whether the key, a header's value or the body contains the text.
    pub(crate) fn matches(
        &self,
        message: &Message<'_>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        let mut found = Ok(false);
        message.visit_contents(&mut |bytes| {
            if found == Ok(false) {
                let charged = budget.charge(1).and_then(|()| budget.charge_bytes(bytes.len()));
                found = charged.map(|()| self.0.is_match(bytes));
            }
        });
        if message.is_undecodable && found == Ok(false) {
            let problem = "it cannot be decoded with its schema".to_owned();
            return Err(EvaluationError::BodyNotJson { problem });
        }
        found
    }
}

/// Returns a pattern for a character, and for the escapes that JSON encoders write instead of it.
fn spellings(character: char) -> String {
    let mut pattern = regex::escape(character.encode_utf8(&mut [0; 4]));
    if character.is_ascii_alphanumeric() || character == ' ' {
        return pattern;
    }
    if matches!(character, '"' | '\\' | '/') {
        pattern.insert_str(0, r"\\?");
    }
    let cases = [character.to_lowercase().to_string(), character.to_uppercase().to_string()];
    for case in BTreeSet::from_iter(cases.into_iter().chain([character.into()])) {
        pattern.push('|');
        for unit in case.encode_utf16() {
            // Writes to a string cannot fail.
            let _ = write!(pattern, r"\\u{unit:04x}");
        }
    }
    format!("(?:{pattern})")
}

#[cfg(test)]
mod tests {
    use crate::{Filter, Message, Meta};

    #[test]
    fn a_text_is_found_in_any_part_case_and_json_spelling() {
        let body = [b"\xff", &br#"M\u00fcller \ud83d\ude00 a\/b (1+1)"#[..]].concat();
        let headers = [("error", "Timed out")];
        let message = Message::new(&headers, Some("Ärger".as_bytes()), &body, Meta::default());
        let finds = |text| Filter::search(text).unwrap().evaluate(&message).unwrap();
        for text in ["MÜLLER", "\u{1f600}", "a/b", "(1+1)", "timed OUT", "ärg"] {
            assert!(finds(text), "{text}");
        }
        for text in ["muller", ".*", "error"] {
            assert!(!finds(text), "{text}");
        }
        for (text, expected) in
            [("key == 'body'", false), ("has(body.a)", true), ("search('')", true)]
        {
            assert_eq!(Filter::cel_for_scan(text).unwrap().reads_body(), expected, "{text}");
        }
        let combined = Filter::cel_for_scan("search('a/b') && !search('x')").unwrap();
        assert_eq!(combined.evaluate(&message), Ok(true));
    }

    #[test]
    fn stored_filters_and_long_or_computed_texts_are_refused() {
        assert!(Filter::cel("search('a')").is_err());
        assert!(Filter::cel_for_scan("search(key)").is_err());
        assert!(Filter::search(&"ü".repeat(200)).is_ok());
        assert!(Filter::search(&"ü".repeat(201)).unwrap_err().contains("200 characters"));
    }
}
