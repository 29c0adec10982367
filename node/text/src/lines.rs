//! Lines of an input that may never end: each is given out as soon as it is there.

use std::collections::VecDeque;
use std::io::{self, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use super::Written;

/// Bytes that are read at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The longest line: no record may be larger.
const LINE_BYTES_MAX: usize = 64 << 20;
/// Blank lines that wait for text behind them; before further ones the first of them are given out.
const BLANK_MAX: usize = 1_024;

/// A line without what ends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Its number in the input, from 1.
    pub number: u64,
    /// What is in it: UTF-8, but for [`Written::Bytes`].
    pub bytes: Vec<u8>,
}

impl Line {
    /// Whether it has nothing in it but spaces.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.bytes.iter().all(u8::is_ascii_whitespace)
    }
}

/// Why there are no more lines.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The input can't be read.
    #[error("the standard input can't be read: {0}")]
    Io(#[from] io::Error),
    /// Most likely it is in a code page. Which one, nobody can tell.
    #[error(
        "line {0} is not UTF-8: say what it is, such as --encoding windows-1252 for text of older \
         Windows programs, or --encoding bytes to take lines as they are"
    )]
    NotUtf8(u64),
    /// It isn't in the encoding that was named, by an option or by its mark.
    #[error("line {0} is not {1}: correct it, or say --encoding with what it is")]
    Malformed(u64, &'static str),
    /// No text has such a character, but text in UTF-16 looks as if it had.
    #[error(
        "line {0} has a NUL in it: say --encoding utf-16le if the text is in UTF-16 (without a \
         byte-order mark), or --encoding bytes to take lines as they are"
    )]
    Nul(u64),
    /// It would take all memory.
    #[error(
        "line {0} is longer than 64 MiB, and no record can be: `kontiki produce --file` cuts a \
         file into records"
    )]
    TooLong(u64),
}

/// The lines of an input. In text, line ends may be those of Unix, Windows or, where there are no
/// others, of old Macs; blank lines at the end are left out, unless there is nothing else.
pub struct LineReader<R> {
    source: R,
    reading: Reading,
    /// Told of the first line that is no text; then it and others like it are given out as they
    /// are.
    passes: Option<fn(&Problem)>,
    chunk: Box<[u8]>,
    /// What was read and decoded.
    text: Vec<u8>,
    /// Where in it the next line begins.
    begin: usize,
    /// Up to where its end was looked for.
    searched: usize,
    /// `\n`, or `\r` once the input has ended without any.
    line_end: u8,
    /// The last line that was found.
    number: u64,
    source_ended: bool,
    malformed: bool,
    told: bool,
    /// To be given out.
    ready: VecDeque<Line>,
    blank: Vec<Line>,
    any_text: bool,
}

/// How bytes become lines.
enum Reading {
    /// Text in this encoding, unless the first bytes are the mark of another one.
    Begins(&'static Encoding),
    /// UTF-8: looked at line by line.
    Utf8,
    /// Text that is converted.
    Decodes(Decoder),
    /// As they are.
    Bytes,
}

impl<R: Read> LineReader<R> {
    /// Reads nothing yet.
    pub fn new(source: R, written: Written) -> Self {
        Self {
            source,
            reading: match written {
                Written::Text(encoding) => Reading::Begins(encoding),
                Written::Bytes => Reading::Bytes,
            },
            passes: None,
            chunk: vec![0; CHUNK_BYTES].into(),
            text: Vec::new(),
            begin: 0,
            searched: 0,
            line_end: b'\n',
            number: 0,
            source_ended: false,
            malformed: false,
            told: false,
            ready: VecDeque::new(),
            blank: Vec::new(),
            any_text: false,
        }
    }

    /// Gives out lines that are no text as they are, once there has been one that is, and tells of
    /// the first: an input that goes on for ever isn't to end for one wrong letter.
    #[must_use]
    pub fn passing(self, tell: fn(&Problem)) -> Self {
        Self { passes: Some(tell), ..self }
    }

    fn is_text(&self) -> bool {
        !matches!(self.reading, Reading::Bytes)
    }

    /// The next line as it is found, blank or not.
    fn find(&mut self) -> Result<Option<Line>, Problem> {
        loop {
            let rest = &self.text[self.searched..];
            if let Some(length) = rest.iter().position(|byte| *byte == self.line_end) {
                let end = self.searched + length;
                return self.take(end, end + 1).map(Some);
            }
            self.searched = self.text.len();
            if !self.source_ended {
                self.text.drain(..self.begin);
                self.searched -= self.begin;
                self.begin = 0;
                if self.text.len() > LINE_BYTES_MAX {
                    return Err(Problem::TooLong(self.number + 1));
                }
                self.read()?;
                continue;
            }
            if let Reading::Decodes(decoder) = &self.reading
                && self.malformed
            {
                return Err(Problem::Malformed(self.number + 1, decoder.encoding().name()));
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
            return self.take(end, end).map(Some);
        }
    }

    /// The line up to `end`; the next one begins at `next`.
    fn take(&mut self, mut end: usize, next: usize) -> Result<Line, Problem> {
        self.number += 1;
        if self.is_text() {
            // Some programs write even two of them.
            while end > self.begin && self.text[end - 1] == b'\r' {
                end -= 1;
            }
        }
        let bytes = self.text[self.begin..end].to_vec();
        (self.begin, self.searched) = (next, next);
        let problem = if self.is_text() && bytes.contains(&0) {
            Problem::Nul(self.number)
        } else if matches!(self.reading, Reading::Utf8) && std::str::from_utf8(&bytes).is_err() {
            Problem::NotUtf8(self.number)
        } else {
            return Ok(Line { number: self.number, bytes });
        };
        match self.passes {
            Some(tell) if self.any_text => {
                if !std::mem::replace(&mut self.told, true) {
                    tell(&problem);
                }
                Ok(Line { number: self.number, bytes })
            }
            _ => Err(problem),
        }
    }

    /// Reads what is there, and waits only where nothing is.
    fn read(&mut self) -> Result<(), Problem> {
        let count = loop {
            match self.source.read(&mut self.chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => break done?,
            }
        };
        self.source_ended = count == 0;
        if let Reading::Begins(encoding) = self.reading {
            self.text.extend_from_slice(&self.chunk[..count]);
            self.begin_text(encoding);
            return Ok(());
        }
        let input = std::mem::take(&mut self.chunk);
        self.decode(&input[..count]);
        self.chunk = input;
        Ok(())
    }

    /// Finds out what the text is in, if its first bytes are there.
    fn begin_text(&mut self, encoding: &'static Encoding) {
        let marked = Encoding::for_bom(&self.text);
        let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
        let may_be_marked =
            marked.is_none() && marks.iter().any(|mark| mark.starts_with(&self.text));
        if may_be_marked && !self.source_ended {
            return;
        }
        let (encoding, mark) = marked.unwrap_or((encoding, 0));
        let begun = self.text.split_off(mark);
        self.text.clear();
        self.searched = 0;
        self.reading = if encoding == UTF_8 {
            Reading::Utf8
        } else {
            Reading::Decodes(encoding.new_decoder_without_bom_handling())
        };
        self.decode(&begun);
    }

    fn decode(&mut self, mut input: &[u8]) {
        let Reading::Decodes(decoder) = &mut self.reading else {
            self.text.extend_from_slice(input);
            return;
        };
        loop {
            let begin = self.text.len();
            // It is at least as much as the decoder wants to have for one letter.
            self.text.resize(begin + 3 * input.len() + 16, 0);
            let room = &mut self.text[begin..];
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(input, room, self.source_ended);
            self.text.truncate(begin + written);
            input = &input[read..];
            match result {
                DecoderResult::InputEmpty => return,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => {
                    // Lines before it are still given out.
                    (self.source_ended, self.malformed) = (true, true);
                    return;
                }
            }
        }
    }
}

impl<R: Read> Iterator for LineReader<R> {
    type Item = Result<Line, Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() {
            match self.find() {
                Err(problem) => return Some(Err(problem)),
                Ok(Some(line)) if self.is_text() && line.is_blank() => {
                    self.blank.push(line);
                    if self.blank.len() > BLANK_MAX {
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
#[path = "lines_test.rs"]
mod tests;
