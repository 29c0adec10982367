//! Checks that every error code is unique and documented exactly once in `docs/errors.md`.

use std::collections::BTreeMap;

use crate::Finding;
use crate::repository::Repository;
use crate::source::Source;

/// The file with the state machines' rejection codes, written as `Self::Name { .. } => 103,`.
const REJECTIONS: &str = "node/state/src/rejection/codes.rs";
/// The file that defines the error codes for exchanges and bindings.
const EXCHANGES: &str = "node/state/src/rejection/exchanges.rs";
/// The file that defines the error codes for users, roles and access rules.
const ACCESS: &str = "node/state/src/rejection/access.rs";
/// The file with a node's own error codes, written as `pub const NAME: Self = Self(1000);`.
const BROKER: &str = "node/shards/src/error/code.rs";

/// The documentation page that lists the codes.
const PAGE: &str = "docs/errors.md";

/// Finds undocumented codes, documented codes that do not exist, and duplicates.
#[must_use]
pub fn undocumented(repository: &Repository) -> Vec<Finding> {
    let mut used = BTreeMap::new();
    let mut findings = Vec::new();
    let rejection_code = rejection_code as fn(&str) -> Option<u32>;
    let files = [
        (REJECTIONS, rejection_code),
        (EXCHANGES, rejection_code),
        (ACCESS, rejection_code),
        (BROKER, constant_code),
    ];
    for (path, parse_code) in files {
        let Some(source) = repository.sources.iter().find(|s| s.path.ends_with(path)) else {
            findings.push(Finding::new(path, 1, "file not found: update the path in tests/tidy"));
            continue;
        };
        collect(source, parse_code, &mut used, &mut findings);
    }
    let Some(page) = repository.named("errors.md").find(|text| text.path.ends_with(PAGE)) else {
        return vec![Finding::new(PAGE, 1, "file not found")];
    };
    let mut rows = BTreeMap::new();
    for (index, line) in page.text.lines().enumerate() {
        if let Some(number) = row(line)
            && rows.insert(number, index + 1).is_some()
        {
            findings.push(Finding::new(&page.path, index + 1, format!("duplicate code {number}")));
        }
    }
    for (number, (path, line)) in &used {
        if !rows.contains_key(number) {
            let message = format!("code {number} has no row in {PAGE}");
            findings.push(Finding::new(path, *line, message));
        }
    }
    for (number, line) in &rows {
        if !used.contains_key(number) {
            findings.push(Finding::new(&page.path, *line, format!("no error has code {number}")));
        }
    }
    findings
}

fn collect(
    source: &Source,
    parse_code: fn(&str) -> Option<u32>,
    used: &mut BTreeMap<u32, (std::path::PathBuf, usize)>,
    findings: &mut Vec<Finding>,
) {
    for (line_number, line) in source.non_test_lines() {
        if let Some(number) = parse_code(&line.code)
            && used.insert(number, (source.path.clone(), line_number)).is_some()
        {
            findings.push(Finding::new(
                &source.path,
                line_number,
                format!("duplicate code {number}"),
            ));
        }
    }
}

fn rejection_code(code: &str) -> Option<u32> {
    let (variant, number) = code.trim().split_once(" => ")?;
    variant.starts_with("Self::").then(|| number.trim_end_matches(',').parse().ok())?
}

fn constant_code(code: &str) -> Option<u32> {
    let (_, number) = code.trim().strip_prefix("pub const ")?.split_once(": Self = Self(")?;
    number.strip_suffix(");")?.parse().ok()
}

/// Parses the code from a table row such as `| 103 | INVALID | … |`.
fn row(line: &str) -> Option<u32> {
    let mut cells = line.strip_prefix("| ")?.split(" | ");
    let number = cells.next()?.parse().ok()?;
    let kind = cells.next()?;
    kind.chars().all(|c| c.is_ascii_uppercase() || c == '_').then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::TextFile;
    use std::path::PathBuf;

    #[test]
    fn missing_and_superfluous_rows_are_reported() {
        let source = |path: &str, text: &str| Source::parse(PathBuf::from(path), text);
        let page = "# x\n| 1 | INVALID | a |\n| 260 | NOT_FOUND | c |\n| 7 | INVALID | b |\n";
        let repository = Repository {
            texts: vec![TextFile { path: PathBuf::from(PAGE), text: page.to_owned() }],
            sources: vec![
                source(REJECTIONS, "Self::A { .. } => 1,\nSelf::B => 2,\n"),
                source(EXCHANGES, "Self::Unknown { .. } => 260,\n"),
                source(ACCESS, ""),
                source(BROKER, "    pub const C: Self = Self(1000);\n"),
            ],
            ..Repository::default()
        };
        let mut found: Vec<String> =
            undocumented(&repository).iter().map(Finding::to_string).collect();
        found.sort();
        assert_eq!(found.len(), 3, "{found:?}");
        assert!(found[0].starts_with("docs/errors.md:4: no error has code 7"), "{found:?}");
        assert!(found[2].contains("codes.rs:2: code 2 has no row"), "{found:?}");
        assert!(found[1].contains("code.rs:1: code 1000 has no row"), "{found:?}");
    }
}
