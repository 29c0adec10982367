//! Length, depth and lexical checks that run before an expression is parsed.
//!
//! The parser, compiler and interpreter are recursive, so this scan first limits the nesting depth,
//! without recursion. It also rejects input that the parser might split into different tokens,
//! which could hide deep nesting.

use std::iter::Peekable;
use std::str::CharIndices;

use crate::error::{FilterError, Position};
use crate::limits::{EXPRESSION_BYTES_MAX, EXPRESSION_DEPTH_MAX};

/// One nesting level: an open bracket, or the top level of the expression.
struct Level {
    /// The closing bracket; `None` at the top level.
    close: Option<char>,
    opened_at: usize,
    /// Length of the current chain of binary operators, as in `a + b + c`. Each one adds a level to
    /// the syntax tree.
    chain: usize,
    /// Number of chained conditional operators, as in `a ? b : c ? d : e`. Each one adds a level to
    /// the syntax tree.
    conditions: usize,
}

struct Scanner<'t> {
    text: &'t str,
    chars: Peekable<CharIndices<'t>>,
    levels: Vec<Level>,
}

/// Checks length, nesting depth, bracket pairing, string literals and the characters outside them.
pub(crate) fn check(text: &str) -> Result<(), FilterError> {
    let bytes = text.len();
    if bytes > EXPRESSION_BYTES_MAX {
        return Err(FilterError::TooLong { what: "expression", bytes, max: EXPRESSION_BYTES_MAX });
    }
    let top = Level { close: None, opened_at: 0, chain: 0, conditions: 0 };
    let mut scan = Scanner { text, chars: text.char_indices().peekable(), levels: vec![top] };
    while let Some((at, ch)) = scan.chars.next() {
        scan.token(at, ch)?;
    }
    match scan.levels.last() {
        Some(Level { close: Some(close), opened_at, .. }) => {
            Err(scan.error_at(*opened_at, &format!("unclosed bracket: missing `{close}`")))
        }
        Some(Level { close: None, .. }) | None => Ok(()),
    }
}

impl Scanner<'_> {
    fn token(&mut self, at: usize, ch: char) -> Result<(), FilterError> {
        match ch {
            ' ' | '\t' | '\n' | '\r' | '\x0c' => {}
            '/' if self.consume('/') => while self.chars.next_if(|(_, c)| *c != '\n').is_some() {},
            '"' | '\'' => self.string(at, ch, false)?,
            'a'..='z' | 'A'..='Z' | '_' => self.word(at)?,
            '0'..='9' => while self.chars.next_if(|(_, c)| c.is_ascii_alphanumeric()).is_some() {},
            '(' => self.open(at, ')')?,
            '[' => self.open(at, ']')?,
            '{' => self.open(at, '}')?,
            ')' | ']' | '}' => self.close(at, ch)?,
            '&' | '|' if self.consume(ch) => self.reset(false),
            ',' => self.reset(true),
            ':' => self.reset(false),
            '?' => {
                self.reset(false);
                if let Some(level) = self.levels.last_mut() {
                    level.conditions = level.conditions.saturating_add(1);
                }
                self.check_depth(at)?;
            }
            '<' | '>' | '!' | '=' => {
                self.consume('=');
                self.extend_chain(at)?;
            }
            '+' | '-' | '*' | '/' | '%' | '.' => self.extend_chain(at)?,
            '`' => return Err(self.error_at(
                at,
                "backticks are not supported: use `[\"a-b\"]` for a key with special characters",
            )),
            _ => return Err(self.error_at(at, "unexpected character")),
        }
        Ok(())
    }

    fn consume(&mut self, expected: char) -> bool {
        self.chars.next_if(|(_, ch)| *ch == expected).is_some()
    }

    /// Scans an identifier, `in`, or a string literal with the prefix `r`, `b` or both.
    fn word(&mut self, at: usize) -> Result<(), FilterError> {
        let is_identifier_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
        while self.chars.next_if(|(_, c)| is_identifier_char(*c)).is_some() {}
        let end = self.chars.peek().map_or(self.text.len(), |(end, _)| *end);
        let word = self.text.get(at..end).unwrap_or_default();
        if word == "in" {
            self.extend_chain(at)?;
        }
        let is_prefix = ["r", "b", "br", "rb"].iter().any(|p| word.eq_ignore_ascii_case(p));
        if is_prefix && let Some((at, quote)) = self.chars.next_if(|(_, c)| "'\"".contains(*c)) {
            self.string(at, quote, word.contains(['r', 'R']))?;
        }
        Ok(())
    }

    fn string(&mut self, at: usize, quote: char, is_raw: bool) -> Result<(), FilterError> {
        let is_triple_quoted = if self.consume(quote) {
            if !self.consume(quote) {
                return Ok(());
            }
            true
        } else {
            false
        };
        let mut quotes = 0_u8;
        while let Some((inner, ch)) = self.chars.next() {
            match ch {
                _ if ch == quote && !is_triple_quoted => return Ok(()),
                _ if ch == quote => {
                    quotes = quotes.saturating_add(1);
                    if quotes == 3 {
                        return Ok(());
                    }
                    continue;
                }
                '\n' | '\r' if !is_triple_quoted => break,
                '\\' if !is_raw => self.escape(inner)?,
                _ => {}
            }
            quotes = 0;
        }
        Err(self.error_at(at, "unterminated string literal"))
    }

    fn escape(&mut self, at: usize) -> Result<(), FilterError> {
        let (digits, base) = match self.chars.next() {
            Some((_, 'a' | 'b' | 'f' | 'n' | 'r' | 't' | 'v' | '"' | '\'' | '`' | '?' | '\\')) => {
                (0, 16)
            }
            Some((_, 'x' | 'X')) => (2, 16),
            Some((_, 'u')) => (4, 16),
            Some((_, 'U')) => (8, 16),
            Some((_, '0'..='3')) => (2, 8),
            Some(_) | None => {
                return Err(
                    self.error_at(at, "invalid escape sequence: use `\\\\` for a backslash")
                );
            }
        };
        for _ in 0..digits {
            if self.chars.next_if(|(_, c)| c.is_digit(base)).is_none() {
                return Err(self.error_at(at, "escape sequence has too few digits"));
            }
        }
        Ok(())
    }

    fn open(&mut self, at: usize, close: char) -> Result<(), FilterError> {
        self.extend_chain(at)?;
        let level = Level { close: Some(close), opened_at: at, chain: 0, conditions: 0 };
        self.levels.push(level);
        self.check_depth(at)
    }

    fn close(&mut self, at: usize, ch: char) -> Result<(), FilterError> {
        match self.levels.last() {
            Some(Level { close: Some(close), .. }) if *close == ch => {
                self.levels.pop();
                Ok(())
            }
            Some(Level { close: Some(close), .. }) => {
                Err(self.error_at(at, &format!("expected `{close}`")))
            }
            Some(Level { close: None, .. }) | None => {
                Err(self.error_at(at, "unmatched closing bracket"))
            }
        }
    }

    fn extend_chain(&mut self, at: usize) -> Result<(), FilterError> {
        if let Some(level) = self.levels.last_mut() {
            level.chain = level.chain.saturating_add(1);
        }
        self.check_depth(at)
    }

    fn reset(&mut self, is_new_expression: bool) {
        if let Some(level) = self.levels.last_mut() {
            level.chain = 0;
            if is_new_expression {
                level.conditions = 0;
            }
        }
    }

    fn check_depth(&self, at: usize) -> Result<(), FilterError> {
        let depths = self.levels.iter().map(|l| l.chain.saturating_add(l.conditions));
        if depths.fold(0, usize::saturating_add) > EXPRESSION_DEPTH_MAX {
            let problem = format!("nesting depth exceeds the limit of {EXPRESSION_DEPTH_MAX}");
            return Err(self.error_at(at, &problem));
        }
        Ok(())
    }

    fn error_at(&self, at: usize, problem: &str) -> FilterError {
        let position = Position::at_offset(self.text, at);
        FilterError::expression(self.text, position, problem.to_owned())
    }
}
