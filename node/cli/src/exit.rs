//! Exit statuses in `--help`, and the exit status of a failed client command.

pub use kontiki_server::{Exit, Failure};

/// Returns the table of server exit statuses for `--help`.
pub fn table() -> String {
    let mut text = String::from("Exit status:\n   0  stopped on request");
    for exit in Exit::ALL {
        text.push_str(&format!("\n  {:>2}  {}", exit.code(), exit.meaning()));
    }
    text
}

/// The `--help` text that lists the exit statuses of client commands.
pub const COMMANDS: &str = "Exit status of client commands:
   0  success
   1  general error, such as an internal or I/O error
   2  invalid arguments or input
   3  resource not found
   4  conflict with the current state (such as a name in use), permission denied, or not confirmed
   5  cluster unavailable, or timed out
   6  incomplete result: the backup of `recover` may lack writes, or `diagnose` lacks figures
See `kontiki help server` for the exit statuses of a server.";

impl From<crate::commands::CommandError> for Failure {
    fn from(error: crate::commands::CommandError) -> Self {
        Self { status: error.exit, error: error.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_exit_statuses() {
        assert!(table().contains("\n  20  storage failed"), "{}", table());
    }
}
