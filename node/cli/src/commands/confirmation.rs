//! Asks before a destructive command, for a profile that demands it.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use kontiki_text::escape;

use super::CommandError;

const ANSWER_BYTES_MAX: u64 = 1_024;

/// A profile's demand to confirm the running command.
#[derive(Debug, Clone)]
pub(super) struct Confirmation {
    pub(super) profile: String,
    /// The command and its positional arguments.
    pub(super) command: String,
}

impl Confirmation {
    /// Succeeds if the user agrees to `effect`.
    pub(super) fn ask(&self, effect: &str) -> Result<(), CommandError> {
        let Self { profile, command } = self;
        let statement = format!("`kontiki {command}` {effect}");
        // Piped input is data, not an answer, and a redirected question would never be seen.
        if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
            return Err(CommandError::conflict(format!(
                "{statement}, and profile {profile} requires confirmation: run it in a terminal, \
                 or add --yes"
            )));
        }
        let question = format!("Profile {profile}: {statement}. Continue? [y/N] ");
        write!(io::stderr(), "{}", escape(&question))?;
        let mut answer = Vec::new();
        io::stdin().lock().take(ANSWER_BYTES_MAX).read_until(b'\n', &mut answer)?;
        match answer.to_ascii_lowercase().trim_ascii() {
            b"y" | b"yes" => Ok(()),
            _ => Err(CommandError::conflict("not confirmed; nothing was changed")),
        }
    }
}
