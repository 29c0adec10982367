//! A minimal lexer that classifies each character as code, comment or string content.

use super::Line;

enum State {
    Code,
    LineComment,
    BlockComment { depth: usize },
    Str,
    RawStr { hashes: usize },
}

/// Splits `text` into classified lines.
pub(super) fn lines(text: &str) -> Vec<Line> {
    let chars: Vec<char> = text.chars().collect();
    let mut lexer = Lexer { chars: &chars, position: 0, state: State::Code, line: Line::default() };
    let mut lines = Vec::new();
    while let Some(character) = lexer.peek(0) {
        if character == '\n' {
            if matches!(lexer.state, State::LineComment) {
                lexer.state = State::Code;
            }
            lexer.position += 1;
            lines.push(std::mem::take(&mut lexer.line));
        } else {
            lexer.step(character);
        }
    }
    if !lexer.line.text.is_empty() {
        lines.push(lexer.line);
    }
    lines
}

struct Lexer<'a> {
    chars: &'a [char],
    position: usize,
    state: State,
    line: Line,
}

impl Lexer<'_> {
    fn peek(&self, ahead: usize) -> Option<char> {
        self.chars.get(self.position + ahead).copied()
    }

    /// Consumes `count` characters, none of which may be a line break.
    fn consume(&mut self, count: usize) -> String {
        let end = (self.position + count).min(self.chars.len());
        let consumed: String = self.chars[self.position..end].iter().collect();
        self.line.text.push_str(&consumed);
        self.position = end;
        consumed
    }

    fn step(&mut self, character: char) {
        match self.state {
            State::Code => self.code(character),
            State::LineComment => {
                let consumed = self.consume(1);
                self.line.comment.push_str(&consumed);
            }
            State::BlockComment { depth } => self.block_comment(character, depth),
            State::Str => self.string(character),
            State::RawStr { hashes } => self.raw_string(character, hashes),
        }
    }

    fn code(&mut self, character: char) {
        match (character, self.peek(1)) {
            ('/', Some('/')) => self.state = State::LineComment,
            ('/', Some('*')) => {
                let consumed = self.consume(2);
                self.line.comment.push_str(&consumed);
                self.state = State::BlockComment { depth: 1 };
            }
            ('"', _) => {
                self.consume(1);
                self.line.code.push('"');
                self.state = State::Str;
            }
            ('r', Some('"' | '#')) if !self.follows_identifier() && self.raw_hashes().is_some() => {
                let hashes = self.raw_hashes().unwrap_or_default();
                self.consume(hashes + 2);
                self.line.code.push_str("r\"");
                self.state = State::RawStr { hashes };
            }
            ('\'', _) if self.char_literal_len().is_some() => {
                let count = self.char_literal_len().unwrap_or(1);
                self.consume(count);
                self.line.code.push_str("''");
            }
            _ => {
                let consumed = self.consume(1);
                self.line.code.push_str(&consumed);
            }
        }
    }

    /// Returns whether the previous character is part of an identifier (`br"` starts a raw string,
    /// `far"` does not).
    fn follows_identifier(&self) -> bool {
        let before = self.position.checked_sub(1).and_then(|position| self.chars.get(position));
        before.is_some_and(|character| {
            character.is_alphanumeric() && *character != 'b' || *character == '_'
        })
    }

    /// Returns the number of hashes if a raw string starts at the current position.
    fn raw_hashes(&self) -> Option<usize> {
        let hashes = self.chars[self.position + 1..].iter().take_while(|l| **l == '#').count();
        (self.peek(hashes + 1) == Some('"')).then_some(hashes)
    }

    /// Returns the length of the character literal at the current position; `None` for a lifetime.
    fn char_literal_len(&self) -> Option<usize> {
        match (self.peek(1)?, self.peek(2)?) {
            ('\\', _) => {
                let rest = self.chars.get(self.position + 3..)?;
                rest.iter().take(10).position(|l| *l == '\'').map(|end| end + 4)
            }
            (_, '\'') => Some(3),
            _ => None,
        }
    }

    fn block_comment(&mut self, character: char, depth: usize) {
        let (count, depth) = match (character, self.peek(1)) {
            ('/', Some('*')) => (2, depth + 1),
            ('*', Some('/')) => (2, depth - 1),
            _ => (1, depth),
        };
        let consumed = self.consume(count);
        self.line.comment.push_str(&consumed);
        self.state = if depth == 0 { State::Code } else { State::BlockComment { depth } };
    }

    fn string(&mut self, character: char) {
        // A backslash escapes the next character. Leave a line break unconsumed, so that it still
        // ends the line.
        let escaped = character == '\\' && self.peek(1) != Some('\n');
        self.consume(if escaped { 2 } else { 1 });
        if character == '"' {
            self.line.code.push('"');
            self.state = State::Code;
        }
    }

    fn raw_string(&mut self, character: char, hashes: usize) {
        let closes = character == '"' && (1..=hashes).all(|n| self.peek(n) == Some('#'));
        if closes {
            self.consume(hashes + 1);
            self.line.code.push('"');
            self.state = State::Code;
        } else {
            self.consume(1);
        }
    }
}
