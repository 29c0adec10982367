//! Bounds source text before `protox` parses it. The libraries parse option values with unlimited
//! recursion, and copy some parts of the text once for each member of a list.

use crate::binary::NAME_BYTES_MAX;
use crate::limits::DEPTH_MAX;

/// Limit of the names and numbers in a file. Nested ones count more: each gets a source path.
const WORDS_MAX: usize = 200_000;
/// Limit of the ranges that share the options of one `extensions` statement.
const SHARED_RANGES_MAX: usize = 16;

pub(super) fn check(source: &str) -> Result<(), String> {
    let (mut braces, mut angles, mut tenths) = (0_usize, 0_usize, 0);
    // The length of the current dotted name, which can contain spaces and comments.
    let (mut name_bytes, mut is_after_dot) = (0, false);
    let mut ranges = None;
    let mut rest = source.as_bytes();
    while let Some(&first) = rest.first() {
        let length = token_length(rest).map_err(|reason| {
            let before = &source.as_bytes()[..source.len() - rest.len()];
            format!("line {}: {reason}", before.split(|byte| *byte == b'\n').count())
        })?;
        let token;
        (token, rest) = rest.split_at(length);
        match first {
            b'/' | b'#' | b' ' | b'\t'..=b'\r' => continue,
            b'{' => braces += 1,
            b'}' => braces = braces.saturating_sub(1),
            b'<' => angles += 1,
            b'>' => angles = angles.saturating_sub(1),
            b',' => ranges = ranges.map(|count| count + 1),
            b'[' if ranges > Some(SHARED_RANGES_MAX) => {
                return Err(format!(
                    "more than {SHARED_RANGES_MAX} extension ranges share options"
                ));
            }
            b'[' | b';' => ranges = None,
            b'.' => name_bytes += 1,
            _ if is_word(first) || length > 1 => {
                if is_word(first) {
                    name_bytes = length + if is_after_dot { name_bytes } else { 0 };
                }
                ranges = if token == b"extensions" { Some(1) } else { ranges };
                tenths += 10 + braces;
            }
            _ => {}
        }
        is_after_dot = first == b'.';
        if !is_after_dot && !is_word(first) {
            name_bytes = 0;
        }
        if braces + angles > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        // A full name can have a leading dot, and a keyword before that.
        if name_bytes > NAME_BYTES_MAX + 16 {
            return Err(format!("a name exceeds {NAME_BYTES_MAX} bytes"));
        }
        if tenths > WORDS_MAX * 10 {
            return Err(format!(
                "it has too many names and values (at most {WORDS_MAX}); split it"
            ));
        }
    }
    Ok(())
}

/// Spells `extensions 5 [` as `extensions 5 to 5 [`, because `protox` accepts options only after a
/// range. Recent versions of `descriptor.proto` have such statements. Also blanks the slashes in
/// block comments, in which `protox` would take `/*` for the start of a nested comment.
pub(super) fn with_full_ranges(source: &str) -> String {
    let (mut result, mut copied, mut index) = (String::new(), 0, 0);
    let mut previous: [&[u8]; 2] = [&[], &[]];
    let bytes = source.as_bytes();
    while index < bytes.len() {
        let Ok(length) = token_length(&bytes[index..]) else { break };
        let token = &bytes[index..index + length];
        if let (b"extensions", [b'0'..=b'9', ..], b"[") = (previous[0], previous[1], token) {
            result.push_str(&source[copied..index]);
            result.push_str(" to ");
            result.push_str(&String::from_utf8_lossy(previous[1]));
            copied = index;
        }
        if token.starts_with(b"/*") {
            let (start, end) = (index + 2, index + length - 2);
            result.push_str(&source[copied..start]);
            result.push_str(&source[start..end].replace('/', " "));
            copied = end;
        }
        if !matches!(token[0], b'/' | b'#' | b' ' | b'\t'..=b'\r') {
            previous = [previous[1], token];
        }
        index += length;
    }
    result + &source[copied..]
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Refuses malformed strings and comments, after which the parser could see other tokens than this.
fn token_length(text: &[u8]) -> Result<usize, &'static str> {
    match text {
        [b'/', b'/', ..] | [b'#', ..] => Ok(text.iter().take_while(|byte| **byte != b'\n').count()),
        [b'/', b'*', body @ ..] => {
            let end = body.windows(2).position(|pair| pair == b"*/");
            end.map(|at| at + 4).ok_or("the comment is not closed")
        }
        [quote @ (b'"' | b'\''), body @ ..] => {
            let mut is_escaped = false;
            let end = body.iter().take_while(|byte| **byte != b'\n').position(|byte| {
                let is_end = byte == quote && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            });
            end.map(|at| at + 2).ok_or("the string is not closed")
        }
        _ => Ok(text.iter().take_while(|byte| is_word(**byte)).count().max(1)),
    }
}
