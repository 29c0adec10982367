//! The `kontiki` command line: `kontiki server` runs a node, `kontiki dev` a local cluster, and
//! most other commands are clients. This crate only wires the other crates together.

mod cli;
mod commands;
mod dev;
mod exit;
mod invocation;
mod server;

use std::io::Write as _;
use std::process::ExitCode;

use kontiki_server::{config, profile};
use kontiki_text as text;

/// Parses the command line, runs the command and returns its exit status.
pub fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args_os());
    let (cli, invocation) = invocation::parse(&words).unwrap_or_else(|error| {
        if invocation::skips_command::<cli::Cli>(&error, &words) {
            warn("--version prints the program's version; the command was not run");
        }
        exit_with(&error)
    });
    for warning in &invocation.warnings {
        warn(warning);
    }
    match cli::run(cli, &invocation) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let message = kontiki_text::escape_multiline(failure.to_string());
            // If standard error is closed, the exit status still reports the failure.
            let _ = writeln!(std::io::stderr(), "kontiki: {message}");
            ExitCode::from(failure.status)
        }
    }
}

/// Prints the help or a usage error, which quote arguments and environment variables.
fn exit_with(error: &clap::Error) -> ! {
    let text = error.to_string();
    let masked = text::mask_urls(&text);
    if masked == text {
        error.exit();
    }
    let _ = match error.use_stderr() {
        true => write!(std::io::stderr(), "{masked}"),
        false => write!(std::io::stdout(), "{masked}"),
    };
    std::process::exit(error.exit_code())
}

fn warn(warning: &str) {
    let warning = text::mask_urls(warning);
    let _ = writeln!(std::io::stderr(), "kontiki: warning: {warning}");
}
