//! Reads lines from a possibly unbounded input, and yields each line as soon as it is complete.

mod transcoder;

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Encoding, UTF_8};

use self::transcoder::transcode;
use super::InputEncoding;

/// Size of one read from the input, in bytes.
const CHUNK_BYTES: usize = 64 << 10;
/// Size of the longest byte-order mark.
const BOM_BYTES_MAX: usize = 3;
/// Maximum line length in bytes. No record can be larger than this.
const LINE_BYTES_MAX: usize = 64 << 20;
/// Blank lines are held back, so that trailing ones can be dropped. If there are more than this
/// many in a row, they are yielded anyway.
const BLANK_LINES_MAX: usize = 1_024;

/// A line of input, without its line ending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Line number, starting at 1.
    pub number: u64,
    /// Content of the line: UTF-8, except with [`InputEncoding::Bytes`].
    pub bytes: Vec<u8>,
}

impl Line {
    /// Whether the line is empty or contains only ASCII whitespace.
    pub fn is_blank(&self) -> bool {
        self.bytes.iter().all(u8::is_ascii_whitespace)
    }
}

/// An error from reading or decoding a line.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// Reading the input failed.
    #[error("failed to read standard input: {0}")]
    Io(#[from] io::Error),
    /// A line is not valid UTF-8. It is probably in a legacy code page, which cannot be detected.
    #[error(
        "line {0} is not UTF-8: specify the encoding, such as --encoding windows-1252 for text \
         from older Windows programs, or use --encoding bytes to read raw lines"
    )]
    NotUtf8(u64),
    /// A line is invalid in the encoding selected by `--encoding` or by the byte-order mark.
    #[error("line {0} is not {1}: fix the input, or specify its encoding with --encoding")]
    Malformed(u64, &'static str),
    /// A line contains a NUL byte, which indicates binary data or UTF-16 without a byte-order mark.
    #[error(
        "line {0} contains a NUL byte: use --encoding utf-16le for UTF-16 without a byte-order \
         mark, or --encoding bytes to read raw lines"
    )]
    Nul(u64),
    /// The input has carriage returns but no line feed, so it would be read as a single line.
    #[error(
        "the lines end with CR only: convert the input with tr '\\r' '\\n', or use --encoding \
         bytes to read it as one line"
    )]
    CarriageReturnsOnly,
    /// A line exceeds the length limit, which bounds memory use.
    #[error(
        "line {0} exceeds the limit of 64 MiB: use `kontiki produce --file` to split a \
         file into records"
    )]
    TooLong(u64),
}

/// An iterator over the lines of an input. Lines end with LF or CRLF. Trailing blank lines are
/// dropped, unless all lines are blank.
pub struct LineReader<'a> {
    /// The input after its byte-order mark. Encodings other than UTF-8 are converted to UTF-8.
    source: Box<dyn BufRead + 'a>,
    /// The encoding of the byte-order mark, or else the requested one.
    encoding: InputEncoding,
    /// Callback for the first line that is not valid text. If set, such lines are yielded unchanged
    /// instead of failing.
    on_invalid: Option<fn(&LineError)>,
    /// Number of the last line read.
    number: u64,
    source_ended: bool,
    invalid_reported: bool,
    /// Lines ready to be yielded.
    ready: VecDeque<Line>,
    /// Blank lines that are dropped unless text follows them.
    blank: Vec<Line>,
    any_text: bool,
}

impl<'a> LineReader<'a> {
    /// Creates a reader. It waits for the first bytes of the input, which may be a byte-order mark.
    pub fn new(source: impl Read + 'a, mut encoding: InputEncoding) -> Result<Self, LineError> {
        let mut source = BufReader::with_capacity(CHUNK_BYTES, source);
        // No mark contains a line feed, so a short first line does not wait for more input.
        let mut head = Vec::new();
        source.by_ref().take(BOM_BYTES_MAX as u64).read_until(b'\n', &mut head)?;
        // A terminal reports the end of its input only once, and would block in another read.
        let has_ended = head.len() < BOM_BYTES_MAX && !head.ends_with(b"\n");
        let rest = source.take(if has_ended { 0 } else { u64::MAX });
        if encoding != InputEncoding::Bytes
            && let Some((marked, bom_len)) = Encoding::for_bom(&head)
        {
            encoding = InputEncoding::Text(marked);
            head.drain(..bom_len);
        }
        let input = Cursor::new(head).chain(rest);
        let source: Box<dyn BufRead + 'a> = match encoding {
            InputEncoding::Text(other) if other != UTF_8 => Box::new(transcode(input, other)),
            // UTF-8 is validated line by line, so that an invalid line can be tolerated.
            InputEncoding::Text(_) | InputEncoding::Bytes => Box::new(input),
        };
        Ok(Self {
            source,
            encoding,
            on_invalid: None,
            number: 0,
            source_ended: false,
            invalid_reported: false,
            ready: VecDeque::new(),
            blank: Vec::new(),
            any_text: false,
        })
    }

    /// Passes lines with invalid text through unchanged instead of failing, so that one bad
    /// character does not end a long stream. This applies only after one valid line has been read.
    /// `on_invalid` is called for the first invalid line.
    #[must_use]
    pub fn tolerate_invalid_lines(self, on_invalid: fn(&LineError)) -> Self {
        Self { on_invalid: Some(on_invalid), ..self }
    }

    fn is_text(&self) -> bool {
        self.encoding != InputEncoding::Bytes
    }

    /// Returns the next line, even if it is blank.
    fn next_line(&mut self) -> Result<Option<Line>, LineError> {
        if self.source_ended {
            return Ok(None);
        }
        self.number += 1;
        let mut bytes = Vec::new();
        let limit = LINE_BYTES_MAX as u64 + 1;
        let result = self.source.by_ref().take(limit).read_until(b'\n', &mut bytes);
        if result.map_err(|error| self.read_error(error))? == 0 {
            self.source_ended = true;
            return Ok(None);
        }
        self.source_ended = bytes.pop_if(|last| *last == b'\n').is_none();
        if bytes.len() > LINE_BYTES_MAX {
            return Err(LineError::TooLong(self.number));
        }
        if self.is_text() {
            // Strips all trailing carriage returns, because some programs write two.
            while bytes.ends_with(b"\r") {
                bytes.pop();
            }
            self.validate(&bytes)?;
        }
        Ok(Some(Line { number: self.number, bytes }))
    }

    fn read_error(&self, error: io::Error) -> LineError {
        match self.encoding {
            InputEncoding::Text(encoding) if error.kind() == io::ErrorKind::InvalidData => {
                LineError::Malformed(self.number, encoding.name())
            }
            InputEncoding::Text(_) | InputEncoding::Bytes => LineError::Io(error),
        }
    }

    /// Checks that the line just read is text, or that invalid lines are tolerated.
    fn validate(&mut self, line: &[u8]) -> Result<(), LineError> {
        let error = if line.contains(&0) {
            LineError::Nul(self.number)
        } else if std::str::from_utf8(line).is_err() {
            LineError::NotUtf8(self.number)
        } else if self.number == 1 && self.source_ended && line.contains(&b'\r') {
            LineError::CarriageReturnsOnly
        } else {
            return Ok(());
        };
        match self.on_invalid {
            Some(on_invalid) if self.any_text => {
                if !std::mem::replace(&mut self.invalid_reported, true) {
                    on_invalid(&error);
                }
                Ok(())
            }
            _ => Err(error),
        }
    }
}

impl Iterator for LineReader<'_> {
    type Item = Result<Line, LineError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() {
            match self.next_line() {
                Err(error) => return Some(Err(error)),
                Ok(Some(line)) if self.is_text() && line.is_blank() => {
                    self.blank.push(line);
                    if self.blank.len() > BLANK_LINES_MAX {
                        self.ready.extend(self.blank.drain(..));
                    }
                }
                Ok(Some(line)) => {
                    self.any_text = true;
                    self.ready.extend(self.blank.drain(..));
                    self.ready.push_back(line);
                }
                Ok(None) if self.any_text || self.blank.is_empty() => return None,
                Ok(None) => self.ready.extend(self.blank.drain(..)),
            }
        }
        self.ready.pop_front().map(Ok)
    }
}

#[cfg(test)]
mod tests;
