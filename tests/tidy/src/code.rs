//! Code that is banned outside tests, in addition to the compiler's and clippy's lints.

use std::path::Path;

use crate::Finding;
use crate::source::Source;

/// A banned code fragment.
#[derive(Debug, Clone, Copy)]
pub struct BannedCode {
    /// The source text to search for.
    pub code: &'static str,
    /// The reason for the ban, or the alternative to use.
    pub reason: &'static str,
    /// Directories and file names that are exempt from the ban.
    pub allowed: &'static [&'static str],
}

/// Paths that may read the real clock. Library crates do so only in their `clock.rs`; `mutant.rs`
/// does so to inject a deliberate bug for tests.
const CLOCK_USERS: &[&str] = &[
    "node/bench",
    "node/cli",
    "node/server/src",
    "clients",
    "tests",
    "clock.rs",
    "raft/src/mutant.rs",
];

/// The fragments that are banned in all non-test code.
pub const BANNED: &[BannedCode] = &[
    BannedCode {
        code: ".expect(\"\")",
        reason: "state why the error cannot occur",
        // This ban is checked against the raw source text. Most others are checked with the
        // contents of string literals removed.
        allowed: &[],
    },
    BannedCode {
        code: "unbounded()",
        reason: "use a bounded channel with a named limit",
        allowed: &[],
    },
    BannedCode {
        code: "SystemTime::now",
        reason: "use the crate's clock, which the simulation controls",
        allowed: CLOCK_USERS,
    },
    BannedCode {
        code: "std::time::Instant",
        reason: "use tokio::time::Instant, which the simulation controls",
        allowed: CLOCK_USERS,
    },
    BannedCode {
        code: "thread_rng",
        reason: "use a seeded generator passed in by the caller",
        // In this file, `thread_rng` is a method of openraft's runtime trait that is only
        // forwarded.
        allowed: &["raft/src/supervisor.rs"],
    },
    BannedCode {
        code: "rand::rng",
        reason: "use a seeded generator passed in by the caller",
        allowed: &[],
    },
    BannedCode {
        code: "mutant::arm",
        reason: "only the simulation enables deliberate bugs; development builds contain them",
        allowed: &["simulation"],
    },
    BannedCode {
        code: "ModelMutant::from_name",
        reason: "only the model test enables its deliberate bugs; development builds contain them",
        allowed: &["tests/it"],
    },
    BannedCode {
        code: "fault::panic_on",
        reason: "only integration tests inject panics; development builds contain the check",
        allowed: &["tests/it"],
    },
    BannedCode {
        code: "accounting::make_fatal",
        reason: "a server must continue with totals that earlier releases have stored",
        allowed: &["simulation", "tests/it", "testing.rs"],
    },
    BannedCode {
        code: "openraft",
        reason: "only kontiki-raft may use the consensus library",
        allowed: &["raft"],
    },
    BannedCode {
        code: "rocksdb::",
        reason: "only kontiki-storage-rocks may use RocksDB",
        allowed: &["storage/rocks"],
    },
];

/// Directories whose tasks start through `node/base/src/tasks.rs`.
const SUPERVISED: &[&str] = &["node/base", "node/broker", "node/services", "node/shards"];

/// Ways to start a task whose panic can go unnoticed.
const BARE_SPAWNS: &[&str] = &[
    "tokio::spawn(",
    "tokio::spawn;",
    "task::spawn(",
    "task::spawn;",
    "runtime.spawn(",
    "current().spawn(",
    "JoinSet",
];

/// Finds every use of a banned fragment.
pub fn banned(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources {
        let rules: Vec<&BannedCode> =
            BANNED.iter().filter(|rule| !is_allowed(&source.path, rule.allowed)).collect();
        let is_supervised = is_allowed(&source.path, SUPERVISED)
            && !is_allowed(&source.path, &["node/base/src/tasks.rs", "testing.rs"]);
        for (number, line) in source.non_test_lines() {
            if is_supervised && BARE_SPAWNS.iter().any(|it| contains_fragment(line, it)) {
                let message =
                    "unsupervised task: use `Tasks`, `Node::spawn` or `spawn_for_request`";
                findings.push(Finding::new(&source.path, number, message));
            }
            for rule in rules.iter().filter(|rule| contains_fragment(line, rule.code)) {
                let message = format!("`{}`: {}", rule.code, rule.reason);
                findings.push(Finding::new(&source.path, number, message));
            }
            if source.path.starts_with("node/state") && saturates_total(&line.code) {
                let message = "a total must not saturate: use `-` or `accounting::subtract`; the \
                               name of a remaining budget ends with `left` or `budget`";
                findings.push(Finding::new(&source.path, number, message));
            }
            if !is_allowed(&source.path, CLOCK_USERS) && imports_clock(&line.code) {
                let message = "std clock imported: use tokio::time::Instant or the crate's clock";
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Finds messages of the server that ask for a higher feature level in their own words.
pub fn level_advice(sources: &[Source]) -> Vec<Finding> {
    const PHRASES: [&str; 6] = [
        "raise-feature-level",
        "upgrade all",
        "require feature level",
        "requires feature level",
        "need feature level",
        "needs feature level",
    ];
    const ALLOWED: &[&str] = &["node/state/src/level.rs", "node/cli"];
    let is_checked = |it: &&Source| it.path.starts_with("node") && !is_allowed(&it.path, ALLOWED);
    let mut findings = Vec::new();
    for source in sources.iter().filter(is_checked) {
        for (number, line) in source.non_test_lines() {
            let text = line.text.replace(&line.comment, "").to_lowercase();
            if PHRASES.iter().any(|phrase| text.contains(phrase)) {
                let message = "use `FeatureLevel::require`, or `RAISE_ADVICE` if nothing fails";
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Returns whether a line is `total = total.saturating_sub(..)`, except for a remaining budget.
fn saturates_total(code: &str) -> bool {
    let Some((target, value)) = code.trim().split_once(" = ") else { return false };
    let target = target.trim_start_matches('*');
    let is_budget = target.ends_with("left") || target.ends_with("budget");
    !is_budget && value.strip_prefix(target).is_some_and(|it| it.starts_with(".saturating_sub("))
}

/// Returns whether a single-line `use std::time::{..}` imports `Instant` or `SystemTime`.
fn imports_clock(code: &str) -> bool {
    let names = code.trim_start().strip_prefix("use std::time::{").unwrap_or_default();
    let mut names = names.split(|c: char| !(c.is_alphanumeric() || c == '_'));
    names.any(|name| name == "Instant" || name == "SystemTime")
}

fn contains_fragment(line: &crate::source::Line, code: &str) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn source(path: &str, text: &str) -> Vec<Source> {
        vec![Source::parse(PathBuf::from(path), text)]
    }

    #[test]
    fn banned_fragments_are_reported_only_in_non_test_code() {
        for rule in BANNED {
            let code = format!("//! x\nlet a = {};\n// {}\n", rule.code, rule.code);
            let findings = banned(&source("node/broker/src/a.rs", &code));
            assert!(findings.iter().any(|f| f.line == 2), "{} is not found", rule.code);
            assert!(findings.iter().all(|f| f.line == 2), "{} in a comment", rule.code);
            let test = banned(&source("node/broker/src/a/tests.rs", &code));
            assert_eq!(test, [], "{} in a test", rule.code);
            for allowed in rule.allowed {
                let path = format!("{allowed}/src/a.rs");
                let message = format!("`{}`: {}", rule.code, rule.reason);
                let exempt = banned(&source(&path, &code));
                assert!(exempt.iter().all(|f| f.message != message), "{} in {path}", rule.code);
            }
        }
    }

    #[test]
    fn a_state_machine_may_saturate_a_budget_but_not_a_total() {
        let code = "//! x\n*left = left.saturating_sub(1);\na.bytes = a.bytes.saturating_sub(1);\n";
        let found = banned(&source("node/state/src/a.rs", code));
        assert_eq!(found.iter().map(|it| it.line).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn only_the_level_check_advises_a_raise() {
        let code = "// Requires feature level 9.\nfail(\"this requires feature level 9\");\n";
        let lines =
            |path| Vec::from_iter(level_advice(&source(path, code)).iter().map(|it| it.line));
        assert_eq!(lines("node/broker/src/a.rs"), [2]);
        assert_eq!(lines("node/state/src/level.rs"), [0; 0]);
    }

    #[test]
    fn services_may_not_spawn_unsupervised_tasks() {
        let code =
            "tokio::spawn(a);\nruntime.spawn(a);\nnode.spawn(name, a);\ntask::spawn_blocking(a);\n";
        let lines = |path| Vec::from_iter(banned(&source(path, code)).iter().map(|it| it.line));
        assert_eq!(lines("node/services/queues/src/tasks.rs"), [1, 2]);
        assert_eq!(lines("node/broker/src/a.rs"), [1, 2]);
        assert!(lines("node/base/src/tasks.rs").is_empty());
        assert!(lines("node/gateway/kafka/src/a.rs").is_empty());
    }

    #[test]
    fn imported_clocks_are_found() {
        let code = "//! x\nuse std::time::{Duration, Instant};\n";
        assert_eq!(banned(&source("raft/src/a.rs", code))[0].line, 2);
        assert_eq!(banned(&source("node/server/src/a.rs", code)), []);
        let code = "//! x\nuse std::time::Duration;\n";
        assert_eq!(banned(&source("raft/src/a.rs", code)), []);
    }

    #[test]
    fn fragments_inside_longer_words_do_not_match() {
        assert_eq!(banned(&source("raft/src/a.rs", "//! x\nmy_thread_rng();\n")), []);
        assert_eq!(banned(&source("raft/src/a.rs", "//! x\nx.expect(\"a reason\");\n")), []);
        assert_eq!(banned(&source("raft/src/a.rs", "//! x\nuse rand::rngs::SmallRng;\n")), []);
        let found = banned(&source("node/broker/src/a.rs", "//! x\nuse openraft_rt::Watch;\n"));
        assert_eq!(found.len(), 1, "openraft's subcrates match too");
    }
}
