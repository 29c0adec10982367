//! Splits a file of definitions between its tables. Parsing TOML takes up to 700 bytes of memory
//! for each token, so a large file is parsed one section at a time.

use std::ops::Range;

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// A section ends at the first definition after this many tokens.
const SECTION_TOKENS: usize = 20_000;
/// The memory for which the next two limits hold. They grow in proportion to any more.
pub(super) const MEMORY_BYTES_MIN: usize = 512 << 20;
/// Maximum number of tokens in a section.
const SECTION_TOKENS_MAX: usize = 250_000;
/// Maximum number of keys in a file. Each part of a dotted key counts.
const KEYS_MAX: usize = 500_000;

/// Returns the byte ranges of the sections, or else the offset at which a limit is exceeded, and
/// the error.
pub(super) fn split(text: &str, memory_bytes: usize) -> Result<Vec<Range<usize>>, (usize, String)> {
    let factor = (memory_bytes / MEMORY_BYTES_MIN).max(1);
    let [keys_max, tokens_max] = [KEYS_MAX, SECTION_TOKENS_MAX].map(|it| it.saturating_mul(factor));
    let (mut sections, mut start, mut tokens, mut keys) = (Vec::new(), 0, 0, 0);
    let (mut depth, mut starts_line) = (0_usize, true);
    for token in Source::new(text).lex() {
        let (kind, offset) = (token.kind(), token.span().start());
        if tokens >= SECTION_TOKENS && starts_line && depth == 0 && is_header(&text[offset..]) {
            sections.push(start..offset);
            (start, tokens) = (offset, 0);
        }
        tokens += 1;
        keys += usize::from(matches!(kind, TokenKind::Equals | TokenKind::Dot));
        if matches!(kind, TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket) {
            depth += 1;
        } else if matches!(kind, TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket) {
            depth = depth.saturating_sub(1);
        }
        starts_line = kind == TokenKind::Newline || starts_line && kind == TokenKind::Whitespace;
        if keys > keys_max {
            return Err((offset, format!("the file has more than {keys_max} keys: split it")));
        }
        if tokens > tokens_max {
            let most = tokens_max - SECTION_TOKENS;
            let advice = "begin each definition with a line such as [[queue]]";
            return Err((offset, format!("more than {most} tokens without a header: {advice}")));
        }
    }
    sections.push(start..text.len());
    Ok(sections)
}

/// Whether `rest` starts with `[[KIND]]`, and not with a nested table of a definition.
fn is_header(rest: &str) -> bool {
    let name = rest.strip_prefix("[[").and_then(|rest| rest.split([']', '\n']).next());
    name.is_some_and(|name| !name.contains('.'))
}
