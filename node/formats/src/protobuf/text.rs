//! Indented source text with a size limit.

use std::fmt::{Display, Write};

use crate::limits::SCHEMA_BYTES_MAX;

#[derive(Default)]
pub(super) struct Text {
    text: String,
    depth: usize,
}

impl Text {
    pub(super) fn is_full(&self) -> bool {
        self.text.len() > SCHEMA_BYTES_MAX
    }

    /// Continues the current line.
    pub(super) fn push(&mut self, text: impl Display) {
        if self.is_full() {
            return;
        }
        if self.text.ends_with('\n') {
            self.text.extend(std::iter::repeat_n("  ", self.depth));
        }
        // Writing to a string cannot fail.
        let _ = write!(self.text, "{text}");
    }

    /// Ends the current line with `text`.
    pub(super) fn line(&mut self, text: impl Display) {
        self.push(text);
        self.text.push('\n');
    }

    /// Starts a section: with an empty line, unless it is the first of its block.
    pub(super) fn section(&mut self) {
        if !self.text.ends_with("{\n") && !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }

    pub(super) fn open(&mut self, bracket: char) {
        self.line(bracket);
        self.depth += 1;
    }

    pub(super) fn close(&mut self, bracket: char) {
        self.depth -= 1;
        if self.text.ends_with("{\n") {
            self.text.pop();
        }
        self.push(bracket);
    }

    /// Writes one item per line, with commas between them.
    pub(super) fn list<T>(
        &mut self,
        [open, close]: [char; 2],
        items: &[T],
        mut write: impl FnMut(&mut Self, &T),
    ) {
        self.open(open);
        for (index, item) in items.iter().enumerate() {
            write(self, item);
            self.line(if index + 1 < items.len() { "," } else { "" });
        }
        self.close(close);
    }

    pub(super) fn finish(self) -> Result<String, String> {
        if self.is_full() {
            return Err(format!("its canonical text exceeds {SCHEMA_BYTES_MAX} bytes"));
        }
        Ok(self.text)
    }
}

/// A string literal. Printable characters other than ASCII stay readable.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    let escape = |text: &mut String, bytes: &[u8]| {
        text.extend(bytes.iter().map(|byte| format!("\\{byte:03o}")));
    };
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' | '\n' | '\r' | '\t' => text.extend(c.escape_default()),
                _ if c.is_control() => escape(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes()),
                _ => text.push(c),
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text + "\""
}
