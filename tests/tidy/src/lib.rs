//! Repository checks. Each is a function from the repository's files to a list of violations.
//! `tests/house.rs` runs all of them on this repository; the unit tests of each check show that it
//! can fail.
//!
//! | module | purpose |
//! |---|---|
//! | [`repository`] | finds and reads the files |
//! | [`source`] | splits a Rust file into code, comments and strings, and marks test code |
//! | [`style`] | file and line length, headers, doc comment wording, forbidden strings |
//! | [`size`] | size limits for crates and functions |
//! | [`cycles`] | import cycles between the files of a crate |
//! | [`code`] | banned code: real clocks, unseeded randomness, unsupervised tasks |
//! | [`levels`] | feature levels up to the floor are private to the state machines |
//! | [`options`] | every option is documented |
//! | [`errors`] | every error code is documented |
//! | [`links`] | links in the documentation resolve |
//! | [`contract`] | the public gRPC contract only grows |
//! | [`released`] | metrics and alerts keep their names |
//! | [`client`] | new public types of the Rust client can be extended later |
//! | [`dependencies`] | allowed dependencies between crates |
//! | [`versions`] | the binary, chart, image and Python package have one version |
//!
//! Anything that the compiler or clippy can check is left to them. Two checks resemble lints of
//! clippy, but differ from them:
//!
//! * `too_many_lines` counts no comments or blank lines, and includes tests and generated code.
//! * `disallowed_methods` cannot allow the real clock in a file without allowing all other
//!   banned methods there.

pub mod client;
pub mod code;
pub mod contract;
pub mod cycles;
pub mod dependencies;
pub mod errors;
pub mod levels;
pub mod links;
pub mod options;
pub mod released;
pub mod repository;
pub mod size;
pub mod source;
pub mod style;
pub mod versions;

use std::fmt;
use std::path::PathBuf;

/// A violation of a repository check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The file's path, relative to the repository root.
    pub path: PathBuf,
    /// The line number, starting at 1.
    pub line: usize,
    /// The problem and how to fix it.
    pub message: String,
}

impl Finding {
    /// Creates a finding for a line of a file.
    pub fn new(path: impl Into<PathBuf>, line: usize, message: impl Into<String>) -> Self {
        Self { path: path.into(), line, message: message.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path.display(), self.line, self.message)
    }
}

/// Fails the test with all findings, one per line, sorted by path and line.
///
/// # Panics
/// If there are any findings.
pub fn report(mut findings: Vec<Finding>) {
    findings.sort();
    let lines: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert!(lines.is_empty(), "{} violations:\n{}", lines.len(), lines.join("\n"));
}
