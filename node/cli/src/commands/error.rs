//! The error type of client commands: a message and an exit status.

use std::fmt;
use std::io;

use kontiki_client::v1::ErrorKind;

use crate::text::LineError;

/// The error of a failed client command.
#[derive(Debug)]
pub struct CommandError {
    /// Exit status: 1 internal or I/O error, 2 invalid input, 3 not found, 4 conflict or permission
    /// denied, 5 cluster unavailable or timeout, 6 incomplete result.
    pub exit: u8,
    message: String,
    closed_pipe: bool,
}

impl CommandError {
    fn new(exit: u8, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), closed_pipe: false }
    }

    /// Creates an error for invalid arguments or input (exit status 2).
    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::new(2, message)
    }

    /// Creates an error for a resource that does not exist (exit status 3).
    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(3, message)
    }

    /// Creates a general error, such as an internal or I/O error (exit status 1).
    pub(super) fn failed(message: impl Into<String>) -> Self {
        Self::new(1, message)
    }

    /// Creates an error for a cluster state that prevents success (exit status 4).
    pub(super) fn conflict(message: impl Into<String>) -> Self {
        Self::new(4, message)
    }

    /// Creates a timeout error (exit status 5).
    pub(super) fn timed_out(message: impl Into<String>) -> Self {
        Self::new(5, message)
    }

    /// Creates an error for a result that was written, but may lack data (exit status 6).
    pub(super) fn incomplete(message: impl Into<String>) -> Self {
        Self::new(6, message)
    }

    /// Prepends context to the message.
    pub(super) fn context(mut self, text: impl fmt::Display) -> Self {
        self.message = format!("{text}: {}", self.message);
        self
    }

    /// Appends a note to the message, such as how much input was already processed.
    pub(super) fn with_note(mut self, text: impl fmt::Display) -> Self {
        self.message = format!("{}; {text}", self.message);
        self
    }

    /// Whether the error is a broken pipe: the reader of the output has exited.
    pub(super) fn is_closed_pipe(&self) -> bool {
        self.closed_pipe
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Escape the message for the terminal, because it may quote text from other clients.
        out.write_str(&kontiki_text::escape(&self.message))
    }
}

impl std::error::Error for CommandError {}

impl From<kontiki_client::Error> for CommandError {
    fn from(error: kontiki_client::Error) -> Self {
        let exit = match error.kind {
            ErrorKind::Invalid => 2,
            ErrorKind::NotFound => 3,
            ErrorKind::Exists | ErrorKind::Denied | ErrorKind::Fenced | ErrorKind::Conflict => 4,
            ErrorKind::NotLeader
            | ErrorKind::Throttled
            | ErrorKind::Unavailable
            | ErrorKind::Unknown => 5,
            ErrorKind::Unspecified | ErrorKind::Internal => 1,
        };
        let unknown = error.kind == ErrorKind::Unknown;
        let unknown =
            if unknown { " (the operation may or may not have been applied)" } else { "" };
        Self::new(exit, format!("{}{unknown}", error.message))
    }
}

impl From<io::Error> for CommandError {
    fn from(error: io::Error) -> Self {
        let closed_pipe = error.kind() == io::ErrorKind::BrokenPipe;
        Self { closed_pipe, ..Self::failed(error.to_string()) }
    }
}

impl From<LineError> for CommandError {
    fn from(problem: LineError) -> Self {
        let exit = if matches!(problem, LineError::Io(_)) { 1 } else { 2 };
        Self::new(exit, problem.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broken_pipe_counts_as_closed_pipe() {
        let pipe = CommandError::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(pipe.is_closed_pipe());
        let full = CommandError::from(io::Error::from(io::ErrorKind::StorageFull));
        assert!(!full.is_closed_pipe() && full.exit == 1);
        let context = CommandError::usage("7 is too many").context("line 3");
        assert_eq!((context.exit, context.to_string()), (2, "line 3: 7 is too many".to_owned()));
    }

    #[test]
    fn control_characters_in_a_message_are_escaped() {
        assert_eq!(CommandError::failed("a\n\x1b[2J").to_string(), r"a\n\x1b[2J");
    }
}
