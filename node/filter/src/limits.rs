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

/// Maximum size of a message body that is parsed as JSON, in bytes. A filter that reads a larger
/// body fails.
pub const BODY_BYTES_MAX: usize = 256 * 1024;

/// Maximum cost of one evaluation, in steps.
///
/// A step takes about 10 to 40 ns, so the most expensive evaluation takes 10 ms. One step is
/// charged for each:
///
/// * operator, call, policy rule or visited element;
/// * 4 names scanned in a lookup;
/// * 8 digits parsed, or 4 characters processed individually;
/// * 32 bytes compared, searched or copied.
///
/// A regular expression costs 2 steps per input byte. One that compiles to more than 1 KiB (without
/// Unicode tables) costs 16 steps per input byte instead, plus 1 for every 512 compiled bytes.
/// Parsing the message body costs no steps; [`BODY_BYTES_MAX`] limits it.
pub const COST_MAX: u64 = 250_000;
