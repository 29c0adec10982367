//! The size limit for functions. The limit for files is in [`style`](crate::style).

use crate::Finding;
use crate::source::Source;

/// The maximum length of a function, in lines.
pub const FUNCTION_LINES_MAX: usize = 70;

/// Finds non-test functions longer than [`FUNCTION_LINES_MAX`].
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
    use std::path::PathBuf;

    use super::*;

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
