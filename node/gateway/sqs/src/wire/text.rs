//! Which characters a text may have, and how bytes become text.

/// Whether XML 1.0 has this character. SQS allows no others in messages, in either form.
pub(crate) fn is_xml_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// The bytes as text, if they are UTF-8 and have only characters of XML.
pub(crate) fn as_xml_text(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    // No branch, so that it is vectorized. U+FFFE and U+FFFF begin with 0xef.
    let is_suspect = |byte: u8| (byte < b' ') & (byte != b'\n') | (byte == 0xef);
    let has_suspect = bytes.iter().fold(false, |found, byte| found | is_suspect(*byte));
    (!has_suspect || text.chars().all(is_xml_char)).then_some(text)
}

/// Appends a text as the content of an XML element.
pub(super) fn escape_xml(text: &str, out: &mut Vec<u8>) {
    let mut done = 0;
    for (at, character) in text.char_indices() {
        let escaped = match character {
            '&' => "&amp;",
            '<' => "&lt;",
            '>' => "&gt;",
            // Parsers turn a literal one into a line feed.
            '\r' => "&#xD;",
            _ if is_xml_char(character) => continue,
            // Never in a message, but an error may repeat one.
            _ => "\u{fffd}",
        };
        out.extend_from_slice(&text.as_bytes()[done..at]);
        out.extend_from_slice(escaped.as_bytes());
        done = at + character.len_utf8();
    }
    out.extend_from_slice(&text.as_bytes()[done..]);
}

/// Lower-case hexadecimal digits.
pub(crate) fn hex(bytes: impl AsRef<[u8]>) -> String {
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    bytes.as_ref().iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}
