//! Errors from compiling and evaluating filters.

use std::fmt;

use crate::limits::{BODY_DEPTH_MAX, BODY_VALUES_MAX, BUILT_BYTES_MAX};

/// A position in the source text of a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: usize,
    /// Byte offset from the start of the text.
    pub offset: usize,
}

impl Position {
    /// Returns the position of byte `offset` in `text`. An offset inside a character or past the
    /// end is rounded down to a character boundary.
    pub(crate) fn at_offset(text: &str, offset: usize) -> Self {
        let offset = text.floor_char_boundary(offset);
        let before = text.get(..offset).unwrap_or(text);
        let start = before.rfind('\n').map_or(0, |at| at.saturating_add(1));
        let column = before.get(start..).unwrap_or("").chars().count().saturating_add(1);
        let line = before.matches('\n').count().saturating_add(1);
        Self { line, column, offset }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// An error from compiling a filter. The message is shown to the user who wrote the filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FilterError {
    /// The source text exceeds its size limit.
    #[error("{what} of {bytes} bytes exceeds the limit of {max} bytes")]
    TooLong {
        /// The kind of filter: `expression` or `policy`.
        what: &'static str,
        /// Length of the source text in bytes.
        bytes: usize,
        /// The maximum length of a filter's source text, in bytes.
        max: usize,
    },
    /// A CEL expression is invalid.
    #[error("invalid expression at {position}, near `{near}`: {problem}")]
    Expression {
        /// Position of the error in the expression.
        position: Position,
        /// Source text from the error to the end of its line, truncated to 40 characters. Empty if
        /// the error is at the end of the line.
        near: String,
        /// Description of the error and how to fix it.
        problem: String,
    },
    /// A policy is not valid JSON.
    #[error("invalid policy at line {line}, column {column}: invalid JSON: {problem}")]
    Json {
        /// Line number, starting at 1.
        line: usize,
        /// Column in bytes, starting at 1; 0 if the error precedes the first byte of the line.
        column: usize,
        /// The JSON parser's error message.
        problem: String,
    },
    /// The text is valid JSON but not a valid policy.
    #[error("invalid policy at {path}: {problem}")]
    Policy {
        /// JSON path of the invalid value, such as `$.store[0].prefix`.
        path: String,
        /// Description of the error and of the expected input.
        problem: String,
    },
}

impl FilterError {
    /// Creates an expression error that quotes `text` from `position` onward.
    pub(crate) fn expression(text: &str, position: Position, problem: String) -> Self {
        let rest = text.get(position.offset..).unwrap_or("");
        let near = rest.lines().next().unwrap_or("").chars().take(40).collect();
        Self::Expression { position, near, problem }
    }
}

/// An error from evaluating a filter on one message. Callers should treat it as "no match" and
/// count it, unless it is a [resource limit](Self::is_limit).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EvaluationError {
    /// A map lookup used a key that does not exist. Expressions can test for a key with `has(a.b)`.
    #[error("field or map key `{key}` does not exist")]
    NoSuchKey {
        /// The missing key.
        key: String,
    },
    /// An operator or function is not defined for the types of its operands.
    #[error("`{operation}` is not defined for {types}")]
    Types {
        /// The operator or function.
        operation: &'static str,
        /// The operand types, such as `string and int`.
        types: String,
    },
    /// An arithmetic operation failed.
    #[error("`{operation}`: {problem}")]
    Arithmetic {
        /// The operator or function.
        operation: &'static str,
        /// The cause: overflow or division by zero.
        problem: &'static str,
    },
    /// A list index is out of range.
    #[error("index {index} is out of range for a list of length {length}")]
    Index {
        /// The requested zero-based index.
        index: i64,
        /// Length of the list.
        length: usize,
    },
    /// A conversion function cannot convert its argument.
    #[error("{function}() cannot convert this {found} value")]
    Conversion {
        /// Name of the conversion function.
        function: &'static str,
        /// The type of the argument that could not be converted.
        found: &'static str,
    },
    /// A map literal contains a duplicate key.
    #[error("duplicate key in map literal")]
    DuplicateKey,
    /// The expression evaluated to a value that is not a boolean.
    #[error("expression returned {found}, expected bool")]
    NotBool {
        /// The type of the expression's result.
        found: &'static str,
    },
    /// The filter reads the message body, which is not valid JSON.
    #[error("message body is not valid JSON: {problem}")]
    BodyNotJson {
        /// The JSON parser's error message, with line and column.
        problem: String,
    },
    /// The filter reads the message body, which is valid JSON but exceeds a limit for parsing.
    #[error("the body has more than {BODY_VALUES_MAX} JSON values or {BODY_DEPTH_MAX} levels")]
    BodyTooComplex,
    /// The evaluation exceeded its cost limit and was aborted.
    #[error("evaluation takes more than {max} steps")]
    TooCostly {
        /// The maximum number of evaluation steps for a message of this size.
        max: u64,
    },
    /// The evaluation exceeded its memory limit and was aborted.
    #[error("evaluation builds more than {BUILT_BYTES_MAX} bytes of values")]
    TooMuchMemory,
}

impl EvaluationError {
    /// Whether the evaluation ended at a resource limit. The message may match, so the caller must
    /// not skip it.
    ///
    /// Such an error aborts the whole evaluation. Others can be absorbed by `&&` and `||`: for
    /// example, `error || true` is true.
    pub fn is_limit(&self) -> bool {
        matches!(self, Self::BodyTooComplex | Self::TooCostly { .. } | Self::TooMuchMemory)
    }
}
