//! Splits each line of a Rust file into code (without string contents) and comments, and marks test
//! code.
//!
//! This is not a Rust parser. It recognizes only comments (including nested ones), strings
//! (including raw ones), character literals and braces.

use std::path::{Path, PathBuf};

mod lexer;

/// One line of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Line {
    /// The unmodified text of the line.
    pub text: String,
    /// The code of the line. String and character literals are reduced to their quotes.
    pub code: String,
    /// The comments of the line, including their delimiters.
    pub comment: String,
    /// Whether the line is compiled only for tests.
    pub is_test: bool,
}

/// One Rust file.
#[derive(Debug, Clone)]
pub struct Source {
    /// The path, relative to the repository root.
    pub path: PathBuf,
    /// The file's lines, in order.
    pub lines: Vec<Line>,
}

impl Source {
    /// Parses the text of a file.
    pub fn parse(path: PathBuf, text: &str) -> Self {
        let mut lines = lexer::lines(text);
        if is_test_file(&path) {
            lines.iter_mut().for_each(|line| line.is_test = true);
        } else {
            mark_test_modules(&mut lines);
        }
        Self { path, lines }
    }

    /// Returns the non-test lines with their 1-based line numbers.
    pub fn non_test_lines(&self) -> impl Iterator<Item = (usize, &Line)> {
        self.numbered().filter(|(_, line)| !line.is_test)
    }

    /// Returns the directory of the file's crate and the file's module path, or `None` if the file
    /// is not under a `src` directory.
    pub fn crate_and_module(&self) -> Option<(PathBuf, Vec<String>)> {
        let parts: Vec<String> =
            self.path.iter().map(|part| part.to_string_lossy().into_owned()).collect();
        let src = parts.iter().rposition(|part| part == "src")?;
        let mut module = parts[src + 1..].to_vec();
        let file = module.pop()?;
        match file.strip_suffix(".rs")? {
            "lib" | "main" if module.is_empty() => {}
            stem => module.push(stem.to_owned()),
        }
        Some((parts[..src].iter().collect(), module))
    }

    /// Returns the 1-based line of the closing brace or semicolon of the item that starts on
    /// `line`.
    pub fn end_of_item(&self, line: usize) -> usize {
        end_of_item(&self.lines, line - 1) + 1
    }

    /// Returns all lines with their 1-based line numbers.
    pub fn numbered(&self) -> impl Iterator<Item = (usize, &Line)> {
        self.lines.iter().enumerate().map(|(index, line)| (index + 1, line))
    }
}

/// Returns whether a file contains only tests: it is under `tests` or `benches`, or is named
/// `tests.rs`.
fn is_test_file(path: &Path) -> bool {
    let in_tests = path.iter().any(|part| part == "tests" || part == "benches");
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    in_tests || stem == "tests"
}

/// Marks the item after each `#[cfg(test)]` as test code, up to its closing brace or semicolon.
fn mark_test_modules(lines: &mut [Line]) {
    let mut at = 0;
    while at < lines.len() {
        if lines[at].code.trim_start().starts_with("#[cfg(test)]") {
            let end = end_of_item(lines, at);
            lines[at..=end].iter_mut().for_each(|line| line.is_test = true);
            at = end;
        }
        at += 1;
    }
}

fn end_of_item(lines: &[Line], start: usize) -> usize {
    let mut depth = 0_usize;
    // Depth of parentheses and brackets: the semicolon in `[u8; 4]` does not end an item.
    let mut inner = 0_usize;
    for (index, line) in lines.iter().enumerate().skip(start) {
        for character in line.code.chars() {
            match character {
                '{' => depth += 1,
                '}' if depth <= 1 => return index,
                '}' => depth -= 1,
                '(' | '[' => inner += 1,
                ')' | ']' => inner = inner.saturating_sub(1),
                ';' if depth == 0 && inner == 0 => return index,
                _ => {}
            }
        }
    }
    lines.len() - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Source {
        Source::parse(PathBuf::from("some/file.rs"), text)
    }

    #[test]
    fn strings_and_comments_are_not_code() {
        let source = parse(concat!(
            "let a = \"dbg!(\\\" // no\"; // a comment with \"quotes\"\n",
            "let b = r#\"todo!() \" more\"#; let c = '\"'; let d: &'static str = \"x\";\n",
            "/* one /* two */ still\ncomment */ code();\n",
            "let s = \"over\ntwo lines\"; done();\n",
        ));
        let code: Vec<&str> = source.lines.iter().map(|line| line.code.trim()).collect();
        assert_eq!(code[0], "let a = \"\";");
        assert_eq!(source.lines[0].comment, "// a comment with \"quotes\"");
        assert_eq!(code[1], "let b = r\"\"; let c = ''; let d: &'static str = \"\";");
        assert_eq!(code[2], "");
        assert_eq!(code[3], "code();");
        assert_eq!(code[4], "let s = \"");
        assert_eq!(code[5], "\"; done();");
    }

    #[test]
    fn test_code_is_marked() {
        let source = parse(concat!(
            "fn a() {}\n#[cfg(test)]\nmod tests {\n    fn b() { if x {} }\n}\n",
            "#[cfg(test)]\n#[path = \"b_test.rs\"]\nmod more;\nfn c() {}\n",
        ));
        let product: Vec<usize> = source.non_test_lines().map(|(number, _)| number).collect();
        assert_eq!(product, [1, 9]);
        let sibling = Source::parse(PathBuf::from("raft/src/codec/tests.rs"), "fn a() {}\n");
        assert!(sibling.lines[0].is_test);
    }
}
