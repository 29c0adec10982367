//! Reads standard input line by line.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::os::fd::AsFd as _;

use tokio::sync::mpsc;

use super::CommandError;
use crate::text::{Line, LineReader, Written};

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
    written: Written,
    /// Whether `--encoding` was omitted, in which case invalid text from a pipe may be passed
    /// through.
    unsaid: bool,
}

impl Lines {
    pub(super) fn of_input(written: Option<Written>) -> Result<Self, CommandError> {
        let input = std::io::stdin().as_fd().try_clone_to_owned()?;
        let (written, unsaid) = (written.unwrap_or_default(), written.is_none());
        Ok(Self { input: File::from(input), written, unsaid })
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
        let begin = self.input.stream_position()?;
        for line in LineReader::new(&self.input, self.written) {
            line.map_err(CommandError::from).and_then(&mut check)?;
        }
        self.input.seek(SeekFrom::Start(begin))?;
        Ok(())
    }

    /// Reads the lines on a dedicated thread, which may still be blocked in a read at process exit.
    pub(super) fn read(self) -> mpsc::Receiver<Result<Line, CommandError>> {
        let (lines, receiver) = mpsc::channel(LINES_MAX);
        std::thread::spawn(move || {
            let mut reader = LineReader::new(self.input, self.written);
            if self.unsaid {
                // This affects only pipes: `check` has already validated a file.
                reader = reader.passing(|problem| {
                    tracing::warn!("{problem}; sending this line and similar ones unchanged");
                });
            }
            for line in reader {
                let over = line.is_err();
                if lines.blocking_send(line.map_err(CommandError::from)).is_err() || over {
                    return;
                }
            }
        });
        receiver
    }
}
