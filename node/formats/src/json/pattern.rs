//! Regular expressions: translated from ECMA 262, and compiled within a size limit.

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind, Look};

use super::limits::{PATTERN_BYTES_MAX, PATTERN_SIZES, PATTERN_STATES_PER_STEP, PATTERNS_SIZE_MAX};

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
    pub size: usize,
    /// The number of states that can be active at once, each of which reads every byte.
    width: usize,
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
                Ok(regex) => {
                    charge(size)?;
                    let hir = regex_syntax::parse(&text).map_err(|error| error.to_string())?;
                    let is_anchored = hir.properties().look_set_prefix().contains(Look::Start);
                    return Ok(Self { regex, size, width: width(&hir, is_anchored) });
                }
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
        1 + (text.len() + 1).saturating_mul(self.width) / PATTERN_STATES_PER_STEP
    }
}

/// An upper bound of the states of `hir` that are active at once. If it can start at only one
/// offset of the text, a repetition of fixed length is in only one of its copies at a time. The
/// compiled size does not show this: it is large for the common and fast `^.{1,255}$`.
fn width(hir: &Hir, mut has_one_start: bool) -> usize {
    match hir.kind() {
        HirKind::Literal(literal) if !has_one_start => literal.0.len(),
        HirKind::Empty | HirKind::Literal(_) | HirKind::Class(_) | HirKind::Look(_) => 1,
        HirKind::Capture(group) => width(&group.sub, has_one_start),
        HirKind::Alternation(all) => {
            all.iter().map(|one| width(one, has_one_start)).fold(0, usize::saturating_add)
        }
        HirKind::Concat(parts) => parts.iter().fold(0, |sum, part| {
            let own = width(part, has_one_start);
            has_one_start = has_one_start && characters(part).is_some();
            own.saturating_add(sum)
        }),
        HirKind::Repetition(repeated) => {
            if has_one_start && characters(&repeated.sub).is_some_and(|count| count > 0) {
                return width(&repeated.sub, true);
            }
            let copies = repeated.max.unwrap_or(repeated.min).max(1);
            width(&repeated.sub, false).saturating_mul(copies as usize)
        }
    }
}

/// The number of characters that `hir` matches, if it is always the same.
fn characters(hir: &Hir) -> Option<usize> {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => Some(0),
        HirKind::Literal(literal) => Some(str::from_utf8(&literal.0).ok()?.chars().count()),
        HirKind::Class(_) => Some(1),
        HirKind::Capture(group) => characters(&group.sub),
        HirKind::Alternation(all) => {
            all.iter().map(characters).reduce(|one, other| one.filter(|_| one == other))?
        }
        HirKind::Concat(parts) => {
            parts.iter().try_fold(0, |sum, part| characters(part)?.checked_add(sum))
        }
        HirKind::Repetition(repeated) => {
            let copies = repeated.max.filter(|max| *max == repeated.min)?;
            characters(&repeated.sub)?.checked_mul(copies as usize)
        }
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
            // For a pattern with captures, the library builds another automaton of up to 1 MiB.
            '(' if !is_in_class => {
                let mut after = characters.clone();
                let is_named = after.next() == Some('?')
                    && after.find(|next| *next != 'P') == Some('<')
                    && after.find(|next| !next.is_alphanumeric() && *next != '_') == Some('>');
                if is_named {
                    characters = after;
                }
                text.push_str(if is_named || characters.peek() != Some(&'?') {
                    "(?:"
                } else {
                    "("
                });
            }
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
