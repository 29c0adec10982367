//! The Kontiki binary: `kontiki server` is a node, `kontiki dev` a cluster on one machine, the rest
//! are commands of a client. This crate composes; what it composes is in the other crates.

mod cli;
mod commands;
mod dev;
mod exit;
mod server;

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser as _;
use kontiki_config as config;
use kontiki_server::profile;
use kontiki_text as text;

/// Does what the command line says.
#[must_use]
pub fn main() -> ExitCode {
    let cli = cli::Cli::parse();
    match cli::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let failure = kontiki_text::escape_multiline(failure.to_string());
            // Where nobody reads it, the exit status still says it.
            let _ = writeln!(std::io::stderr(), "kontiki: {failure}");
            ExitCode::from(failure.status)
        }
    }
}
