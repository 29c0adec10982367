//! The compiled filter of a subscription: a CEL expression or a filter policy.

use std::fmt;
use std::sync::Arc;

use crate::cost::Budget;
use crate::error::{EvaluationError, FilterError, Position};
use crate::expression::Expression;
use crate::message::Message;
use crate::policy::Policy;

/// The part of a message that a filter policy applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scope {
    /// The headers of the message (SNS: `MessageAttributes`).
    ///
    /// Headers are untyped. String rules see the header value as a string; number, boolean and null
    /// rules parse it. A value that is a JSON array is matched by its elements (SNS:
    /// `String.Array`). A value that is not valid UTF-8 matches only `"exists": true`.
    Attributes,
    /// The body, a JSON object (SNS: `MessageBody`).
    ///
    /// A dot in a key of the policy or the body means nesting. Only scalar values exist.
    Body,
}

/// The language of a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A CEL expression.
    Cel,
    /// An SNS filter policy with the given scope.
    Policy(Scope),
}

/// A compiled content filter. It is cheap to clone and can be shared between threads.
#[derive(Clone)]
pub struct Filter {
    compiled: Arc<Compiled>,
}

/// The result and cost of evaluating a filter on one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evaluation {
    /// Whether the message matches, as returned by [`Filter::evaluate`].
    pub matches: Result<bool, EvaluationError>,
    /// Cost of the evaluation, in steps of at most 40 ns of CPU time. It includes the cost of
    /// parsing the body if this filter is the first to read it.
    pub steps: u64,
}

struct Compiled {
    text: String,
    program: Program,
}

enum Program {
    Cel(Expression),
    Policy(Policy, Scope),
}

impl Filter {
    /// Compiles a CEL expression (<https://cel.dev>).
    ///
    /// Available variables:
    ///
    /// | name | value |
    /// |---|---|
    /// | `headers` | map of string to string, or to bytes if a value is not UTF-8 |
    /// | `key` | string, bytes if the key is not UTF-8, or null |
    /// | `body` | the body as JSON, parsed only if the expression uses it |
    /// | `meta` | `topic` (string), `partition`, `offset`, `timestamp_ms`, `priority`, `attempts` (ints) |
    ///
    /// Supported: the operators, `has`, `all`, `exists`, `exists_one`, `map`, `filter`, `size`,
    /// `contains`, `startsWith`, `endsWith`, `matches`, `type`, `dyn` and the conversions `bool`,
    /// `bytes`, `double`, `int`, `string`, `uint`. Not supported: timestamps and durations (filters
    /// have no clock, and `meta.timestamp_ms` is an int), protobuf messages, and optional values.
    /// The pattern of `matches` must be a string literal; it is compiled with the expression.
    ///
    /// Numbers in the body have the type double, but integers keep their full precision.
    ///
    /// # Errors
    ///
    /// Fails if `text` has a syntax error, uses an unknown variable or function, or exceeds one of
    /// the [`limits`](crate::limits). The error includes the position in `text`.
    pub fn cel(text: &str) -> Result<Self, FilterError> {
        let expression = Expression::compile(text)?;
        // Stored filters must compile on older nodes too.
        if let Some(at) = expression.search_at {
            let problem = "search() is only for browsing and redrives: use contains()".to_owned();
            return Err(FilterError::expression(text, Position::at_offset(text, at), problem));
        }
        Ok(Self::of_expression(text.to_owned(), expression))
    }

    /// Like [`cel`](Self::cel), with the further function [`search("text")`](Self::search).
    pub fn cel_for_scan(text: &str) -> Result<Self, FilterError> {
        Ok(Self::of_expression(text.to_owned(), Expression::compile(text)?))
    }

    /// Returns a filter that matches if the key, a header's value or the body contains `text`, in
    /// any case, and also with the escapes of JSON.
    ///
    /// # Errors
    ///
    /// The text exceeds [`SEARCH_CHARS_MAX`](crate::limits::SEARCH_CHARS_MAX).
    pub fn search(text: &str) -> Result<Self, String> {
        let expression = Expression::search(text)?;
        Ok(Self::of_expression(format!("search({})", serde_json::Value::from(text)), expression))
    }

    fn of_expression(text: String, expression: Expression) -> Self {
        Self { compiled: Arc::new(Compiled { text, program: Program::Cel(expression) }) }
    }

    /// Whether the result can depend on the body.
    pub fn reads_body(&self) -> bool {
        match &self.compiled.program {
            Program::Cel(expression) => expression.reads_body || self.has_search(),
            Program::Policy(_, scope) => *scope == Scope::Body,
        }
    }

    /// Whether the filter contains a text search.
    pub fn has_search(&self) -> bool {
        matches!(&self.compiled.program, Program::Cel(it) if it.search_at.is_some())
    }

    /// Compiles a filter policy (<https://docs.aws.amazon.com/sns/latest/dg/sns-subscription-filter-policies.html>).
    ///
    /// A message matches if, for every key of the policy, at least one of that key's rules matches.
    /// `{}` matches every message. If the message value is an array, one matching element is
    /// enough, even for `anything-but`.
    ///
    /// Supported rules: a string, a number, `true`, `false`, `null`; `prefix`, `suffix`,
    /// `equals-ignore-case`, `wildcard` (`*`, and `\*` for a literal asterisk); `numeric`; `cidr`;
    /// `exists`; `anything-but` with a value, a list of values, or one of `prefix`, `suffix`,
    /// `equals-ignore-case`, `wildcard`. `$or` takes a list of at least two policies.
    ///
    /// # Errors
    ///
    /// Fails if `text` is invalid JSON (with line and column), is not a valid policy (with the JSON
    /// path), or exceeds one of the [`limits`](crate::limits).
    pub fn policy(text: &str, scope: Scope) -> Result<Self, FilterError> {
        let program = Program::Policy(Policy::parse(text, scope)?, scope);
        Ok(Self { compiled: Arc::new(Compiled { text: text.to_owned(), program }) })
    }

    /// Returns whether `message` matches the filter.
    ///
    /// # Errors
    ///
    /// See [`EvaluationError`]. An error applies to this message only: the filter remains usable
    /// for others.
    pub fn evaluate(&self, message: &Message<'_>) -> Result<bool, EvaluationError> {
        self.evaluate_with_cost(message).matches
    }

    /// Evaluates the filter on `message`, and returns the result with its cost.
    pub fn evaluate_with_cost(&self, message: &Message<'_>) -> Evaluation {
        let mut budget = Budget::new(message.size());
        let parsed_before = message.parse_steps();
        let matches = match &self.compiled.program {
            Program::Cel(expression) => expression.evaluate(message, &mut budget),
            Program::Policy(policy, Scope::Attributes) => {
                policy.matches_headers(message, &mut budget)
            }
            Program::Policy(policy, Scope::Body) => policy.matches_body(message, &mut budget),
        };
        let parsed = message.parse_steps().saturating_sub(parsed_before);
        Evaluation { matches, steps: budget.spent().saturating_add(parsed) }
    }

    /// Like [`evaluate_with_cost`](Self::evaluate_with_cost), for a subscription or binding, which
    /// reports an error as a lost message. A body that is not JSON simply does not match if no
    /// filter could do better: it is empty, as in a tombstone; the filter is a policy, as in SNS;
    /// or it is plain text, and the expression tests for fields with `has()`.
    pub fn route(&self, message: &Message<'_>) -> Evaluation {
        let evaluation = self.evaluate_with_cost(message);
        let is_unmatched = matches!(evaluation.matches, Err(EvaluationError::BodyNotJson { .. }))
            && match &self.compiled.program {
                Program::Cel(it) => message.is_empty() || it.tests_fields && message.is_text(),
                Program::Policy(..) => true,
            };
        if is_unmatched { Evaluation { matches: Ok(false), ..evaluation } } else { evaluation }
    }

    /// Returns the source text of the filter.
    pub fn text(&self) -> &str {
        &self.compiled.text
    }

    /// Returns the language of the filter.
    pub fn kind(&self) -> Kind {
        match &self.compiled.program {
            Program::Cel(_) => Kind::Cel,
            Program::Policy(_, scope) => Kind::Policy(*scope),
        }
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").field("kind", &self.kind()).field("text", &self.text()).finish()
    }
}

impl PartialEq for Filter {
    fn eq(&self, other: &Self) -> bool {
        self.kind() == other.kind() && self.text() == other.text()
    }
}

impl Eq for Filter {}
