//! The lines of the standard input.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::os::fd::AsFd as _;

use tokio::sync::mpsc;

use super::CommandError;
use crate::text::{Line, LineReader, Written};

/// Lines that are read ahead.
const LINES_MAX: usize = 1_024;

/// What `--encoding` may be, for the help of commands that read lines.
pub(super) const ENCODING: &str = "\
The encoding of the standard input: utf-8, windows-1252, shift_jis and others; bytes: nothing is \
looked at but line feeds [default: utf-8, or what its byte-order mark says]";

/// The standard input, before anything of it is read.
#[derive(Debug)]
pub(super) struct Lines {
    input: File,
    written: Written,
    /// Nobody has said what a line is that is no text.
    unsaid: bool,
}

impl Lines {
    pub(super) fn of_input(written: Option<Written>) -> Result<Self, CommandError> {
        let input = std::io::stdin().as_fd().try_clone_to_owned()?;
        let (written, unsaid) = (written.unwrap_or_default(), written.is_none());
        Ok(Self { input: File::from(input), written, unsaid })
    }

    /// Where the input is a file, looks at all of its lines before anything is done with the first
    /// one. What comes through a pipe can't be read twice, and may never end.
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

    /// Reads them in a thread of its own, which may hang in its read when the process ends.
    pub(super) fn read(self) -> mpsc::Receiver<Result<Line, CommandError>> {
        let (lines, receiver) = mpsc::channel(LINES_MAX);
        std::thread::spawn(move || {
            let mut reader = LineReader::new(self.input, self.written);
            if self.unsaid {
                // Of a file, all of them are text by now.
                reader = reader.passing(|problem| {
                    tracing::warn!(
                        "{problem}; until then, it and others like it are taken as they are"
                    );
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
