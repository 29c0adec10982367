//! Splits standard input into the message bodies of `kontiki publish` and `kontiki queue send`.

use std::time::Duration;

use clap::ValueEnum;
use serde_json::Value;
use tokio::sync::mpsc;

use super::CommandError;
use super::lines::Lines;
use super::output::{self, counted};
use crate::text::{InputEncoding, Line};

/// Maximum number of messages per request.
const BATCH_MESSAGES_MAX: usize = 500;
/// Approximate maximum size of the message bodies in one request: half of a queue's default limit.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Time to wait for another line before sending a partial batch.
const LINGER: Duration = Duration::from_millis(20);

/// The value of `--input`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Input {
    /// Each line is a message
    Lines,
    /// All of it is one message, byte for byte
    Whole,
}

impl Input {
    pub(super) fn check(self, encoding: Option<InputEncoding>) -> Result<(), CommandError> {
        if self == Self::Whole && encoding.is_some() {
            return Err(CommandError::usage("--encoding requires --input lines"));
        }
        Ok(())
    }
}

/// Passes the lines of standard input to `send`, in batches of (deduplication id, body) pairs.
/// `verb` says in errors what happened to them, such as "sent".
pub(super) async fn send_lines(
    encoding: Option<InputEncoding>,
    deduplication_id: &str,
    verb: &str,
    send: impl AsyncFn(Vec<(String, Vec<u8>)>) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut lines = Lines::from_stdin(encoding)?;
    lines.check(|_| Ok(())).map_err(|error| error.with_note(format!("nothing was {verb}")))?;
    let mut lines = lines.read();
    let id = |number: u64| match deduplication_id {
        "" => String::new(),
        id => format!("{id}/{number}"),
    };
    let mut count = 0_u64;
    loop {
        let (bodies, next) = next_batch(&mut lines).await;
        if !bodies.is_empty() {
            let first = count + 1;
            count += bodies.len() as u64;
            let sent = send((first..).map(id).zip(bodies).collect()).await;
            sent.map_err(|error| error.context(format!("lines {first} to {count}")))?;
        }
        let note = || format!("{verb} {} before the error", counted(count, "message"));
        if !next.map_err(|error| error.with_note(note()))? {
            return Ok(());
        }
    }
}

/// Prints the result of one message as a line. A closed pipe, as with `| head`, is not an error,
/// because the remaining input must still be sent.
pub(super) fn report(
    json: bool,
    text: &str,
    document: impl FnOnce() -> Value,
) -> Result<(), CommandError> {
    let printed = match json {
        true => output::json_line(&mut std::io::stdout(), &document()).map_err(Into::into),
        false => output::line(text),
    };
    printed.or_else(|error| if error.is_closed_pipe() { Ok(()) } else { Err(error) })
}

/// Reads the next batch of input lines. Also returns whether more may follow, or the error that
/// ended the input.
async fn next_batch(
    lines: &mut mpsc::Receiver<Result<Line, CommandError>>,
) -> (Vec<Vec<u8>>, Result<bool, CommandError>) {
    let mut batch = Vec::new();
    let mut bytes = 0;
    let mut next = lines.recv().await;
    loop {
        match next {
            None => return (batch, Ok(false)),
            Some(Err(error)) => return (batch, Err(error)),
            Some(Ok(line)) => {
                bytes += line.bytes.len();
                batch.push(line.bytes);
            }
        }
        if batch.len() >= BATCH_MESSAGES_MAX || bytes >= BATCH_BYTES_MAX {
            return (batch, Ok(true));
        }
        next = match tokio::time::timeout(LINGER, lines.recv()).await {
            Ok(next) => next,
            Err(_) => return (batch, Ok(true)),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_before_an_invalid_line_are_returned() {
        let (lines, mut receiver) = mpsc::channel(4);
        let line = |number, text: &str| Line { number, bytes: text.into() };
        for item in
            [Ok(line(1, "a")), Ok(line(2, "b")), Err(CommandError::usage("line 3 is wrong"))]
        {
            lines.send(item).await.expect("the receiver is open");
        }
        let (batch, next) = next_batch(&mut receiver).await;
        assert_eq!(batch, [b"a", b"b"]);
        assert_eq!(next.expect_err("the third line is invalid").to_string(), "line 3 is wrong");
        drop(lines);
        assert!(matches!(next_batch(&mut receiver).await, (rest, Ok(false)) if rest.is_empty()));
    }
}
