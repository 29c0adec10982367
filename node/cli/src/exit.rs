//! Exit statuses in `--help`, and the exit status of a failed client command.

pub use kontiki_server::{Exit, Failure};

/// The table for `--help`.
#[must_use]
pub fn table() -> String {
    let mut text = String::from("Exit status:\n   0  ended as it was asked to");
    for exit in Exit::ALL {
        text.push_str(&format!("\n  {:>2}  {}", exit.code(), exit.meaning()));
    }
    text
}

/// What the statuses of a client's commands mean.
pub const COMMANDS: &str = "Exit status of a client's commands:
   0  done
   1  a fault
   2  what was asked for can't work
   3  something is not there
   4  refused because of the state that things are in
   5  no node was able to do it in time
`kontiki help server` lists those of a server.";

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
