//! Compiles and matches a single topic pattern. The [trie](crate::trie) matches many patterns at
//! once.

use crate::Error;
use crate::limits::{KEY_BYTES_MAX, PATTERN_WORDS_MAX};

/// The syntax of a topic pattern. In both syntaxes, patterns and routing keys are dot-separated
/// words, and `*` matches exactly one word.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Syntax {
    /// AMQP: `#` matches zero or more words and may appear anywhere, any number of times; `>` is a
    /// literal word. Words may be empty, and the empty pattern matches the empty key.
    #[default]
    Amqp,
    /// NATS: `>` matches one or more words and must be the last word; `#` is a literal word. Words
    /// must not be empty.
    Nats,
}

/// A word of a compiled pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Token {
    /// Exactly this word.
    Word(Box<str>),
    /// Any one word.
    One,
    /// Zero or more words.
    Any,
}

/// A compiled topic pattern, for matching keys without a routing table, as subscriptions do.
///
/// ```
/// use kontiki_routing::{Pattern, Syntax};
///
/// let pattern = Pattern::compile("orders.#.failed", Syntax::Amqp)?;
/// assert!(pattern.matches("orders.failed"));
/// assert!(pattern.matches("orders.eu.retail.failed"));
/// assert!(!pattern.matches("orders.eu"));
/// # Ok::<(), kontiki_routing::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    tokens: Box<[Token]>,
}

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// [`Error::TooLong`] above [`KEY_BYTES_MAX`] bytes, [`Error::TooManyWords`] above
    /// [`PATTERN_WORDS_MAX`] words, and [`Error::BadPattern`] if a [`Syntax::Nats`] pattern has an
    /// empty word or a `>` that is not the last word.
    pub fn compile(pattern: &str, syntax: Syntax) -> Result<Self, Error> {
        Error::check_length("pattern", pattern, KEY_BYTES_MAX)?;
        let count = words(pattern).count();
        if count > PATTERN_WORDS_MAX {
            let pattern = pattern.to_owned();
            return Err(Error::TooManyWords { pattern, words: count, limit: PATTERN_WORDS_MAX });
        }
        let invalid = |problem| Error::BadPattern { pattern: pattern.to_owned(), problem };
        if syntax == Syntax::Nats && pattern.is_empty() {
            return Err(invalid(EMPTY_WORD));
        }
        let mut tokens = Vec::with_capacity(count + 1);
        for (index, word) in words(pattern).enumerate() {
            match (word, syntax) {
                ("*", _) => tokens.push(Token::One),
                ("#", Syntax::Amqp) => tokens.push(Token::Any),
                (">", Syntax::Nats) if index + 1 == count => {
                    tokens.extend([Token::One, Token::Any]);
                }
                (">", Syntax::Nats) => {
                    return Err(invalid(
                        "`>` must be the last word; use `*` to match one word elsewhere",
                    ));
                }
                ("", Syntax::Nats) => return Err(invalid(EMPTY_WORD)),
                (word, _) => tokens.push(Token::Word(word.into())),
            }
        }
        Ok(Self { tokens: tokens.into() })
    }

    /// Returns the pattern that matches only `key`, which may contain wildcards as text.
    pub fn literal(key: &str) -> Self {
        Self { tokens: words(key).map(|word| Token::Word(word.into())).collect() }
    }

    /// Returns the text with which all matching keys start, and whether only that text matches.
    pub fn prefix(&self) -> (String, bool) {
        let words = self.tokens.iter().map_while(|token| match token {
            Token::Word(word) => Some(&**word),
            Token::One | Token::Any => None,
        });
        let words: Vec<&str> = words.collect();
        (words.join("."), words.len() == self.tokens.len())
    }

    /// Returns whether the routing key matches. Takes O(key words × pattern words) time for any
    /// pattern, does not allocate, and accepts keys of any length.
    pub fn matches(&self, key: &str) -> bool {
        let mut tokens = &self.tokens[..];
        let mut rest = words(key);
        // After a mismatch, backtrack to the most recent `#` and let it match one more word.
        // Earlier `#`s never need backtracking. Holds the remaining pattern and key at that point.
        let mut resume = None;
        loop {
            let mut ahead = rest.clone();
            match (tokens.split_first(), ahead.next()) {
                (Some((Token::Any, after)), _) => {
                    tokens = after;
                    resume = Some((after, rest.clone()));
                    continue;
                }
                (None, None) => return true,
                (Some((Token::One, after)), Some(_)) => {
                    (tokens, rest) = (after, ahead);
                    continue;
                }
                (Some((Token::Word(expected), after)), Some(word)) if **expected == *word => {
                    (tokens, rest) = (after, ahead);
                    continue;
                }
                (Some((Token::Word(_) | Token::One, _)) | None, _) => {}
            }
            let Some((after, from)) = &mut resume else { return false };
            if from.next().is_none() {
                return false;
            }
            (tokens, rest) = (after, from.clone());
        }
    }

    pub(crate) fn tokens(&self) -> &[Token] {
        &self.tokens
    }
}

const EMPTY_WORD: &str = "empty word; remove the extra dot, or use `*` to match any word";

/// Splits a pattern or key into words. As in RabbitMQ, the empty string has no words, and `a.` has
/// two, the second of them empty.
pub(crate) fn words(key: &str) -> impl Iterator<Item = &str> + Clone {
    let max_words = if key.is_empty() { 0 } else { usize::MAX };
    key.split('.').take(max_words)
}
