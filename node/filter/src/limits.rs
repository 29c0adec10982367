//! Limits of filters. They are constants, not settings, because a filter that one node accepts must
//! compile on every other node.

/// Maximum length of a CEL expression, in bytes.
pub const EXPRESSION_BYTES_MAX: usize = 8 * 1024;

/// Maximum nesting depth of a CEL expression: the operators, calls and brackets on one path of its
/// syntax tree.
///
/// This bounds the stack use of the parser, the compiler and the interpreter. A long chain of `&&`
/// or `||` is allowed, because it is compiled to a balanced tree.
pub const EXPRESSION_DEPTH_MAX: usize = 48;

/// Maximum nesting depth of comprehensions (`all`, `exists`, `exists_one`, `map`, `filter`).
pub const COMPREHENSION_DEPTH_MAX: usize = 2;

/// Maximum memory of the compiled regular expression of a `matches` call, in bytes.
pub const PATTERN_BYTES_MAX: usize = 256 * 1024;

/// Maximum length of a search text, in characters.
pub const SEARCH_CHARS_MAX: usize = 200;

/// Maximum length of a filter policy, in bytes.
pub const POLICY_BYTES_MAX: usize = 64 * 1024;

/// Maximum nesting depth of the keys of a filter policy. Each `$or` counts as one level.
pub const POLICY_DEPTH_MAX: usize = 16;

/// Maximum number of values and member names in a body that is parsed as JSON. Each takes 12 bytes,
/// and twice that during parsing. A body of 30 MiB cannot exceed it.
pub const BODY_VALUES_MAX: usize = 16_000_000;

/// Maximum nesting depth of a body that is parsed as JSON. It is below the parser's own limit,
/// whose error looks like one for invalid JSON.
pub const BODY_DEPTH_MAX: usize = 126;

/// Maximum total size of the strings, lists and maps that one evaluation builds, in bytes.
pub const BUILT_BYTES_MAX: usize = 128 << 20;

/// Steps that one evaluation may take for each byte of the message, within [`COST_LIMIT_MIN`] and
/// [`COST_LIMIT_MAX`]. This suffices to visit every element of a body.
pub const COST_LIMIT_PER_BYTE: u64 = 8;

/// The cost limit of an evaluation on a large message, in steps: at most 0.4 s of one thread.
pub const COST_LIMIT_MAX: u64 = 10_000_000;

/// The cost limit of an evaluation on a small message, in steps.
///
/// A step takes about 10 to 40 ns, so this is at most 10 ms. One step is charged for each:
///
/// * operator, call, policy rule or visited element;
/// * 4 names scanned in a lookup;
/// * 8 digits parsed, or 4 characters processed individually;
/// * 32 bytes compared, searched or copied.
///
/// A regular expression costs 2 steps per input byte. One that compiles to more than 1 KiB (without
/// Unicode tables) costs 16 steps per input byte instead, plus 1 for every 512 compiled bytes.
/// Parsing the message body does not count toward the limit.
pub const COST_LIMIT_MIN: u64 = 250_000;
