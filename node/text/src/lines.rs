//! Reads lines from a possibly unbounded input, and yields each line as soon as it is complete.

use std::collections::VecDeque;
use std::io::{self, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use super::InputEncoding;

/// Size of one read from the input, in bytes.
const CHUNK_BYTES: usize = 64 << 10;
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
    #[must_use]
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
    /// A line exceeds the length limit, which bounds memory use.
    #[error(
        "line {0} exceeds the limit of 64 MiB: use `kontiki produce --file` to split a \
         file into records"
    )]
    TooLong(u64),
}

/// An iterator over the lines of an input. Lines end with LF or CRLF, or with CR if the input has
/// no LF at all. Trailing blank lines are dropped, unless all lines are blank.
pub struct LineReader<R> {
    source: R,
    state: DecodeState,
    /// Callback for the first line that is not valid text. If set, such lines are yielded unchanged
    /// instead of failing.
    on_invalid: Option<fn(&LineError)>,
    chunk: Box<[u8]>,
    /// Buffer of decoded input.
    text: Vec<u8>,
    /// Offset in `text` at which the next line starts.
    begin: usize,
    /// Offset up to which `text` has been searched for a line ending.
    searched: usize,
    /// The byte that ends a line: `\n`, or `\r` if the whole input contains no `\n`.
    line_end: u8,
    /// Number of the last line read.
    number: u64,
    source_ended: bool,
    malformed: bool,
    invalid_reported: bool,
    /// Lines ready to be yielded.
    ready: VecDeque<Line>,
    blank: Vec<Line>,
    any_text: bool,
}

/// The decoding state of the reader.
enum DecodeState {
    /// Initial state: checking for a byte-order mark. If there is none, this encoding is used.
    Detecting(&'static Encoding),
    /// UTF-8, validated line by line.
    Utf8,
    /// Another encoding, converted to UTF-8.
    Transcoding(Decoder),
    /// Raw bytes without decoding.
    Bytes,
}

impl<R: Read> LineReader<R> {
    /// Creates a reader. No input is read until the first line is requested.
    pub fn new(source: R, input_encoding: InputEncoding) -> Self {
        Self {
            source,
            state: match input_encoding {
                InputEncoding::Text(encoding) => DecodeState::Detecting(encoding),
                InputEncoding::Bytes => DecodeState::Bytes,
            },
            on_invalid: None,
            chunk: vec![0; CHUNK_BYTES].into(),
            text: Vec::new(),
            begin: 0,
            searched: 0,
            line_end: b'\n',
            number: 0,
            source_ended: false,
            malformed: false,
            invalid_reported: false,
            ready: VecDeque::new(),
            blank: Vec::new(),
            any_text: false,
        }
    }

    /// Passes lines with invalid text through unchanged instead of failing, so that one bad
    /// character does not end a long stream. This applies only after one valid line has been read.
    /// `on_invalid` is called for the first invalid line.
    #[must_use]
    pub fn tolerate_invalid_lines(self, on_invalid: fn(&LineError)) -> Self {
        Self { on_invalid: Some(on_invalid), ..self }
    }

    fn is_text(&self) -> bool {
        !matches!(self.state, DecodeState::Bytes)
    }

    /// Returns the next line, even if it is blank.
    fn next_line(&mut self) -> Result<Option<Line>, LineError> {
        loop {
            let rest = &self.text[self.searched..];
            if let Some(length) = rest.iter().position(|byte| *byte == self.line_end) {
                let end = self.searched + length;
                return self.take_line(end, end + 1).map(Some);
            }
            self.searched = self.text.len();
            if !self.source_ended {
                self.text.drain(..self.begin);
                self.searched -= self.begin;
                self.begin = 0;
                if self.text.len() > LINE_BYTES_MAX {
                    return Err(LineError::TooLong(self.number + 1));
                }
                self.read()?;
                continue;
            }
            if let DecodeState::Transcoding(decoder) = &self.state
                && self.malformed
            {
                return Err(LineError::Malformed(self.number + 1, decoder.encoding().name()));
            }
            let rest = &self.text[self.begin..];
            if rest.is_empty() {
                return Ok(None);
            }
            if self.is_text() && self.number == 0 && rest.contains(&b'\r') {
                self.line_end = b'\r';
                self.searched = self.begin;
                continue;
            }
            let end = self.text.len();
            return self.take_line(end, end).map(Some);
        }
    }

    /// Consumes and validates the line that ends at `end`. The following line starts at `next`.
    fn take_line(&mut self, mut end: usize, next: usize) -> Result<Line, LineError> {
        self.number += 1;
        if self.is_text() {
            // Strips all trailing carriage returns, because some programs write two.
            while end > self.begin && self.text[end - 1] == b'\r' {
                end -= 1;
            }
        }
        let bytes = self.text[self.begin..end].to_vec();
        (self.begin, self.searched) = (next, next);
        let error = if self.is_text() && bytes.contains(&0) {
            LineError::Nul(self.number)
        } else if matches!(self.state, DecodeState::Utf8) && std::str::from_utf8(&bytes).is_err() {
            LineError::NotUtf8(self.number)
        } else {
            return Ok(Line { number: self.number, bytes });
        };
        match self.on_invalid {
            Some(on_invalid) if self.any_text => {
                if !std::mem::replace(&mut self.invalid_reported, true) {
                    on_invalid(&error);
                }
                Ok(Line { number: self.number, bytes })
            }
            _ => Err(error),
        }
    }

    /// Reads one chunk of input, blocking only if none is available.
    fn read(&mut self) -> Result<(), LineError> {
        let count = loop {
            match self.source.read(&mut self.chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => break result?,
            }
        };
        self.source_ended = count == 0;
        if let DecodeState::Detecting(encoding) = self.state {
            self.text.extend_from_slice(&self.chunk[..count]);
            self.detect_encoding(encoding);
            return Ok(());
        }
        let input = std::mem::take(&mut self.chunk);
        self.decode(&input[..count]);
        self.chunk = input;
        Ok(())
    }

    /// Selects the encoding once enough bytes have arrived to detect a byte-order mark.
    fn detect_encoding(&mut self, encoding: &'static Encoding) {
        let bom = Encoding::for_bom(&self.text);
        let boms: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
        let is_bom_prefix =
            bom.is_none() && boms.iter().any(|bom_len| bom_len.starts_with(&self.text));
        if is_bom_prefix && !self.source_ended {
            return;
        }
        let (encoding, bom_len) = bom.unwrap_or((encoding, 0));
        let initial_bytes = self.text.split_off(bom_len);
        self.text.clear();
        self.searched = 0;
        self.state = if encoding == UTF_8 {
            DecodeState::Utf8
        } else {
            DecodeState::Transcoding(encoding.new_decoder_without_bom_handling())
        };
        self.decode(&initial_bytes);
    }

    fn decode(&mut self, mut input: &[u8]) {
        let DecodeState::Transcoding(decoder) = &mut self.state else {
            self.text.extend_from_slice(input);
            return;
        };
        loop {
            let begin = self.text.len();
            // One input byte decodes to at most 3 bytes. Add 16, because the decoder always needs
            // room for a whole character.
            self.text.resize(begin + 3 * input.len() + 16, 0);
            let output = &mut self.text[begin..];
            let (result, read, output_len) =
                decoder.decode_to_utf8_without_replacement(input, output, self.source_ended);
            self.text.truncate(begin + output_len);
            input = &input[read..];
            match result {
                DecoderResult::InputEmpty => return,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => {
                    // The lines before the malformed sequence are still yielded.
                    (self.source_ended, self.malformed) = (true, true);
                    return;
                }
            }
        }
    }
}

impl<R: Read> Iterator for LineReader<R> {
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
