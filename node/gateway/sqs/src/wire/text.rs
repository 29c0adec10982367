//! XML character rules, XML escaping and hexadecimal encoding.

/// Whether XML 1.0 allows `character`. SQS restricts messages to this set in both protocols.
pub(crate) fn is_xml_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// Returns `bytes` as text if they are UTF-8 and contain only valid XML characters.
pub(crate) fn as_xml_text(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    // A quick scan for bytes of possibly invalid characters: control characters, and 0xef, which
    // starts U+FFFE and U+FFFF. It avoids branches so that it is vectorized.
    let is_suspect = |byte: u8| (byte < b' ') & (byte != b'\n') | (byte == 0xef);
    let has_suspect = bytes.iter().fold(false, |found, byte| found | is_suspect(*byte));
    (!has_suspect || text.chars().all(is_xml_char)).then_some(text)
}

/// Appends `text`, escaped as XML element content.
pub(super) fn escape_xml(text: &str, out: &mut Vec<u8>) {
    let mut done = 0;
    for (at, character) in text.char_indices() {
        let escaped = match character {
            '&' => "&amp;",
            '<' => "&lt;",
            '>' => "&gt;",
            // XML parsers normalize a literal carriage return to a line feed.
            '\r' => "&#xD;",
            _ if is_xml_char(character) => continue,
            // Messages never contain invalid characters, but an error may quote one.
            _ => "\u{fffd}",
        };
        out.extend_from_slice(&text.as_bytes()[done..at]);
        out.extend_from_slice(escaped.as_bytes());
        done = at + character.len_utf8();
    }
    out.extend_from_slice(&text.as_bytes()[done..]);
}

/// Encodes bytes as lowercase hexadecimal.
pub(crate) fn hex(bytes: impl AsRef<[u8]>) -> String {
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    bytes.as_ref().iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}
