//! Compiler and interpreter for CEL (Common Expression Language) expressions.
//!
//! | module | contents |
//! |---|---|
//! | [`scan`] | length, depth and lexical checks that run before parsing |
//! | [`tokens`], [`parse`] | lexer and parser for the grammar of the CEL specification |
//! | [`compile`] | translation of the syntax tree into the compiled tree |
//! | [`node`] | the compiled tree, with names resolved and regular expressions compiled |
//! | [`value`] | runtime values, borrowed from the message or the compiled tree |
//! | [`evaluate`] | the interpreter, which charges each step to a budget |
//! | [`operators`], [`functions`], [`pattern`] | built-in operators and functions |
//!
//! This implementation charges every step, comparison and copy to a budget, and reads the parsed
//! body without copying it. The `cel` crate is not used because it does not bound the cost of an
//! evaluation (each chained `.map(x, x + x)` doubles a string), and its generated parser takes as
//! long to build as the rest of a gateway. Differential tests compare this parser and interpreter
//! with that crate.

mod compile;
mod evaluate;
mod functions;
mod node;
mod operators;
mod parse;
mod pattern;
mod scan;
mod tokens;
mod value;

#[cfg(test)]
mod tests;

use crate::cost::Budget;
use crate::error::{EvaluationError, FilterError};
use crate::message::Message;
use crate::search::Search;

use node::Node;

/// A compiled expression.
#[derive(Debug)]
pub(crate) struct Expression {
    root: Node,
    /// Maximum number of comprehension variables that are live at the same time.
    slots: usize,
    /// The offset of a call of `search` in the source text, if there is one.
    pub(crate) search_at: Option<usize>,
    /// Whether the expression uses the variable `body`.
    pub(crate) reads_body: bool,
    /// Whether the expression calls `has`.
    pub(crate) tests_fields: bool,
}

impl Expression {
    /// Compiles an expression from its source text.
    pub(crate) fn compile(text: &str) -> Result<Self, FilterError> {
        scan::check(text)?;
        compile::compile(text)
    }

    /// Returns an expression that only searches for a text.
    pub(crate) fn search(text: &str) -> Result<Self, String> {
        Ok(Self {
            root: Node::Search(Search::compile(text)?),
            slots: 0,
            search_at: Some(0),
            reads_body: false,
            tests_fields: false,
        })
    }

    /// Returns whether `message` matches the expression.
    pub(crate) fn evaluate(
        &self,
        message: &Message<'_>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        evaluate::run(self, message, budget)
    }
}
