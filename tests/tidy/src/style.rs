//! Style checks: file and line length, module headers, doc comment wording, file names and
//! forbidden strings.

use crate::Finding;
use crate::repository::TextFile;
use crate::source::Source;

/// The maximum length of a file, in lines.
pub const FILE_LINES_MAX: usize = 600;
/// The maximum length of a line, in characters; rustfmt cannot break every line.
pub const LINE_CHARS_MAX: usize = 100;

/// Finds files longer than [`FILE_LINES_MAX`].
pub fn long_files(sources: &[Source]) -> Vec<Finding> {
    let long = sources.iter().filter(|source| source.lines.len() > FILE_LINES_MAX);
    long.map(|source| {
        let message = format!(
            "{} lines exceed the limit of {FILE_LINES_MAX}: split the file by responsibility",
            source.lines.len()
        );
        Finding::new(&source.path, FILE_LINES_MAX + 1, message)
    })
    .collect()
}

/// Finds lines longer than [`LINE_CHARS_MAX`]. Table rows in doc comments and lines with a URL
/// are exempt, because they cannot be wrapped.
pub fn long_lines(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources {
        for (number, line) in source.numbered() {
            let width = line.text.chars().count();
            let unbreakable = line.comment.contains("//! |")
                || line.comment.contains("/// |")
                || line.text.contains("://");
            if width > LINE_CHARS_MAX && !unbreakable {
                let message = format!("{width} characters exceed the limit of {LINE_CHARS_MAX}");
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Finds files that do not start with a `//!` comment. Test files are exempt.
pub fn missing_headers(sources: &[Source]) -> Vec<Finding> {
    let product = sources.iter().filter(|source| source.lines.iter().any(|line| !line.is_test));
    let without = product.filter(|source| {
        let first = source.lines.iter().find(|line| !line.text.trim().is_empty());
        !first.is_some_and(|line| line.text.starts_with("//!"))
    });
    without
        .map(|source| {
            Finding::new(&source.path, 1, "no `//!` header: describe the purpose of this module")
        })
        .collect()
}

/// Finds files in a crate's `src` that do not follow the layout of modules and unit tests.
/// Clippy finds the files named `mod.rs`.
pub fn other_layouts(sources: &[Source]) -> Vec<Finding> {
    let message = "a module is NAME.rs with submodules in NAME/, and its tests are `mod tests`";
    let differs = |source: &&Source| {
        let path = source.path.to_string_lossy();
        path.contains("/src/")
            && (["_test.rs", "_tests.rs"].iter().any(|end| path.ends_with(end))
                || source.lines.iter().any(|line| line.code.trim().starts_with("#[path")))
    };
    sources.iter().filter(differs).map(|source| Finding::new(&source.path, 1, message)).collect()
}

/// Finds doc comments that open with "What", "Who", "Whoever" or "See the module" instead of naming
/// their subject. Generated and released files are exempt: the repository walk skips them.
pub fn vague_doc_comments(sources: &[Source]) -> Vec<Finding> {
    const OPENINGS: [&str; 4] = ["What", "Who", "Whoever", "See the module"];
    let mut findings = Vec::new();
    for source in sources {
        let mut previous_marker = None;
        for (number, line) in source.numbered() {
            let marker = line.comment.get(..3).filter(|marker| ["///", "//!"].contains(marker));
            if marker.is_some() && marker != previous_marker {
                let text = line.comment[3..].trim_start();
                let opening = OPENINGS.into_iter().find(|opening| {
                    let rest = text.strip_prefix(*opening);
                    rest.is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
                });
                if let Some(opening) = opening {
                    let message = format!("doc comment opens with `{opening}`: name its subject");
                    findings.push(Finding::new(&source.path, number, message));
                }
            }
            previous_marker = marker;
        }
    }
    findings
}

/// Finds file and directory names that are too generic, such as `utils`.
pub fn generic_names(sources: &[Source]) -> Vec<Finding> {
    const GENERIC: [&str; 8] =
        ["utils", "util", "common", "helpers", "helper", "misc", "impls", "manager"];
    let mut findings = Vec::new();
    for source in sources {
        for part in source.path.components() {
            let part = part.as_os_str().to_string_lossy();
            let name = part.strip_suffix(".rs").unwrap_or(&part);
            if GENERIC.contains(&name) {
                let message = format!("`{name}` is too generic: name it after its contents");
                findings.push(Finding::new(&source.path, 1, message));
            }
        }
    }
    findings
}

/// Finds strings that no file may contain: merge conflict markers and the hosts of package
/// registries (builds fetch packages through the standard clients, with the machine's mirror
/// configuration). The strings are built from halves so that this file does not contain them.
pub fn forbidden_words(texts: &[TextFile]) -> Vec<Finding> {
    let words: Vec<String> = [
        ["static.crates", ".io"],
        ["index.crates", ".io"],
        ["pypi", ".org"],
        ["files.pythonhosted", ".org"],
        ["registry.npmjs", ".org"],
        ["proxy.golang", ".org"],
        ["deb.debian", ".org"],
        ["<<<<<<", "< "],
        [">>>>>>", "> "],
    ]
    .map(|halves| halves.concat())
    .to_vec();
    let mut findings = Vec::new();
    for text in texts {
        // Cargo generates the lock file, which names the registry.
        if text.path.ends_with("Cargo.lock") {
            continue;
        }
        if !words.iter().any(|word| text.text.contains(word.as_str())) {
            continue;
        }
        for (index, line) in text.text.lines().enumerate() {
            for word in words.iter().filter(|word| line.contains(word.as_str())) {
                let message = format!("`{word}` is forbidden in this repository");
                findings.push(Finding::new(&text.path, index + 1, message));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn source(path: &str, text: &str) -> Vec<Source> {
        vec![Source::parse(PathBuf::from(path), text)]
    }

    #[test]
    fn each_rule_can_fail() {
        let long = "//! x\n".repeat(FILE_LINES_MAX + 1);
        assert_eq!(long_files(&source("a/src/b.rs", &long)).len(), 1);
        assert_eq!(long_files(&source("a/src/b.rs", "//! x\n")), []);

        let wide = format!("//! x\nlet a = {};\n", "1".repeat(LINE_CHARS_MAX));
        assert_eq!(long_lines(&source("a/src/b.rs", &wide))[0].line, 2);

        assert_eq!(missing_headers(&source("a/src/b.rs", "use a;\n")).len(), 1);
        assert_eq!(missing_headers(&source("a/src/b.rs", "//! It is b.\nuse a;\n")), []);
        assert_eq!(missing_headers(&source("a/src/b/tests.rs", "use a;\n")), []);

        assert_eq!(other_layouts(&source("a/src/b/tests.rs", "use a;\n")), []);
        assert_eq!(other_layouts(&source("a/src/b_tests.rs", "use a;\n")).len(), 1);
        assert_eq!(other_layouts(&source("a/src/b.rs", "#[path = \"c\"]\nmod d;\n")).len(), 1);

        assert_eq!(generic_names(&source("a/src/utils.rs", "//! x\n")).len(), 1);
        assert_eq!(generic_names(&source("a/common/b.rs", "//! x\n")).len(), 1);
    }

    #[test]
    fn only_the_opening_of_a_doc_comment_is_checked() {
        let lines = |text: &str| -> Vec<usize> {
            vague_doc_comments(&source("a/src/b.rs", text)).iter().map(|f| f.line).collect()
        };
        for opening in ["What it is.", "What's left.", "Who calls.", "Whoever", "See the module."] {
            let text = format!("//! {opening}\n/// {opening}\nfn a() {{}}\n    /// {opening}\n");
            assert_eq!(lines(&text), [1, 2, 4], "{opening}");
        }
        for text in [
            "/// Whole batches.\n",
            "/// A summary.\n/// What follows is not the opening.\n",
            "// What a plain comment says.\n",
            "let a = \"\n/// What a string contains.\n\";\n",
        ] {
            assert_eq!(lines(text), [0; 0], "{text}");
        }
    }

    #[test]
    fn forbidden_words_are_found_with_their_line() {
        let host = ["pypi", ".org"].concat();
        let text =
            TextFile { path: PathBuf::from("README.md"), text: format!("fine\nsee {host}/x\n") };
        let findings = forbidden_words(&[text]);
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].line, 2);
    }
}
