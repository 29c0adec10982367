//! Decodes text input to UTF-8. It handles byte-order marks (Notepad), UTF-16 (PowerShell), legacy
//! code pages and Windows line endings. Ambiguous input is never guessed at: it fails with an error
//! that suggests a fix.
//!
//! For output, [`escape`] makes untrusted text safe to display in a terminal, and
//! [`mask_urls`] hides the secrets in its URLs.

mod escape;
mod lines;
mod mask;

use std::borrow::Cow;
use std::str::FromStr;

use encoding_rs::{Encoding, UTF_8};

pub use self::escape::{escape, escape_json, escape_multiline};
pub use self::lines::{Line, LineError, LineReader};
pub use self::mask::{mask_url, mask_urls};

/// The encoding of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputEncoding {
    /// Text in this encoding, unless a byte-order mark indicates another.
    Text(&'static Encoding),
    /// Raw bytes, neither decoded nor validated. Lines end with a line feed.
    Bytes,
}

impl Default for InputEncoding {
    fn default() -> Self {
        Self::Text(UTF_8)
    }
}

impl FromStr for InputEncoding {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        if name.eq_ignore_ascii_case("bytes") {
            return Ok(Self::Bytes);
        }
        let known = Encoding::for_label_no_replacement(name.as_bytes());
        known.map(Self::Text).ok_or_else(|| {
            "expected \"bytes\" or an encoding name such as utf-8, utf-16le, windows-1252 or \
             shift_jis; convert other encodings with iconv"
                .to_owned()
        })
    }
}

/// Decodes a whole document from UTF-8, or from UTF-16 with a byte-order mark. The mark is removed.
///
/// # Errors
/// Fails if the input is in neither encoding. The message suggests a fix and, for UTF-8, names the
/// first invalid line.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let (encoding, bom_len) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom_len..]);
    text.ok_or_else(|| {
        let valid = std::str::from_utf8(bytes).map_or_else(|error| error.valid_up_to(), str::len);
        let line = bytes[..valid].iter().filter(|byte| **byte == b'\n').count() + 1;
        if encoding == UTF_8 {
            format!("line {line} is not UTF-8: save it as UTF-8")
        } else {
            format!(
                "input has a {} byte-order mark but is not valid in that encoding: save it as \
                     UTF-8",
                encoding.name()
            )
        }
    })
}

/// Like [`decode`], but replaces invalid bytes with U+FFFD. It is only for files whose data is
/// ASCII, such as PEM: their comments may be in any encoding, and their parser refuses a
/// replacement in the data.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    let (text, _encoding, _has_errors) = UTF_8.decode(bytes);
    text
}

/// Returns the name of the encoding indicated by a leading byte-order mark, if any.
pub fn bom_encoding(bytes: &[u8]) -> Option<&'static str> {
    Encoding::for_bom(bytes).map(|(encoding, _)| encoding.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_decode_identically_in_all_supported_encodings() {
        let text = "a = \"Grüße\"\n";
        let utf16: Vec<u8> = "\u{feff}"
            .encode_utf16()
            .chain(text.encode_utf16())
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [text.as_bytes(), format!("\u{feff}{text}").as_bytes(), &utf16] {
            assert_eq!(decode(bytes).expect("the input is valid text"), text);
        }
        let latin =
            decode(b"a = 1\nb = \"Gr\xfc\xdfe\"\n").expect_err("Latin-1 input is not valid UTF-8");
        assert_eq!(latin, "line 2 is not UTF-8: save it as UTF-8");
        let truncated =
            decode(&utf16[..utf16.len() - 1]).expect_err("the last character is truncated");
        assert!(
            truncated.starts_with("input has a UTF-16LE byte-order mark but is not valid"),
            "{truncated}"
        );
    }

    #[test]
    fn common_encoding_names_are_accepted() {
        let name = |text: &str| match text.parse() {
            Ok(InputEncoding::Text(encoding)) => encoding.name(),
            Ok(InputEncoding::Bytes) => "bytes",
            Err(_) => "unknown",
        };
        for (label, known) in [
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
            assert_eq!(name(label), known, "{label}");
        }
    }
}
