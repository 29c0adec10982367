//! The regular expression of a `matches` call, and its evaluation cost.

use regex::{RegexBuilder, bytes};

use crate::cost::Budget;
use crate::error::EvaluationError;
use crate::limits::PATTERN_BYTES_MAX;

/// A regular expression up to this compiled size, in bytes, counts as small and is charged less for
/// matching.
const SMALL_PATTERN_BYTES_MAX: usize = 1024;
const SMALL_PATTERN_STEPS: usize = 2;
/// Minimum cost per input byte of matching a large regular expression. The cost grows by 1 for
/// every [`SIZE_PER_STEP`] bytes of compiled size.
const LARGE_PATTERN_STEPS: usize = 16;
const SIZE_PER_STEP: usize = 512;

/// A compiled regular expression.
#[derive(Debug)]
pub(crate) struct Pattern {
    regex: bytes::Regex,
    /// The cost of matching one input byte, counted toward a filter's cost limit. It is higher for
    /// larger patterns.
    steps_per_byte: usize,
}

impl Pattern {
    pub(crate) fn compile(text: &str) -> Result<Self, regex::Error> {
        let text = &ascii_classes(text);
        let mut builder = bytes::RegexBuilder::new(text);
        let builder = builder.size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
        let regex = builder.build()?;
        let size = compiled_size(text);
        let large = (size / SIZE_PER_STEP).saturating_add(LARGE_PATTERN_STEPS);
        let steps_per_byte =
            if size <= SMALL_PATTERN_BYTES_MAX { SMALL_PATTERN_STEPS } else { large };
        Ok(Self { regex, steps_per_byte })
    }

    pub(crate) fn matches(&self, text: &str, budget: &mut Budget) -> Result<bool, EvaluationError> {
        budget.charge(text.len().saturating_mul(self.steps_per_byte))?;
        Ok(self.regex.is_match(text.as_bytes()))
    }
}

/// Rewrites `\d`, `\w`, `\s` and `\b` to their ASCII meaning. CEL requires RE2 syntax, where they
/// are ASCII-only; in the `regex` crate they are Unicode-aware. All other syntax is the same in
/// both.
fn ascii_classes(pattern: &str) -> String {
    let mut ascii = String::with_capacity(pattern.len());
    let mut is_in_class = false;
    let mut chars = pattern.chars();
    while let Some(ch) = chars.next() {
        match ch {
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            _ => {}
        }
        if ch != '\\' {
            ascii.push(ch);
            continue;
        }
        match chars.next() {
            Some('d') => ascii.push_str("[0-9]"),
            Some('D') => ascii.push_str("[^0-9]"),
            Some('w') => ascii.push_str("[0-9A-Za-z_]"),
            Some('W') => ascii.push_str("[^0-9A-Za-z_]"),
            Some('s') => ascii.push_str(r"[\t\n\f\r ]"),
            Some('S') => ascii.push_str(r"[^\t\n\f\r ]"),
            Some('b') if !is_in_class => ascii.push_str(r"(?-u:\b)"),
            Some('B') if !is_in_class => ascii.push_str(r"(?-u:\B)"),
            Some(other) => ascii.extend(['\\', other]),
            None => ascii.push('\\'),
        }
    }
    ascii
}

/// Returns the compiled size of a regular expression in bytes, rounded up to a power of two.
/// Unicode support is left out if the pattern allows it, because it adds size but little matching
/// time.
fn compiled_size(text: &str) -> usize {
    let powers = || (10_u32..).map_while(|bits| 1_usize.checked_shl(bits));
    let sizes = || powers().take_while(|bytes| *bytes < PATTERN_BYTES_MAX);
    let plain = |limit: &usize| {
        bytes::RegexBuilder::new(text).unicode(false).size_limit(*limit).build().is_ok()
    };
    let unicode = |limit: &usize| RegexBuilder::new(text).size_limit(*limit).build().is_ok();
    sizes().find(plain).or_else(|| sizes().find(unicode)).unwrap_or(PATTERN_BYTES_MAX)
}
