//! Reads standard input line by line.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::os::fd::AsFd as _;

use tokio::sync::mpsc;

use super::CommandError;
use crate::text::{InputEncoding, Line, LineReader};

/// Maximum number of lines to read ahead.
const LINES_MAX: usize = 1_024;

/// Help text of `--encoding`, shared by the commands that read lines.
pub(super) const ENCODING: &str = "Encoding of standard input, such as utf-8, windows-1252 or \
                                   shift_jis; `bytes` splits at line feeds without decoding \
                                   [default: detected from the byte-order mark, otherwise utf-8]";

/// Standard input and its encoding, before reading starts.
#[derive(Debug)]
pub(super) struct Lines {
    input: File,
    encoding: InputEncoding,
    /// Whether `--encoding` was omitted, in which case invalid text from a pipe may be passed
    /// through.
    is_default_encoding: bool,
}

impl Lines {
    pub(super) fn from_stdin(encoding: Option<InputEncoding>) -> Result<Self, CommandError> {
        let input = std::io::stdin().as_fd().try_clone_to_owned()?;
        let (encoding, is_default_encoding) = (encoding.unwrap_or_default(), encoding.is_none());
        Ok(Self { input: File::from(input), encoding, is_default_encoding })
    }

    /// If the input is a regular file, validates all its lines and rewinds it. A pipe is not
    /// checked, because it cannot be read twice and may never end.
    pub(super) fn check(
        &mut self,
        mut check: impl FnMut(Line) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        if !self.input.metadata()?.is_file() {
            return Ok(());
        }
        let start = self.input.stream_position()?;
        for line in LineReader::new(&self.input, self.encoding) {
            line.map_err(CommandError::from).and_then(&mut check)?;
        }
        self.input.seek(SeekFrom::Start(start))?;
        Ok(())
    }

    /// Reads the lines on a dedicated thread, which may still be blocked in a read at process exit.
    pub(super) fn read(self) -> mpsc::Receiver<Result<Line, CommandError>> {
        let (lines, receiver) = mpsc::channel(LINES_MAX);
        std::thread::spawn(move || {
            let mut reader = LineReader::new(self.input, self.encoding);
            if self.is_default_encoding {
                // Only piped input can still have invalid lines here: a regular file was validated
                // in advance.
                reader = reader.tolerate_invalid_lines(|problem| {
                    tracing::warn!("{problem}; sending this line and similar ones unchanged");
                });
            }
            for line in reader {
                let failed = line.is_err();
                if lines.blocking_send(line.map_err(CommandError::from)).is_err() || failed {
                    return;
                }
            }
        });
        receiver
    }
}
