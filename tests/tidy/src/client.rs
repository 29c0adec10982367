//! Checks that new public types of the Rust client are `#[non_exhaustive]`, so that fields and
//! variants can be added later without breaking users.

use crate::Finding;
use crate::source::Source;

/// Finds public types that users could construct or match exhaustively because they lack
/// `#[non_exhaustive]`. Types that were already released are exempt; `released` is the text of the
/// test that lists them.
pub fn exhaustive_types(sources: &[Source], released: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| source.path.starts_with("clients/rust/src")) {
        for (number, line) in source.non_test_lines() {
            let Some((kind, name)) = public_type(&line.code) else { continue };
            let is_released = released.contains(&format!("!({name} {{"));
            let is_opaque = kind == "struct" && has_private_field(source, number);
            if !is_released && !is_opaque && !is_non_exhaustive(source, number) {
                let message = format!("`{name}` needs `#[non_exhaustive]` and a constructor");
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

/// Returns the keyword and the name of the public type that a line declares.
fn public_type(code: &str) -> Option<(&str, &str)> {
    let (kind, rest) = code.trim_start().strip_prefix("pub ")?.split_once(' ')?;
    let name = rest.split(|c: char| !(c.is_alphanumeric() || c == '_')).next()?;
    ["struct", "enum"].contains(&kind).then_some((kind, name))
}

fn has_private_field(source: &Source, number: usize) -> bool {
    let declaration = &source.lines[number - 1].code;
    if declaration.trim_end().ends_with(';') {
        return declaration.split_once('(').is_some_and(|(_, field)| !field.starts_with("pub "));
    }
    let body = source.lines.get(number..source.end_of_item(number)).unwrap_or_default();
    let mut fields = body.iter().map(|line| line.code.trim_start());
    fields.any(|field| field.contains(": ") && !field.starts_with("pub "))
}

fn is_non_exhaustive(source: &Source, number: usize) -> bool {
    let above = source.lines[..number - 1].iter().rev().map(|line| line.code.trim());
    above.take_while(|code| code.starts_with("#[")).any(|code| code == "#[non_exhaustive]")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(text: &str) -> usize {
        let source = Source::parse("clients/rust/src/a.rs".into(), text);
        exhaustive_types(&[source], "literal!(Old { a: u8 });").len()
    }

    #[test]
    fn only_new_types_that_cannot_be_extended_are_found() {
        assert_eq!(count("pub struct New {\n    pub a: u8,\n}\n"), 1);
        assert_eq!(count("pub struct New(pub u8);\n"), 1);
        assert_eq!(count("#[derive(Debug)]\npub enum New {\n    A { a: u8 },\n}\n"), 1);
        assert_eq!(count("#[non_exhaustive]\n#[derive(Debug)]\npub enum New {\n    A,\n}\n"), 0);
        assert_eq!(count("pub struct New {\n    pub a: u8,\n    b: u8,\n}\n"), 0);
        assert_eq!(count("pub struct New(u8);\n"), 0);
        assert_eq!(count("pub struct Old {\n    pub a: u8,\n}\n"), 0);
    }
}
