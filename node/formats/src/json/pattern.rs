//! Regular expressions: translated from ECMA 262, and compiled within a size limit.

use std::collections::HashMap;
use std::sync::Arc;

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind, Look};

use super::automaton::{Automaton, LOOK_AROUNDS};
use super::limits::{PATTERN_BYTES_MAX, PATTERN_SIZES, PATTERN_STATES_PER_STEP, PATTERNS_SIZE_MAX};

const DIGIT: &str = "0-9";
const WORD: &str = "0-9A-Za-z_";
const SPACE: &str = r"\t-\r\x20\xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";

/// Sizes charged for work that precedes the library's own size check: expanding a Unicode class,
/// and folding the case of a class.
const UNICODE_CLASS_SIZE: usize = 8 << 10;
const FOLDED_CLASS_SIZE: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Pattern {
    pub source: String,
    matcher: Matcher,
}

#[derive(Debug)]
enum Matcher {
    /// `width` is the number of states that can be active at once, each of which reads every byte.
    Library {
        regex: Regex,
        width: usize,
    },
    Automaton(Automaton),
    /// The reason why the pattern cannot be run. It matches nothing.
    Unsupported(String),
}

impl Pattern {
    /// Passes its steps to `spend`, whose error ends the search.
    #[inline]
    pub fn is_match<E>(
        &self,
        text: &str,
        spend: &mut impl FnMut(usize) -> Result<(), E>,
    ) -> Result<bool, E> {
        match &self.matcher {
            Matcher::Library { regex, width } => {
                spend(1 + (text.len() + 1).saturating_mul(*width) / PATTERN_STATES_PER_STEP)?;
                Ok(regex.is_match(text))
            }
            Matcher::Automaton(automaton) => {
                spend(1)?;
                automaton.is_match(text, spend)
            }
            Matcher::Unsupported(_) => spend(1).map(|()| false),
        }
    }

    /// The reason why the pattern cannot be enforced, if there is one.
    pub fn obstacle(&self) -> Option<String> {
        let Matcher::Unsupported(reason) = &self.matcher else { return None };
        Some(format!("unsupported pattern ({reason}): {:?}", self.source))
    }
}

/// The patterns of one schema. Each is compiled once.
#[derive(Default)]
pub(super) struct Patterns {
    known: HashMap<String, Arc<Pattern>>,
    /// The sizes that the `regex` crate was allowed.
    library_size: usize,
    /// The sizes of the automata and of the expanded classes.
    own_size: usize,
    /// The estimated memory.
    pub bytes: usize,
}

impl Patterns {
    pub fn add(&mut self, source: &str) -> Arc<Pattern> {
        if let Some(known) = self.known.get(source) {
            return Arc::clone(known);
        }
        let matcher = self.compile(source).unwrap_or_else(Matcher::Unsupported);
        let pattern = Arc::new(Pattern { source: source.to_owned(), matcher });
        self.bytes += size_of::<Pattern>() + source.len();
        self.known.insert(source.to_owned(), Arc::clone(&pattern));
        pattern
    }

    fn compile(&mut self, source: &str) -> Result<Matcher, String> {
        if source.len() > PATTERN_BYTES_MAX {
            return Err(format!("longer than the limit of {PATTERN_BYTES_MAX} bytes"));
        }
        let (text, look_arounds) = translate(source);
        let unicode = text.matches(r"\p").count() + text.matches(r"\P").count();
        let is_flag = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() && c != 'P');
        let has_flags = text.split("(?").skip(1).any(is_flag);
        let folded = if has_flags { unicode + source.matches('[').count() } else { 0 };
        self.charge(unicode * UNICODE_CLASS_SIZE + folded * FOLDED_CLASS_SIZE)?;
        let hir = regex_syntax::parse(&text).map_err(|error| {
            error.to_string().rsplit("error: ").next().unwrap_or_default().to_owned()
        })?;
        if look_arounds == 0
            && let Some(regex) = self.compile_with_library(&text)
        {
            let is_anchored = hir.properties().look_set_prefix().contains(Look::Start);
            return Ok(Matcher::Library { regex, width: width(&hir, is_anchored) });
        }
        let automaton = Automaton::new(&hir);
        // A failed attempt counts too, which bounds the time of all attempts.
        self.charge(automaton.as_ref().map_or(Automaton::STATE_BYTES_MAX, Automaton::bytes))?;
        let automaton = automaton?;
        self.bytes += automaton.bytes();
        Ok(Matcher::Automaton(automaton))
    }

    /// Returns `None` if the result is too large.
    fn compile_with_library(&mut self, text: &str) -> Option<Regex> {
        let room = PATTERNS_SIZE_MAX.saturating_sub(self.library_size);
        let mut tried = 0;
        for size in PATTERN_SIZES.into_iter().filter(|size| *size <= room) {
            if let Ok(regex) = RegexBuilder::new(text).size_limit(size).build() {
                self.library_size += size;
                // There is a second automaton for searching backwards.
                self.bytes += 2 * size;
                return Some(regex);
            }
            tried = size;
        }
        self.library_size += tried / 4;
        None
    }

    fn charge(&mut self, size: usize) -> Result<(), String> {
        self.own_size = self.own_size.saturating_add(size);
        if self.own_size > PATTERNS_SIZE_MAX {
            let limit = PATTERNS_SIZE_MAX >> 20;
            return Err(format!("the patterns compile to more than the limit of {limit} MiB"));
        }
        Ok(())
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

/// Rewrites the syntax that means something else to the `regex` crate. Also returns the number of
/// look-arounds, each of which becomes a named group.
fn translate(source: &str) -> (String, usize) {
    let mut text = String::with_capacity(source.len());
    let (mut is_in_class, mut look_arounds) = (false, 0);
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
                let start: String = characters.clone().take(3).collect();
                let kind = LOOK_AROUNDS.iter().find(|(syntax, _)| start.starts_with(*syntax));
                if let Some((syntax, kind)) = kind {
                    characters.nth(syntax.len() - 1);
                    look_arounds += 1;
                    text.push_str(&format!("(?P<{kind}_{look_arounds}>"));
                    continue;
                }
                let mut after = characters.clone();
                let is_named = after.next() == Some('?')
                    && after.find(|next| *next != 'P') == Some('<')
                    && after.find(|next| !next.is_alphanumeric() && !"_.[]".contains(*next))
                        == Some('>');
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
    (text, look_arounds)
}
