//! The compiled expression tree. Names are resolved, regular expressions are compiled, and all
//! checks that do not need a message have passed.

use super::pattern::Pattern;
use crate::search::Search;

/// A node of the compiled expression tree.
#[derive(Debug)]
pub(crate) enum Node {
    Constant(Constant),
    Variable(Variable),
    /// A comprehension variable, identified by its index among the local variables.
    Local(usize),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
    Select(Box<Node>, Box<str>),
    Has(Box<Node>, Box<str>),
    Index(Box<[Node; 2]>),
    Conditional(Box<[Node; 3]>),
    And(Box<[Node; 2]>),
    Or(Box<[Node; 2]>),
    Not(Box<Node>),
    Negate(Box<Node>),
    /// False only if the operand evaluates to false; true if it is true or fails.
    NotStrictlyFalse(Box<Node>),
    Binary(Operator, Box<[Node; 2]>),
    /// `in` with a list of constants, evaluated without allocating the list.
    InConstants(Box<Node>, Vec<Constant>),
    Call(Function, Vec<Node>),
    Matches(Box<Node>, Pattern),
    Search(Search),
    Fold(Box<Fold>),
}

/// A comprehension (`all`, `exists`, `exists_one`, `map` or `filter`), expanded into a loop.
#[derive(Debug)]
pub(crate) struct Fold {
    pub(crate) range: Node,
    /// Index of the local variable that holds the current element.
    pub(crate) element: usize,
    /// Index of the local variable that holds the comprehension's accumulator.
    pub(crate) result: usize,
    pub(crate) initial: Node,
    /// Loop condition: iteration stops when it is false.
    pub(crate) condition: Node,
    pub(crate) step: Step,
    pub(crate) last: Node,
}

/// The update of a comprehension's accumulator for each element.
#[derive(Debug)]
pub(crate) enum Step {
    /// Replaces the comprehension's accumulator with the value of this node.
    Replace(Node),
    /// Appends a value (the second node) to the result list of `map` or `filter`. Skips it if the
    /// condition (the first node) is false.
    Append(Option<Node>, Node),
}

/// A literal value or a type name.
#[derive(Debug, Clone)]
pub(crate) enum Constant {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Text(Box<str>),
    Bytes(Box<[u8]>),
    Type(&'static str),
}

/// A built-in variable that exposes a part of the message.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Variable {
    Headers,
    Key,
    Body,
    Meta,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    In,
}

impl Operator {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessEqual => "<=",
            Self::Greater => ">",
            Self::GreaterEqual => ">=",
            Self::In => "in",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    Size,
    Contains,
    StartsWith,
    EndsWith,
    Type,
    Bool,
    Bytes,
    Double,
    Int,
    String,
    Uint,
}

impl Function {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Size => "size",
            Self::Contains => "contains",
            Self::StartsWith => "startsWith",
            Self::EndsWith => "endsWith",
            Self::Type => "type",
            Self::Bool => "bool",
            Self::Bytes => "bytes",
            Self::Double => "double",
            Self::Int => "int",
            Self::String => "string",
            Self::Uint => "uint",
        }
    }
}
