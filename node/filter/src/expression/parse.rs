//! Recursive-descent parser for the CEL grammar.
//!
//! Recursion is bounded by the nesting depth, which the [pre-scan](super::scan) has already
//! limited.

use crate::error::{FilterError, Position};

use super::node::{Constant, Operator};
use super::tokens::{Token, tokens};

/// A node of the syntax tree.
#[derive(Debug)]
pub(crate) struct Tree<'t> {
    /// Byte offset in the source text: of the node's operator, dot or bracket if it has one.
    pub(crate) at: usize,
    pub(crate) kind: Kind<'t>,
}

#[derive(Debug)]
pub(crate) enum Kind<'t> {
    Constant(Constant),
    /// An identifier. With a leading dot (`is_global`), it never refers to a comprehension
    /// variable.
    Name {
        name: &'t str,
        is_global: bool,
    },
    List(Vec<Tree<'t>>),
    Map(Vec<(Tree<'t>, Tree<'t>)>),
    Select(Box<Tree<'t>>, &'t str),
    Index(Box<[Tree<'t>; 2]>),
    Conditional(Box<[Tree<'t>; 3]>),
    And(Box<[Tree<'t>; 2]>),
    Or(Box<[Tree<'t>; 2]>),
    Not(Box<Tree<'t>>),
    Negate(Box<Tree<'t>>),
    Binary(Operator, Box<[Tree<'t>; 2]>),
    Call {
        target: Option<Box<Tree<'t>>>,
        name: &'t str,
        arguments: Vec<Tree<'t>>,
    },
}

/// Binary operators grouped by precedence, lowest first.
const LEVELS: [&[(&str, Operator)]; 3] = [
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
pub(crate) fn parse(text: &str) -> Result<Tree<'_>, FilterError> {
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
    fn expression(&mut self) -> Result<Tree<'t>, FilterError> {
        let condition = self.either()?;
        let at = self.at();
        if !self.take("?") {
            return Ok(condition);
        }
        let then = self.either()?;
        self.expect(":")?;
        let otherwise = self.expression()?;
        Ok(Tree { at, kind: Kind::Conditional(Box::new([condition, then, otherwise])) })
    }

    fn either(&mut self) -> Result<Tree<'t>, FilterError> {
        let mut terms = vec![self.both()?];
        while self.take("||") {
            terms.push(self.both()?);
        }
        Ok(balanced(terms, Kind::Or))
    }

    fn both(&mut self) -> Result<Tree<'t>, FilterError> {
        let mut terms = vec![self.binary(&LEVELS)?];
        while self.take("&&") {
            terms.push(self.binary(&LEVELS)?);
        }
        Ok(balanced(terms, Kind::And))
    }

    fn binary(&mut self, levels: &[&[(&str, Operator)]]) -> Result<Tree<'t>, FilterError> {
        let Some((level, tighter)) = levels.split_first() else { return self.unary() };
        let mut left = self.binary(tighter)?;
        loop {
            let at = self.at();
            let Some((_, operator)) = level.iter().find(|(sign, _)| self.is(sign)) else {
                return Ok(left);
            };
            self.advance();
            let right = self.binary(tighter)?;
            left = Tree { at, kind: Kind::Binary(*operator, Box::new([left, right])) };
        }
    }

    fn unary(&mut self) -> Result<Tree<'t>, FilterError> {
        let mut signs = Vec::new();
        let sign = if self.is("!") { "!" } else { "-" };
        // A minus sign directly before a number belongs to the literal.
        while self.is(sign) && !self.is_negative_number() {
            signs.push(self.at());
            self.advance();
        }
        let operand = self.member()?;
        let kind: fn(Box<Tree<'t>>) -> Kind<'t> =
            if sign == "!" { Kind::Not } else { Kind::Negate };
        Ok(signs.into_iter().rfold(operand, |tree, at| Tree { at, kind: kind(Box::new(tree)) }))
    }

    fn is_negative_number(&self) -> bool {
        let following = self.tokens.get(self.next.saturating_add(1));
        self.is("-") && matches!(following, Some((_, Token::Number(_))))
    }

    fn member(&mut self) -> Result<Tree<'t>, FilterError> {
        let mut tree = self.primary()?;
        loop {
            let at = self.at();
            if self.take(".") {
                if self.is("?") {
                    return Err(self.no_optionals(at));
                }
                let name = self.name("a field name")?;
                tree = if self.is("(") {
                    let at = self.at();
                    let arguments = self.arguments()?;
                    Tree { at, kind: Kind::Call { target: Some(Box::new(tree)), name, arguments } }
                } else {
                    Tree { at, kind: Kind::Select(Box::new(tree), name) }
                };
            } else if self.take("[") {
                if self.is("?") {
                    return Err(self.no_optionals(at));
                }
                let index = self.expression()?;
                self.expect("]")?;
                tree = Tree { at, kind: Kind::Index(Box::new([tree, index])) };
            } else if self.is("{") && matches!(tree.kind, Kind::Name { .. } | Kind::Select(..)) {
                return Err(
                    self.wrong(at, "protobuf message literals are not supported".to_owned())
                );
            } else {
                return Ok(tree);
            }
        }
    }

    fn primary(&mut self) -> Result<Tree<'t>, FilterError> {
        let at = self.at();
        let constant = |constant| Ok(Tree { at, kind: Kind::Constant(constant) });
        if self.take("(") {
            let tree = self.expression()?;
            self.expect(")")?;
            return Ok(tree);
        }
        if self.take("[") {
            return Ok(Tree { at, kind: Kind::List(self.list("]")?) });
        }
        if self.take("{") {
            return Ok(Tree { at, kind: Kind::Map(self.entries()?) });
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
            Token::Name(_) | Token::Sign(_) | Token::End => self.named(at),
        }
    }

    /// Parses a variable or a function call.
    fn named(&mut self, at: usize) -> Result<Tree<'t>, FilterError> {
        let is_global = self.take(".");
        let name = self.name("a value")?;
        if RESERVED.contains(&name) {
            return Err(self.wrong(at, format!("`{name}` is a reserved word")));
        }
        if self.is("(") {
            let at = self.at();
            let arguments = self.arguments()?;
            return Ok(Tree { at, kind: Kind::Call { target: None, name, arguments } });
        }
        Ok(Tree { at, kind: Kind::Name { name, is_global } })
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
        constant.ok_or_else(|| self.wrong(at, "number is out of range".to_owned()))
    }

    fn arguments(&mut self) -> Result<Vec<Tree<'t>>, FilterError> {
        self.expect("(")?;
        self.list(")")
    }

    /// Parses comma-separated expressions up to `close`. Only list literals allow a trailing comma.
    fn list(&mut self, close: &str) -> Result<Vec<Tree<'t>>, FilterError> {
        let mut items = Vec::new();
        if self.take(close) {
            return Ok(items);
        }
        loop {
            if self.is("?") {
                return Err(self.no_optionals(self.at()));
            }
            items.push(self.expression()?);
            if !self.take(",") {
                self.expect(close)?;
                return Ok(items);
            }
            if close == "]" && self.take(close) {
                return Ok(items);
            }
        }
    }

    fn entries(&mut self) -> Result<Vec<(Tree<'t>, Tree<'t>)>, FilterError> {
        let mut entries = Vec::new();
        while !self.take("}") {
            if self.is("?") {
                return Err(self.no_optionals(self.at()));
            }
            let key = self.expression()?;
            self.expect(":")?;
            entries.push((key, self.expression()?));
            if !self.take(",") {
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

    fn is(&self, sign: &str) -> bool {
        matches!(self.peek(), Token::Sign(this) | Token::Name(this) if *this == sign)
    }

    fn advance(&mut self) {
        self.next = self.next.saturating_add(1);
    }

    fn take(&mut self, sign: &str) -> bool {
        let is_there = self.is(sign);
        if is_there {
            self.advance();
        }
        is_there
    }

    fn expect(&mut self, sign: &str) -> Result<(), FilterError> {
        if self.take(sign) { Ok(()) } else { Err(self.unexpected(&format!("`{sign}`"))) }
    }

    fn unexpected(&self, expected: &str) -> FilterError {
        self.wrong(self.at(), format!("expected {expected}"))
    }

    fn no_optionals(&self, at: usize) -> FilterError {
        self.wrong(at, "optional values are not supported: use has(a.b)".to_owned())
    }

    fn wrong(&self, at: usize, problem: String) -> FilterError {
        FilterError::expression(self.text, Position::at_offset(self.text, at), problem)
    }
}

/// Combines a chain of `&&` or `||` operands into a balanced tree of logarithmic depth.
fn balanced<'t>(mut terms: Vec<Tree<'t>>, kind: fn(Box<[Tree<'t>; 2]>) -> Kind<'t>) -> Tree<'t> {
    while terms.len() > 1 {
        let mut pairs = Vec::with_capacity(terms.len().div_ceil(2));
        let mut rest = terms.into_iter();
        while let Some(left) = rest.next() {
            pairs.push(match rest.next() {
                Some(right) => Tree { at: left.at, kind: kind(Box::new([left, right])) },
                None => left,
            });
        }
        terms = pairs;
    }
    terms.pop().expect("a chain has at least one operand")
}
