//! Output to stdout and stderr. A closed pipe (as with `| head`) is not an error.

use std::io::{IsTerminal as _, Write as _};

/// Prints a line of results to stdout.
pub fn print(text: &str) {
    let _closed = writeln!(std::io::stdout().lock(), "{text}");
}

/// Prints a status line to stderr.
pub fn print_status(text: &str) {
    let _closed = writeln!(std::io::stderr().lock(), "{text}");
}

/// Overwrites the current line of stderr, which must be a terminal.
pub fn overwrite_status(text: &str) {
    let mut stderr = std::io::stderr().lock();
    let _closed = write!(stderr, "\r\x1b[K{text}").and_then(|()| stderr.flush());
}

/// Whether stderr is a terminal.
pub fn is_terminal() -> bool {
    std::io::stderr().is_terminal()
}
