//! Size limits for crates and functions. The limit for files is in [`style`](crate::style).

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::Finding;
use crate::source::Source;

/// The maximum size of a crate, in lines, excluding tests.
pub const CRATE_LINES_MAX: usize = 12_000;
/// The maximum length of a function, in lines.
pub const FUNCTION_LINES_MAX: usize = 70;

/// Finds crates larger than [`CRATE_LINES_MAX`].
#[must_use]
pub fn large_crates(sources: &[Source]) -> Vec<Finding> {
    let mut crates: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for source in sources {
        if let Some((directory, _)) = source.crate_and_module() {
            *crates.entry(directory).or_default() += source.non_test_lines().count();
        }
    }
    let large = crates.into_iter().filter(|(_, lines)| *lines > CRATE_LINES_MAX);
    large
        .map(|(directory, lines)| {
            let message =
                format!("{lines} lines exceed the limit of {CRATE_LINES_MAX}: split the crate");
            Finding::new(directory, 1, message)
        })
        .collect()
}

/// Finds non-test functions longer than [`FUNCTION_LINES_MAX`].
#[must_use]
pub fn long_functions(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources {
        for (number, line) in source.non_test_lines() {
            let Some(name) = function_in(&line.code) else { continue };
            let lines = source.end_of_item(number) + 1 - number;
            if lines > FUNCTION_LINES_MAX {
                let message = format!(
                    "`{name}` has {lines} lines, above the limit of {FUNCTION_LINES_MAX}: split it"
                );
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Returns the name of the function that a line declares.
fn function_in(code: &str) -> Option<&str> {
    let (before, after) = code.split_once("fn ")?;
    let is_word = before.chars().next_back().is_none_or(char::is_whitespace);
    let end = after.find(|character: char| !character.is_alphanumeric() && character != '_');
    let name = &after[..end.unwrap_or(after.len())];
    (is_word && !name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_crates_are_found_and_their_tests_dont_count() {
        let half = "//! x\n".repeat(CRATE_LINES_MAX / 2 + 1);
        let parse = |path: &str| Source::parse(PathBuf::from(path), &half);
        let large = [parse("node/a/src/b.rs"), parse("node/a/src/c/mod.rs")];
        assert_eq!(large_crates(&large)[0].path, PathBuf::from("node/a"));
        let two = [parse("node/a/src/b.rs"), parse("node/a/src/b_test.rs"), parse("raft/src/c.rs")];
        assert_eq!(large_crates(&two), []);
    }

    #[test]
    fn long_functions_are_found_and_long_modules_are_not() {
        let with = |lines: usize| {
            let body = "    step();\n".repeat(lines - 2);
            let text = format!("impl A {{\npub(crate) fn long() {{\n{body}}}\nfn b();\n}}\n");
            long_functions(&[Source::parse(PathBuf::from("a/src/b.rs"), &text)])
        };
        assert_eq!(with(FUNCTION_LINES_MAX), []);
        assert_eq!(with(FUNCTION_LINES_MAX + 1)[0].line, 2);
    }
}
