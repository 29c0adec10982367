//! Regular expressions: translated from ECMA 262, and compiled within a size limit.

use regex::{Regex, RegexBuilder};

use super::limits::{PATTERN_BYTES_MAX, PATTERN_SIZES, PATTERNS_SIZE_MAX};

const DIGIT: &str = "0-9";
const WORD: &str = "0-9A-Za-z_";
const SPACE: &str = r"\t-\r\x20\xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";

/// Sizes charged for work that precedes the library's own size check: expanding a Unicode class,
/// and folding the case of a class.
const UNICODE_CLASS_SIZE: usize = 8 << 10;
const FOLDED_CLASS_SIZE: usize = 256 << 10;

#[derive(Debug, Clone)]
pub(super) struct Pattern {
    pub regex: Regex,
    /// The compiled size, rounded up.
    size: usize,
}

impl Pattern {
    /// Compiles `source`, and adds its size to the schema's `total`.
    pub fn new(source: &str, total: &mut usize) -> Result<Self, String> {
        if source.len() > PATTERN_BYTES_MAX {
            return Err(format!("a pattern is longer than the limit of {PATTERN_BYTES_MAX} bytes"));
        }
        let mut charge = |size: usize| {
            *total += size;
            if *total > PATTERNS_SIZE_MAX {
                let limit = PATTERNS_SIZE_MAX >> 20;
                return Err(format!("the patterns compile to more than the limit of {limit} MiB"));
            }
            Ok(())
        };
        let text = translate(source);
        let unicode = text.matches(r"\p").count() + text.matches(r"\P").count();
        let is_flag = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() && c != 'P');
        let has_flags = text.split("(?").skip(1).any(is_flag);
        let folded = if has_flags { unicode + source.matches('[').count() } else { 0 };
        charge(unicode * UNICODE_CLASS_SIZE + folded * FOLDED_CLASS_SIZE)?;
        for size in PATTERN_SIZES {
            match RegexBuilder::new(&text).size_limit(size).build() {
                Ok(regex) => return charge(size).map(|()| Self { regex, size }),
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(error) => {
                    let error = error.to_string();
                    let reason = error.rsplit("error: ").next().unwrap_or_default();
                    return Err(format!("invalid pattern ({reason}): {source:?}"));
                }
            }
        }
        let limit = PATTERN_SIZES[PATTERN_SIZES.len() - 1] >> 20;
        Err(format!("a pattern compiles to more than the limit of {limit} MiB: {source:?}"))
    }

    /// The validation steps that matching `text` counts as.
    pub fn steps(&self, text: &str) -> usize {
        1 + text.len().saturating_mul(self.size / PATTERN_SIZES[0]) / 16
    }
}

/// Rewrites the syntax that means something else to the `regex` crate. `boon` would do some of
/// this, but it parses the whole pattern again for each escape.
fn translate(source: &str) -> String {
    let mut text = String::with_capacity(source.len());
    let mut is_in_class = false;
    let mut characters = source.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('d') => text.extend(["[", DIGIT, "]"]),
                Some('D') => text.extend(["[^", DIGIT, "]"]),
                Some('w') => text.extend(["[", WORD, "]"]),
                Some('W') => text.extend(["[^", WORD, "]"]),
                Some('s') => text.extend(["[", SPACE, "]"]),
                Some('S') => text.extend(["[^", SPACE, "]"]),
                Some('b') => text.push_str(if is_in_class { r"\x08" } else { r"(?-u:\b)" }),
                Some(literal @ ('a' | '<' | '>')) => text.push(literal),
                Some('c') => match characters.next_if(char::is_ascii_alphabetic) {
                    Some(letter) => text.push_str(&format!(r"\x{:02X}", u32::from(letter) % 32)),
                    None => text.push_str(r"\c"),
                },
                other => text.extend(std::iter::once('\\').chain(other)),
            },
            '[' | '&' | '~' if is_in_class => text.extend(['\\', character]),
            '[' | ']' => {
                is_in_class = character == '[';
                text.push(character);
            }
            _ => text.push(character),
        }
    }
    text
}
