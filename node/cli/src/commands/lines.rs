//! Reads standard input line by line.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::os::fd::AsFd as _;

use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::CommandError;
use crate::text::{InputEncoding, Line, LineReader};

/// Maximum number of lines to read ahead.
const LINES_MAX: usize = 1_024;
/// Size of the lines read ahead at which reading pauses.
const BYTES_MAX: usize = 16 << 20;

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
        for line in LineReader::new(&self.input, self.encoding)? {
            line.map_err(CommandError::from).and_then(&mut check)?;
        }
        self.input.seek(SeekFrom::Start(start))?;
        Ok(())
    }

    /// Reads the lines on a dedicated thread, which may still be blocked in a read at process exit.
    pub(super) fn read(self) -> mpsc::Receiver<Result<Line, CommandError>> {
        let (lines, receiver) = mpsc::channel(LINES_MAX);
        let runtime = Handle::current();
        std::thread::spawn(move || {
            let mut reader = match LineReader::new(self.input, self.encoding) {
                Ok(reader) => reader,
                Err(error) => {
                    // The send fails only if the command has already ended.
                    let _ = lines.blocking_send(Err(CommandError::from(error)));
                    return;
                }
            };
            if self.is_default_encoding {
                // Only piped input can still have invalid lines here: a regular file was validated
                // in advance.
                reader = reader.tolerate_invalid_lines(|problem| {
                    tracing::warn!("{problem}; sending this line and similar ones unchanged");
                });
            }
            runtime.block_on(forward(reader.map(|line| Ok(line?)), &lines));
        });
        receiver
    }
}

/// Sends lines up to the first error, and pauses while too many bytes are unread.
async fn forward(
    lines: impl Iterator<Item = Result<Line, CommandError>>,
    sender: &mpsc::Sender<Result<Line, CommandError>>,
) {
    let mut bytes = 0;
    for line in lines {
        let failed = line.is_err();
        bytes += line.as_ref().map_or(0, |line| line.bytes.len());
        if sender.send(line).await.is_err() || failed {
            return;
        }
        if bytes >= BYTES_MAX {
            // Wait until the channel is empty. If it is closed, the next send fails.
            drop(sender.reserve_many(sender.max_capacity()).await);
            bytes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn read_ahead_is_limited_in_lines_and_in_bytes() {
        for (bytes, expected) in [(0, LINES_MAX), (50_000, 336), (BYTES_MAX, 1)] {
            let (sender, mut receiver) = mpsc::channel(LINES_MAX);
            let lines = (1..).map(move |number| Ok(Line { number, bytes: vec![0; bytes] }));
            tokio::spawn(async move { forward(lines, &sender).await });
            for _ in 0..2 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let count = std::iter::from_fn(|| receiver.try_recv().ok()).count();
                assert_eq!(count, expected, "lines of {bytes} bytes");
            }
        }
    }
}
