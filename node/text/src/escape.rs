//! Escapes characters that a terminal would interpret instead of displaying.
//!
//! Backslashes are not escaped, so JSON stays readable and escaping twice changes nothing. The
//! result is for display: it cannot be converted back.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Whether `c` is a control character (C0, DEL, C1), a line or paragraph separator, or a
/// bidirectional embedding, override or isolate.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `text` as one printable line. Control characters and invalid UTF-8 become escape
/// sequences such as `\n`, `\x1b` and `\u{202e}`.
pub fn escape(text: impl AsRef<[u8]>) -> String {
    escape_except(text.as_ref(), &[])
}

/// Returns `text` escaped as by [`escape`], except for line feeds and tabs.
pub fn escape_multiline(text: impl AsRef<[u8]>) -> String {
    escape_except(text.as_ref(), &['\n', '\t'])
}

fn escape_except(bytes: &[u8], allowed: &[char]) -> String {
    let mut escaped = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match u8::try_from(c) {
                _ if !needs_escape(c) || allowed.contains(&c) => escaped.push(c),
                Ok(byte @ ..0x80) => escaped.extend(byte.escape_ascii().map(char::from)),
                Ok(_) | Err(_) => escaped.extend(c.escape_unicode()),
            }
        }
        escaped.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    escaped
}

/// Makes serialized JSON safe for a terminal, by writing the characters that [`escape`] would
/// replace as `\uXXXX`. The parsed values stay the same.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    let is_escaped = |c: char| c >= '\x7f' && needs_escape(c);
    if !json.contains(is_escaped) {
        return Cow::Borrowed(json);
    }
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if is_escaped(c) {
            write!(escaped, "\\u{:04x}", u32::from(c)).expect("writing to a String cannot fail");
        } else {
            escaped.push(c);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_bytes_are_escaped() {
        let text = "a\x1b[31m\r\n\t\0\x7f\u{9b}\u{202e}\u{2066}";
        assert_eq!(escape(text), r"a\x1b[31m\r\n\t\x00\x7f\u{9b}\u{202e}\u{2066}");
        assert_eq!(escape(escape(text)), escape(text));
        assert_eq!(escape(b"\xffa\x9b"), r"\xffa\x9b");
        assert_eq!(escape_multiline("a\tb\r\n\x1b"), "a\tb\\r\n\\x1b");
    }

    #[test]
    fn printable_text_is_unchanged() {
        let text = "Grüße, 日本語, \u{1f469}\u{200d}\u{1f4bb}, {\"a\": 'b\\c'}";
        assert_eq!(escape(text), text);
        assert!(matches!(escape_json(text), Cow::Borrowed(_)));
    }

    #[test]
    fn json_gets_json_escapes_and_keeps_its_layout() {
        assert_eq!(escape_json("[\n\"\x7f\u{9b}\u{202e}\"]"), "[\n\"\\u007f\\u009b\\u202e\"]");
    }
}
