//! Code that is banned outside tests, in addition to the compiler's and clippy's lints.

use std::path::Path;

use crate::Finding;
use crate::source::Source;

/// A banned code fragment.
#[derive(Debug, Clone, Copy)]
pub struct Refused {
    /// The source text to search for.
    pub code: &'static str,
    /// The reason for the ban, or the alternative to use.
    pub reason: &'static str,
    /// Directories and file names that are exempt from the ban.
    pub allowed: &'static [&'static str],
}

/// Paths that may read a real clock: executables, benchmarks, clients, tests, each crate's
/// `clock.rs` (which provides the time to the rest of the crate), and one deliberate bug.
const CLOCKS: &[&str] = &[
    "node/bench",
    "node/cli",
    "node/server/src",
    "clients",
    "tests",
    "clock.rs",
    "raft/src/mutant.rs",
];

/// The fragments that are banned in all non-test code.
pub const REFUSED: &[Refused] = &[
    Refused { code: "todo!", reason: "implement the missing code", allowed: &[] },
    Refused { code: "unimplemented!", reason: "implement the missing code", allowed: &[] },
    Refused { code: "dbg!", reason: "use tracing", allowed: &[] },
    Refused {
        code: "println!",
        reason: "use tracing",
        allowed: &["node/bench", "node/cli", "examples", "build.rs"],
    },
    Refused {
        code: "eprintln!",
        reason: "use tracing",
        allowed: &["node/bench", "node/cli", "examples", "build.rs"],
    },
    Refused {
        code: ".unwrap()",
        reason: "return the error, or use `expect` with the reason why it cannot occur",
        allowed: &["examples"],
    },
    Refused {
        code: ".expect(\"\")",
        reason: "state why the error cannot occur",
        // The lexer empties string literals, so this fragment is matched in the raw text.
        allowed: &[],
    },
    Refused {
        code: "unbounded_channel",
        reason: "use a bounded channel with its limit in an Options struct",
        allowed: &[],
    },
    Refused {
        code: "unbounded()",
        reason: "use a bounded channel with a named limit",
        allowed: &[],
    },
    Refused {
        code: "SystemTime::now",
        reason: "use the crate's clock, which the simulation controls",
        allowed: CLOCKS,
    },
    Refused {
        code: "std::time::Instant",
        reason: "use tokio::time::Instant, which the simulation controls",
        allowed: CLOCKS,
    },
    Refused {
        code: "thread_rng",
        reason: "use a seeded generator passed in by the caller",
        // There it is a method of openraft's runtime trait, which is only forwarded.
        allowed: &["raft/src/supervisor.rs"],
    },
    Refused {
        code: "rand::rng",
        reason: "use a seeded generator passed in by the caller",
        allowed: &[],
    },
    Refused {
        code: "mutant::arm",
        reason: "only the simulation enables deliberate bugs; development builds contain them",
        allowed: &["simulation"],
    },
    Refused {
        code: "openraft",
        reason: "only kontiki-raft may use the consensus library",
        allowed: &["raft"],
    },
    Refused {
        code: "rocksdb::",
        reason: "only kontiki-storage-rocks may use RocksDB",
        allowed: &["storage/rocks"],
    },
];

/// Finds every use of a banned fragment.
#[must_use]
pub fn refused(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources {
        let rules: Vec<&Refused> =
            REFUSED.iter().filter(|rule| !is_allowed(&source.path, rule.allowed)).collect();
        for (number, line) in source.product_lines() {
            for rule in rules.iter().filter(|rule| holds(line, rule.code)) {
                let message = format!("`{}`: {}", rule.code, rule.reason);
                findings.push(Finding::new(&source.path, number, message));
            }
            if !is_allowed(&source.path, CLOCKS) && imports_clock(&line.code) {
                let message = "std clock imported: use tokio::time::Instant or the crate's clock";
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Returns whether a single-line `use std::time::{..}` imports `Instant` or `SystemTime`.
fn imports_clock(code: &str) -> bool {
    let names = code.trim_start().strip_prefix("use std::time::{").unwrap_or_default();
    let mut names = names.split(|c: char| !(c.is_alphanumeric() || c == '_'));
    names.any(|name| name == "Instant" || name == "SystemTime")
}

fn holds(line: &crate::source::Line, code: &str) -> bool {
    if code.contains("\"\"") {
        return line.text.contains(code) && line.code.contains(code);
    }
    line.code.match_indices(code).any(|(at, _)| {
        let starts_word = code.starts_with(|c: char| c.is_alphanumeric());
        let ends_word = code.ends_with(|c: char| c.is_alphanumeric());
        let before = line.code[..at].chars().next_back();
        let after = line.code[at + code.len()..].chars().next();
        // `openraft` matches `openraft_rt`, but `rng` does not match `rngs`.
        (!starts_word || !before.is_some_and(|c| c.is_alphanumeric() || c == '_'))
            && (!ends_word || !after.is_some_and(char::is_alphanumeric))
    })
}

fn is_allowed(path: &Path, allowed: &[&str]) -> bool {
    allowed.iter().any(|allowed| {
        path.starts_with(allowed)
            || path.file_name().is_some_and(|name| name == *allowed)
            || path.components().any(|part| part.as_os_str() == *allowed)
    })
}

/// Finds every `unsafe` that has no `SAFETY:` comment.
#[must_use]
pub fn unexplained_unsafe(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources {
        for (number, line) in source.numbered() {
            let is_unsafe = line
                .code
                .split(|c: char| !(c.is_alphanumeric() || c == '_'))
                .any(|word| word == "unsafe");
            if is_unsafe && !is_explained(source, number - 1) {
                let message =
                    "`unsafe` without a `// SAFETY:` comment that explains why it is sound";
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Returns whether the line or the comment above it (skipping attributes) contains `SAFETY:`.
fn is_explained(source: &Source, index: usize) -> bool {
    let says = |at: usize| source.lines[at].comment.contains("SAFETY:");
    let mut above = index;
    loop {
        if says(above) || source.lines[above].comment.contains("# Safety") {
            return true;
        }
        let Some(next) = above.checked_sub(1) else { return false };
        let code = source.lines[next].code.trim();
        // Continue upward through comments, attributes and the start of the same statement.
        if !(code.is_empty() || code.starts_with("#[") || code.ends_with('=')) {
            return says(next);
        }
        if source.lines[next].text.trim().is_empty() {
            return false;
        }
        above = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn source(path: &str, text: &str) -> Vec<Source> {
        vec![Source::parse(PathBuf::from(path), text)]
    }

    #[test]
    fn every_refused_piece_is_found_in_code_and_nowhere_else() {
        for rule in REFUSED {
            let code = format!("//! x\nlet a = {};\n// {}\n", rule.code, rule.code);
            let findings = refused(&source("node/broker/src/a.rs", &code));
            assert!(findings.iter().any(|f| f.line == 2), "{} is not found", rule.code);
            assert!(findings.iter().all(|f| f.line == 2), "{} in a comment", rule.code);
            let test = refused(&source("node/broker/src/a_test.rs", &code));
            assert_eq!(test, [], "{} in a test", rule.code);
            for allowed in rule.allowed {
                let path = format!("{allowed}/src/a.rs");
                let message = format!("`{}`: {}", rule.code, rule.reason);
                let there = refused(&source(&path, &code));
                assert!(there.iter().all(|f| f.message != message), "{} in {path}", rule.code);
            }
        }
    }

    #[test]
    fn imported_clocks_are_found() {
        let code = "//! x\nuse std::time::{Duration, Instant};\n";
        assert_eq!(refused(&source("raft/src/a.rs", code))[0].line, 2);
        assert_eq!(refused(&source("node/server/src/a.rs", code)), []);
        let code = "//! x\nuse std::time::Duration;\n";
        assert_eq!(refused(&source("raft/src/a.rs", code)), []);
    }

    #[test]
    fn words_within_words_are_not_meant() {
        assert_eq!(refused(&source("raft/src/a.rs", "//! x\nlet a = my_dbg!(1);\n")), []);
        assert_eq!(refused(&source("raft/src/a.rs", "//! x\nx.expect(\"a reason\");\n")), []);
        assert_eq!(refused(&source("raft/src/a.rs", "//! x\nuse rand::rngs::SmallRng;\n")), []);
        let found = refused(&source("node/broker/src/a.rs", "//! x\nuse openraft_rt::Watch;\n"));
        assert_eq!(found.len(), 1, "openraft's subcrates match too");
    }

    #[test]
    fn unsafe_needs_its_reason() {
        let without = "fn a() {\n    unsafe { b() }\n}\n";
        assert_eq!(unexplained_unsafe(&source("raft/src/a.rs", without))[0].line, 2);
        let with = "fn a() {\n    // SAFETY: b has no\n    // preconditions.\n    \
                    #[allow(unsafe_code)]\n    unsafe { b() }\n}\n";
        assert_eq!(unexplained_unsafe(&source("raft/src/a.rs", with)), []);
        let lint = "#![deny(unsafe_code)]\n";
        assert_eq!(unexplained_unsafe(&source("raft/src/a.rs", lint)), []);
    }
}
