//! Text as people have it: with the byte-order mark of Notepad, in the UTF-16 of PowerShell or the
//! code page of an old program, with line ends of Windows. It comes out as the same text in UTF-8,
//! or with a message that says what to do. Nothing is guessed where two readings are possible.
//!
//! For output, [`escape`] makes untrusted text safe to display in a terminal.

mod escape;
mod lines;

use std::borrow::Cow;
use std::str::FromStr;

use encoding_rs::{Encoding, UTF_8};

pub use self::escape::{escape, escape_json, escape_multiline};
pub use self::lines::{Line, LineReader, Problem};

/// What the bytes of an input are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Written {
    /// Text in this encoding, or in the one that its byte-order mark names.
    Text(&'static Encoding),
    /// Bytes that nobody looks at, with a line feed behind each line.
    Bytes,
}

impl Default for Written {
    fn default() -> Self {
        Self::Text(UTF_8)
    }
}

impl FromStr for Written {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        if name.eq_ignore_ascii_case("bytes") {
            return Ok(Self::Bytes);
        }
        let known = Encoding::for_label_no_replacement(name.as_bytes());
        known.map(Self::Text).ok_or_else(|| {
            "expected bytes or the name of an encoding, such as utf-8, utf-16le, windows-1252 or \
             shift_jis; iconv converts from others"
                .to_owned()
        })
    }
}

/// A whole document in UTF-8, or in UTF-16 with a byte-order mark; the mark is left out.
///
/// # Errors
/// It is neither: in which line, and what to do.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    text.ok_or_else(|| {
        let valid = std::str::from_utf8(bytes).map_or_else(|error| error.valid_up_to(), str::len);
        let line = bytes[..valid].iter().filter(|byte| **byte == b'\n').count() + 1;
        if encoding == UTF_8 {
            format!("line {line} is not UTF-8: save it as UTF-8")
        } else {
            format!("it is not {}, as its first bytes say: save it as UTF-8", encoding.name())
        }
    })
}

/// The encoding whose byte-order mark is in front.
#[must_use]
pub fn marked(bytes: &[u8]) -> Option<&'static str> {
    Encoding::for_bom(bytes).map(|(encoding, _)| encoding.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_the_same_however_it_was_saved() {
        let text = "a = \"Grüße\"\n";
        let utf16: Vec<u8> = "\u{feff}"
            .encode_utf16()
            .chain(text.encode_utf16())
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [text.as_bytes(), format!("\u{feff}{text}").as_bytes(), &utf16] {
            assert_eq!(decode(bytes).expect("it is text"), text);
        }
        let latin = decode(b"a = 1\nb = \"Gr\xfc\xdfe\"\n").expect_err("it is in a code page");
        assert_eq!(latin, "line 2 is not UTF-8: save it as UTF-8");
        let cut = decode(&utf16[..utf16.len() - 1]).expect_err("half a letter is missing");
        assert!(cut.starts_with("it is not UTF-16LE"), "{cut}");
    }

    #[test]
    fn encodings_have_the_names_that_people_use() {
        let name = |text: &str| match text.parse() {
            Ok(Written::Text(encoding)) => encoding.name(),
            Ok(Written::Bytes) => "bytes",
            Err(_) => "unknown",
        };
        for (given, known) in [
            ("utf-8", "UTF-8"),
            ("UTF8", "UTF-8"),
            ("bytes", "bytes"),
            ("cp1252", "windows-1252"),
            ("latin1", "windows-1252"),
            ("Shift_JIS", "Shift_JIS"),
            ("utf-16le", "UTF-16LE"),
            ("cp850", "unknown"),
            ("", "unknown"),
        ] {
            assert_eq!(name(given), known, "{given}");
        }
    }
}
