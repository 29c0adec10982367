//! The lexer: splits an expression into tokens.
//!
//! The input has passed the [pre-scan](super::scan): strings are terminated, escape sequences are
//! complete, and there are no invalid characters.

use std::iter::Peekable;
use std::str::CharIndices;

use crate::error::{FilterError, Position};

/// A lexical token.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Token<'t> {
    /// An identifier or a keyword.
    Name(&'t str),
    /// The source text of a numeric literal, without its sign.
    Number(&'t str),
    Text(Box<str>),
    Bytes(Box<[u8]>),
    /// An operator, a bracket or other punctuation.
    Symbol(&'t str),
    End,
}

/// Returns the tokens of `text` with their byte offsets, ending with [`Token::End`].
pub(crate) fn tokens(text: &str) -> Result<Vec<(usize, Token<'_>)>, FilterError> {
    let mut reader = Lexer { text, chars: text.char_indices().peekable() };
    let mut tokens = Vec::new();
    while let Some((at, ch)) = reader.chars.next() {
        if let Some(token) = reader.token(at, ch)? {
            tokens.push((at, token));
        }
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

struct Lexer<'t> {
    text: &'t str,
    chars: Peekable<CharIndices<'t>>,
}

impl<'t> Lexer<'t> {
    fn token(&mut self, at: usize, ch: char) -> Result<Option<Token<'t>>, FilterError> {
        match ch {
            ' ' | '\t' | '\n' | '\r' | '\x0c' => return Ok(None),
            '/' if self.consume('/') => {
                self.skip_while(|c| c != '\n');
                return Ok(None);
            }
            '"' | '\'' => return self.string(at, ch, "").map(Some),
            '0'..='9' => return Ok(Some(self.number(at))),
            '.' if self.chars.peek().is_some_and(|(_, next)| next.is_ascii_digit()) => {
                self.skip_while(|c| c.is_ascii_digit());
                self.exponent();
                return Ok(Some(Token::Number(self.text_from(at))));
            }
            _ => {}
        }
        if ch.is_ascii_alphabetic() || ch == '_' {
            self.skip_while(|c| c.is_ascii_alphanumeric() || c == '_');
            let word = self.text_from(at);
            let is_prefix = ["r", "b", "br", "rb"].iter().any(|p| word.eq_ignore_ascii_case(p));
            if is_prefix && let Some((_, quote)) = self.chars.next_if(|(_, c)| "'\"".contains(*c)) {
                return self.string(at, quote, word).map(Some);
            }
            return Ok(Some(Token::Name(word)));
        }
        match ch {
            '<' | '>' | '!' | '=' => self.consume('='),
            '&' | '|' => self.consume(ch),
            _ => false,
        };
        Ok(Some(Token::Symbol(self.text_from(at))))
    }

    /// Reads a decimal, hexadecimal, unsigned or floating-point literal.
    fn number(&mut self, at: usize) -> Token<'t> {
        self.skip_while(|c| c.is_ascii_digit());
        if self.text_from(at) == "0" && (self.consume('x') || self.consume('X')) {
            self.skip_while(|c| c.is_ascii_hexdigit());
        } else {
            let mut ahead = self.chars.clone();
            if ahead.next().is_some_and(|(_, c)| c == '.')
                && ahead.next().is_some_and(|(_, c)| c.is_ascii_digit())
            {
                self.chars.next();
                self.skip_while(|c| c.is_ascii_digit());
            }
            self.exponent();
        }
        if !self.text_from(at).contains('.') && !self.consume('u') {
            self.consume('U');
        }
        Token::Number(self.text_from(at))
    }

    fn exponent(&mut self) {
        let mut ahead = self.chars.clone();
        if !ahead.next().is_some_and(|(_, c)| c == 'e' || c == 'E') {
            return;
        }
        let _ = ahead.next_if(|(_, c)| *c == '+' || *c == '-');
        if ahead.next_if(|(_, c)| c.is_ascii_digit()).is_some() {
            self.chars = ahead;
            self.skip_while(|c| c.is_ascii_digit());
        }
    }

    fn string(&mut self, at: usize, quote: char, prefix: &str) -> Result<Token<'t>, FilterError> {
        let is_raw = prefix.contains(['r', 'R']);
        let is_bytes = prefix.contains(['b', 'B']);
        let mut content = Vec::new();
        let mut is_triple_quoted = false;
        if self.consume(quote) {
            if !self.consume(quote) {
                return self.content(at, content, is_bytes);
            }
            is_triple_quoted = true;
        }
        while let Some((inner, ch)) = self.chars.next() {
            if ch == quote && !is_triple_quoted {
                break;
            }
            if ch == quote && self.rest().starts_with(if quote == '"' { "\"\"" } else { "''" }) {
                self.chars.nth(1);
                break;
            }
            if ch == '\\' && !is_raw {
                self.escape(inner, is_bytes, &mut content)?;
            } else {
                push_utf8(ch, &mut content);
            }
        }
        self.content(at, content, is_bytes)
    }

    fn content(
        &self,
        at: usize,
        content: Vec<u8>,
        is_bytes: bool,
    ) -> Result<Token<'t>, FilterError> {
        if is_bytes {
            return Ok(Token::Bytes(content.into()));
        }
        let text = String::from_utf8(content);
        text.map(|text| Token::Text(text.into()))
            .map_err(|_| self.error_at(at, "string literal is not valid UTF-8"))
    }

    fn escape(
        &mut self,
        at: usize,
        is_bytes: bool,
        content: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        let (digits, base) = match self.chars.next() {
            Some((_, 'x' | 'X')) => (2, 16),
            Some((_, 'u')) => (4, 16),
            Some((_, 'U')) => (8, 16),
            Some((_, ch @ '0'..='3')) => {
                // The first octal digit is already consumed.
                return self.numeric_escape(
                    at,
                    ch.to_digit(8).unwrap_or(0),
                    2,
                    8,
                    is_bytes,
                    content,
                );
            }
            Some((_, ch)) => {
                content.push(match ch {
                    'a' => 7,
                    'b' => 8,
                    'f' => 12,
                    'n' => b'\n',
                    'r' => b'\r',
                    't' => b'\t',
                    'v' => 11,
                    other => u8::try_from(other).unwrap_or(b'?'),
                });
                return Ok(());
            }
            None => return Ok(()),
        };
        if is_bytes && digits > 2 {
            return Err(self.error_at(
                at,
                "Unicode escapes are not allowed in a bytes literal: use `\\x` and two hex digits",
            ));
        }
        self.numeric_escape(at, 0, digits, base, is_bytes, content)
    }

    /// Reads the digits of a numeric escape sequence, and appends the code point or byte to
    /// `content`.
    fn numeric_escape(
        &mut self,
        at: usize,
        first: u32,
        digits: usize,
        base: u32,
        is_bytes: bool,
        content: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        let mut code = first;
        for _ in 0..digits {
            let digit = self.chars.next().and_then(|(_, c)| c.to_digit(base)).unwrap_or(0);
            code = code.saturating_mul(base).saturating_add(digit);
        }
        if is_bytes {
            content.push(u8::try_from(code).unwrap_or(u8::MAX));
            return Ok(());
        }
        let ch =
            char::from_u32(code).ok_or_else(|| self.error_at(at, "invalid Unicode code point"))?;
        push_utf8(ch, content);
        Ok(())
    }

    fn consume(&mut self, expected: char) -> bool {
        self.chars.next_if(|(_, ch)| *ch == expected).is_some()
    }

    fn skip_while(&mut self, accepted: impl Fn(char) -> bool) {
        while self.chars.next_if(|(_, ch)| accepted(*ch)).is_some() {}
    }

    /// Returns the source text from offset `at` to the current position.
    fn text_from(&mut self, at: usize) -> &'t str {
        let end = self.chars.peek().map_or(self.text.len(), |(end, _)| *end);
        self.text.get(at..end).unwrap_or_default()
    }

    fn rest(&mut self) -> &'t str {
        let at = self.chars.peek().map_or(self.text.len(), |(at, _)| *at);
        self.text.get(at..).unwrap_or_default()
    }

    fn error_at(&self, at: usize, problem: &str) -> FilterError {
        let position = Position::at_offset(self.text, at);
        FilterError::expression(self.text, position, problem.to_owned())
    }
}

fn push_utf8(ch: char, content: &mut Vec<u8>) {
    content.extend_from_slice(ch.encode_utf8(&mut [0; 4]).as_bytes());
}
