//! Recursive-descent parser for the CEL grammar.
//!
//! Recursion is bounded by the nesting depth, which the [pre-scan](super::scan) has already
//! limited.

use crate::error::{FilterError, Position};

use super::node::{Constant, Operator};
use super::tokens::{Token, tokens};

/// A node of the syntax tree.
#[derive(Debug)]
pub(crate) struct SyntaxTree<'t> {
    /// Byte offset of this expression in the source text. Points at its operator, dot or bracket,
    /// if it has one.
    pub(crate) at: usize,
    pub(crate) kind: SyntaxKind<'t>,
}

#[derive(Debug)]
pub(crate) enum SyntaxKind<'t> {
    Constant(Constant),
    /// An identifier. With a leading dot (`is_global`), it never refers to a comprehension
    /// variable.
    Name {
        name: &'t str,
        is_global: bool,
    },
    List(Vec<SyntaxTree<'t>>),
    Map(Vec<(SyntaxTree<'t>, SyntaxTree<'t>)>),
    Select(Box<SyntaxTree<'t>>, &'t str),
    Index(Box<[SyntaxTree<'t>; 2]>),
    Conditional(Box<[SyntaxTree<'t>; 3]>),
    And(Box<[SyntaxTree<'t>; 2]>),
    Or(Box<[SyntaxTree<'t>; 2]>),
    Not(Box<SyntaxTree<'t>>),
    Negate(Box<SyntaxTree<'t>>),
    Binary(Operator, Box<[SyntaxTree<'t>; 2]>),
    Call {
        target: Option<Box<SyntaxTree<'t>>>,
        name: &'t str,
        arguments: Vec<SyntaxTree<'t>>,
    },
}

/// Binary operators grouped by precedence, lowest first.
const PRECEDENCE_LEVELS: [&[(&str, Operator)]; 3] = [
    &[
        ("==", Operator::Equal),
        ("!=", Operator::NotEqual),
        ("<", Operator::Less),
        ("<=", Operator::LessEqual),
        (">", Operator::Greater),
        (">=", Operator::GreaterEqual),
        ("in", Operator::In),
    ],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply), ("/", Operator::Divide), ("%", Operator::Remainder)],
];

/// Reserved words of the CEL specification.
const RESERVED: [&str; 18] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "in",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];

/// Parses source text that has passed the checks of [`scan`](super::scan).
pub(crate) fn parse(text: &str) -> Result<SyntaxTree<'_>, FilterError> {
    let mut parser = Parser { text, tokens: tokens(text)?, next: 0 };
    let tree = parser.expression()?;
    if *parser.peek() == Token::End { Ok(tree) } else { Err(parser.unexpected("an operator")) }
}

struct Parser<'t> {
    text: &'t str,
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
}

impl<'t> Parser<'t> {
    fn expression(&mut self) -> Result<SyntaxTree<'t>, FilterError> {
        let condition = self.or_chain()?;
        let at = self.at();
        if !self.consume("?") {
            return Ok(condition);
        }
        let then = self.or_chain()?;
        self.expect(":")?;
        let otherwise = self.expression()?;
        Ok(SyntaxTree { at, kind: SyntaxKind::Conditional(Box::new([condition, then, otherwise])) })
    }

    fn or_chain(&mut self) -> Result<SyntaxTree<'t>, FilterError> {
        let mut terms = vec![self.and_chain()?];
        while self.consume("||") {
            terms.push(self.and_chain()?);
        }
        Ok(balanced(terms, SyntaxKind::Or))
    }

    fn and_chain(&mut self) -> Result<SyntaxTree<'t>, FilterError> {
        let mut terms = vec![self.binary(&PRECEDENCE_LEVELS)?];
        while self.consume("&&") {
            terms.push(self.binary(&PRECEDENCE_LEVELS)?);
        }
        Ok(balanced(terms, SyntaxKind::And))
    }

    fn binary(&mut self, levels: &[&[(&str, Operator)]]) -> Result<SyntaxTree<'t>, FilterError> {
        let Some((level, tighter)) = levels.split_first() else { return self.unary() };
        let mut left = self.binary(tighter)?;
        loop {
            let at = self.at();
            let Some((_, operator)) = level.iter().find(|(sign, _)| self.next_is(sign)) else {
                return Ok(left);
            };
            self.advance();
            let right = self.binary(tighter)?;
            left = SyntaxTree { at, kind: SyntaxKind::Binary(*operator, Box::new([left, right])) };
        }
    }

    fn unary(&mut self) -> Result<SyntaxTree<'t>, FilterError> {
        let mut signs = Vec::new();
        let sign = if self.next_is("!") { "!" } else { "-" };
        // A minus sign directly before a number belongs to the literal.
        while self.next_is(sign) && !self.is_negative_number() {
            signs.push(self.at());
            self.advance();
        }
        let operand = self.member()?;
        let kind: fn(Box<SyntaxTree<'t>>) -> SyntaxKind<'t> =
            if sign == "!" { SyntaxKind::Not } else { SyntaxKind::Negate };
        Ok(signs
            .into_iter()
            .rfold(operand, |tree, at| SyntaxTree { at, kind: kind(Box::new(tree)) }))
    }

    fn is_negative_number(&self) -> bool {
        let following = self.tokens.get(self.next.saturating_add(1));
        self.next_is("-") && matches!(following, Some((_, Token::Number(_))))
    }

    fn member(&mut self) -> Result<SyntaxTree<'t>, FilterError> {
        let mut tree = self.primary()?;
        loop {
            let at = self.at();
            if self.consume(".") {
                if self.next_is("?") {
                    return Err(self.optionals_unsupported(at));
                }
                let name = self.name("a field name")?;
                tree = if self.next_is("(") {
                    let at = self.at();
                    let arguments = self.arguments()?;
                    SyntaxTree {
                        at,
                        kind: SyntaxKind::Call { target: Some(Box::new(tree)), name, arguments },
                    }
                } else {
                    SyntaxTree { at, kind: SyntaxKind::Select(Box::new(tree), name) }
                };
            } else if self.consume("[") {
                if self.next_is("?") {
                    return Err(self.optionals_unsupported(at));
                }
                let index = self.expression()?;
                self.expect("]")?;
                tree = SyntaxTree { at, kind: SyntaxKind::Index(Box::new([tree, index])) };
            } else if self.next_is("{")
                && matches!(tree.kind, SyntaxKind::Name { .. } | SyntaxKind::Select(..))
            {
                return Err(
                    self.error_at(at, "protobuf message literals are not supported".to_owned())
                );
            } else {
                return Ok(tree);
            }
        }
    }

    fn primary(&mut self) -> Result<SyntaxTree<'t>, FilterError> {
        let at = self.at();
        let constant = |constant| Ok(SyntaxTree { at, kind: SyntaxKind::Constant(constant) });
        if self.consume("(") {
            let tree = self.expression()?;
            self.expect(")")?;
            return Ok(tree);
        }
        if self.consume("[") {
            return Ok(SyntaxTree { at, kind: SyntaxKind::List(self.list("]")?) });
        }
        if self.consume("{") {
            return Ok(SyntaxTree { at, kind: SyntaxKind::Map(self.entries()?) });
        }
        if self.is_negative_number() {
            self.advance();
            return constant(self.number(at, "-")?);
        }
        match self.peek().clone() {
            Token::Number(_) => constant(self.number(at, "")?),
            Token::Text(text) => {
                self.advance();
                constant(Constant::Text(text))
            }
            Token::Bytes(bytes) => {
                self.advance();
                constant(Constant::Bytes(bytes))
            }
            Token::Name(word @ ("true" | "false")) => {
                self.advance();
                constant(Constant::Bool(word == "true"))
            }
            Token::Name("null") => {
                self.advance();
                constant(Constant::Null)
            }
            Token::Name(_) | Token::Symbol(_) | Token::End => self.identifier_or_call(at),
        }
    }

    /// Parses a variable or a function call.
    fn identifier_or_call(&mut self, at: usize) -> Result<SyntaxTree<'t>, FilterError> {
        let is_global = self.consume(".");
        let name = self.name("a value")?;
        if RESERVED.contains(&name) {
            return Err(self.error_at(at, format!("`{name}` is a reserved word")));
        }
        if self.next_is("(") {
            let at = self.at();
            let arguments = self.arguments()?;
            return Ok(SyntaxTree { at, kind: SyntaxKind::Call { target: None, name, arguments } });
        }
        Ok(SyntaxTree { at, kind: SyntaxKind::Name { name, is_global } })
    }

    fn name(&mut self, expected: &str) -> Result<&'t str, FilterError> {
        if let Token::Name(name) = *self.peek()
            && !["true", "false", "null", "in"].contains(&name)
        {
            self.advance();
            return Ok(name);
        }
        Err(self.unexpected(expected))
    }

    fn number(&mut self, at: usize, sign: &str) -> Result<Constant, FilterError> {
        let Token::Number(digits) = *self.peek() else { return Err(self.unexpected("a number")) };
        self.advance();
        let unsigned = digits.strip_suffix(['u', 'U']);
        let whole = unsigned.unwrap_or(digits);
        let (whole, base) = match whole.strip_prefix("0x").or_else(|| whole.strip_prefix("0X")) {
            Some(digits) => (digits, 16),
            None => (whole, 10),
        };
        let constant = if unsigned.is_some() {
            u64::from_str_radix(whole, base).ok().filter(|_| sign.is_empty()).map(Constant::Uint)
        } else if base == 10 && whole.contains(['.', 'e', 'E']) {
            format!("{sign}{whole}").parse().ok().map(Constant::Double)
        } else {
            i64::from_str_radix(&format!("{sign}{whole}"), base).ok().map(Constant::Int)
        };
        constant.ok_or_else(|| self.error_at(at, "number is out of range".to_owned()))
    }

    fn arguments(&mut self) -> Result<Vec<SyntaxTree<'t>>, FilterError> {
        self.expect("(")?;
        self.list(")")
    }

    /// Parses comma-separated expressions up to `close`. Only list literals allow a trailing comma.
    fn list(&mut self, close: &str) -> Result<Vec<SyntaxTree<'t>>, FilterError> {
        let mut items = Vec::new();
        if self.consume(close) {
            return Ok(items);
        }
        loop {
            if self.next_is("?") {
                return Err(self.optionals_unsupported(self.at()));
            }
            items.push(self.expression()?);
            if !self.consume(",") {
                self.expect(close)?;
                return Ok(items);
            }
            if close == "]" && self.consume(close) {
                return Ok(items);
            }
        }
    }

    fn entries(&mut self) -> Result<Vec<(SyntaxTree<'t>, SyntaxTree<'t>)>, FilterError> {
        let mut entries = Vec::new();
        while !self.consume("}") {
            if self.next_is("?") {
                return Err(self.optionals_unsupported(self.at()));
            }
            let key = self.expression()?;
            self.expect(":")?;
            entries.push((key, self.expression()?));
            if !self.consume(",") {
                self.expect("}")?;
                break;
            }
        }
        Ok(entries)
    }

    fn peek(&self) -> &Token<'t> {
        self.tokens.get(self.next).map_or(&Token::End, |(_, token)| token)
    }

    fn at(&self) -> usize {
        self.tokens.get(self.next).map_or(self.text.len(), |(at, _)| *at)
    }

    fn next_is(&self, symbol: &str) -> bool {
        matches!(self.peek(), Token::Symbol(this) | Token::Name(this) if *this == symbol)
    }

    fn advance(&mut self) {
        self.next = self.next.saturating_add(1);
    }

    fn consume(&mut self, symbol: &str) -> bool {
        let is_present = self.next_is(symbol);
        if is_present {
            self.advance();
        }
        is_present
    }

    fn expect(&mut self, symbol: &str) -> Result<(), FilterError> {
        if self.consume(symbol) { Ok(()) } else { Err(self.unexpected(&format!("`{symbol}`"))) }
    }

    fn unexpected(&self, expected: &str) -> FilterError {
        self.error_at(self.at(), format!("expected {expected}"))
    }

    fn optionals_unsupported(&self, at: usize) -> FilterError {
        self.error_at(at, "optional values are not supported: use has(a.b)".to_owned())
    }

    fn error_at(&self, at: usize, problem: String) -> FilterError {
        FilterError::expression(self.text, Position::at_offset(self.text, at), problem)
    }
}

/// Combines a chain of `&&` or `||` operands into a balanced tree of logarithmic depth.
fn balanced<'t>(
    mut terms: Vec<SyntaxTree<'t>>,
    kind: fn(Box<[SyntaxTree<'t>; 2]>) -> SyntaxKind<'t>,
) -> SyntaxTree<'t> {
    while terms.len() > 1 {
        let mut pairs = Vec::with_capacity(terms.len().div_ceil(2));
        let mut rest = terms.into_iter();
        while let Some(left) = rest.next() {
            pairs.push(match rest.next() {
                Some(right) => SyntaxTree { at: left.at, kind: kind(Box::new([left, right])) },
                None => left,
            });
        }
        terms = pairs;
    }
    terms.pop().expect("a chain has at least one operand")
}
