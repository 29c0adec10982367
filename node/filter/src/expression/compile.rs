//! Translates the syntax tree into the compiled tree: resolves names, expands macros and compiles
//! regular expressions.

use crate::error::{FilterError, Position};
use crate::limits::COMPREHENSION_DEPTH_MAX;
use crate::search::Search;

use super::Expression;
use super::node::{Constant, Fold, Function, Node, Operator, Step, Variable};
use super::parse::{self, SyntaxKind, SyntaxTree};
use super::pattern::Pattern;

/// Compiles source text that has passed the checks of [`scan`](super::scan).
pub(crate) fn compile(text: &str) -> Result<Expression, FilterError> {
    let tree = parse::parse(text)?;
    let mut compiler = Compiler {
        text,
        scope: Vec::new(),
        slots: 0,
        fold_depth: 0,
        search_at: None,
        reads_body: false,
        tests_fields: false,
    };
    let root = compiler.node(tree)?;
    Ok(Expression {
        root,
        slots: compiler.slots,
        search_at: compiler.search_at,
        reads_body: compiler.reads_body,
        tests_fields: compiler.tests_fields,
    })
}

struct Compiler<'t> {
    text: &'t str,
    /// The variables of the enclosing CEL comprehensions (such as `all` or `map`). `None` stands
    /// for a comprehension's unnamed accumulator.
    scope: Vec<Option<&'t str>>,
    slots: usize,
    /// Number of enclosing comprehensions.
    fold_depth: usize,
    search_at: Option<usize>,
    reads_body: bool,
    tests_fields: bool,
}

impl<'t> Compiler<'t> {
    fn node(&mut self, tree: SyntaxTree<'t>) -> Result<Node, FilterError> {
        Ok(match tree.kind {
            SyntaxKind::Constant(constant) => Node::Constant(constant),
            SyntaxKind::Name { name, is_global } => return self.name(tree.at, name, is_global),
            SyntaxKind::Select(operand, field) => {
                Node::Select(Box::new(self.node(*operand)?), field.into())
            }
            SyntaxKind::Index(pair) => Node::Index(self.node_pair(*pair)?),
            SyntaxKind::List(items) => Node::List(self.nodes(items)?),
            SyntaxKind::Map(entries) => {
                let entries = entries.into_iter().map(|(k, v)| Ok((self.node(k)?, self.node(v)?)));
                Node::Map(entries.collect::<Result<_, FilterError>>()?)
            }
            SyntaxKind::Conditional(parts) => {
                let [condition, then, otherwise] = *parts;
                let parts = [self.node(condition)?, self.node(then)?, self.node(otherwise)?];
                Node::Conditional(Box::new(parts))
            }
            SyntaxKind::And(pair) => Node::And(self.node_pair(*pair)?),
            SyntaxKind::Or(pair) => Node::Or(self.node_pair(*pair)?),
            SyntaxKind::Not(operand) => Node::Not(Box::new(self.node(*operand)?)),
            SyntaxKind::Negate(operand) => Node::Negate(Box::new(self.node(*operand)?)),
            SyntaxKind::Binary(Operator::In, pair) => in_list(*self.node_pair(*pair)?),
            SyntaxKind::Binary(operator, pair) => Node::Binary(operator, self.node_pair(*pair)?),
            SyntaxKind::Call { target, name, arguments } => {
                return self.call(tree.at, target.map(|target| *target), name, arguments);
            }
        })
    }

    fn nodes(&mut self, trees: Vec<SyntaxTree<'t>>) -> Result<Vec<Node>, FilterError> {
        trees.into_iter().map(|tree| self.node(tree)).collect()
    }

    fn node_pair(&mut self, pair: [SyntaxTree<'t>; 2]) -> Result<Box<[Node; 2]>, FilterError> {
        let [left, right] = pair;
        Ok(Box::new([self.node(left)?, self.node(right)?]))
    }

    fn name(&mut self, at: usize, name: &str, is_global: bool) -> Result<Node, FilterError> {
        let slot = self.scope.iter().rposition(|each| *each == Some(name));
        if let Some(slot) = slot.filter(|_| !is_global) {
            return Ok(Node::Local(slot));
        }
        self.reads_body |= name == "body";
        Ok(match name {
            "headers" => Node::Variable(Variable::Headers),
            "key" => Node::Variable(Variable::Key),
            "body" => Node::Variable(Variable::Body),
            "meta" => Node::Variable(Variable::Meta),
            "bool" => Node::Constant(Constant::Type("bool")),
            "bytes" => Node::Constant(Constant::Type("bytes")),
            "double" => Node::Constant(Constant::Type("double")),
            "int" => Node::Constant(Constant::Type("int")),
            "list" => Node::Constant(Constant::Type("list")),
            "map" => Node::Constant(Constant::Type("map")),
            "null_type" => Node::Constant(Constant::Type("null_type")),
            "string" => Node::Constant(Constant::Type("string")),
            "type" => Node::Constant(Constant::Type("type")),
            "uint" => Node::Constant(Constant::Type("uint")),
            unknown => {
                let problem =
                    format!("unknown variable `{unknown}`: expected headers, key, body or meta");
                return Err(self.error_at(at, problem));
            }
        })
    }

    fn call(
        &mut self,
        at: usize,
        target: Option<SyntaxTree<'t>>,
        name: &str,
        mut arguments: Vec<SyntaxTree<'t>>,
    ) -> Result<Node, FilterError> {
        let is_method = target.is_some();
        let argument_count = arguments.len();
        // CEL implementations accept both spellings.
        let name = if name == "existsOne" { "exists_one" } else { name };
        if let Some(target) = target {
            if let Some(element) = loop_variable(name, &arguments) {
                return self.fold(at, name, target, element, arguments);
            }
            arguments.insert(0, target);
        }
        let function = match (name, is_method, arguments.len()) {
            ("has", false, 1) => return self.has(at, arguments),
            ("dyn", false, 1) => return self.nodes(arguments).map(single_node),
            ("matches", _, 2) => return self.matches(arguments),
            ("search", false, 1) => return self.search(at, &arguments),
            ("contains", true, 2) => Function::Contains,
            ("startsWith", true, 2) => Function::StartsWith,
            ("endsWith", true, 2) => Function::EndsWith,
            ("size", _, 1) => Function::Size,
            ("type", false, 1) => Function::Type,
            ("bool", false, 1) => Function::Bool,
            ("bytes", false, 1) => Function::Bytes,
            ("double", false, 1) => Function::Double,
            ("int", false, 1) => Function::Int,
            ("uint", false, 1) => Function::Uint,
            ("string", false, 1) => Function::String,
            _ => return Err(self.unknown_function(at, name, is_method, argument_count)),
        };
        Ok(Node::Call(function, self.nodes(arguments)?))
    }

    fn unknown_function(
        &self,
        at: usize,
        name: &str,
        is_method: bool,
        arguments: usize,
    ) -> FilterError {
        let problem = match name {
            "timestamp" | "duration" | "getFullYear" | "getHours" => {
                "timestamps and durations are not supported: use meta.timestamp_ms (an int)"
                    .to_owned()
            }
            "contains" | "startsWith" | "endsWith" if !is_method => {
                format!("this function is a method: use `text.{name}(...)` with one argument")
            }
            "has" | "all" | "exists" | "exists_one" | "map" | "filter" => {
                format!("invalid arguments for `{name}`")
            }
            _ => format!("unknown function `{name}` with {arguments} arguments"),
        };
        self.error_at(at, problem)
    }

    fn has(&mut self, at: usize, arguments: Vec<SyntaxTree<'t>>) -> Result<Node, FilterError> {
        if let Node::Select(operand, field) = self.nodes(arguments).map(single_node)? {
            self.tests_fields = true;
            return Ok(Node::Has(operand, field));
        }
        Err(self.error_at(at, "has() requires a field, as in has(body.name)".to_owned()))
    }

    fn matches(&mut self, arguments: Vec<SyntaxTree<'t>>) -> Result<Node, FilterError> {
        let [text, pattern] =
            <[SyntaxTree<'t>; 2]>::try_from(arguments).expect("the argument count was checked");
        let SyntaxKind::Constant(Constant::Text(literal)) = &pattern.kind else {
            let problem = "the pattern of matches() must be a string literal".to_owned();
            return Err(self.error_at(pattern.at, problem));
        };
        let compiled = Pattern::compile(literal)
            .map_err(|error| self.error_at(pattern.at, error.to_string()))?;
        Ok(Node::Matches(Box::new(self.node(text)?), compiled))
    }

    fn search(&mut self, at: usize, arguments: &[SyntaxTree<'t>]) -> Result<Node, FilterError> {
        let [SyntaxTree { kind: SyntaxKind::Constant(Constant::Text(text)), .. }] = arguments
        else {
            return Err(
                self.error_at(at, "the text of search() must be a string literal".to_owned())
            );
        };
        self.search_at = Some(at);
        Search::compile(text).map(Node::Search).map_err(|problem| self.error_at(at, problem))
    }

    /// Expands the macros `all`, `exists`, `exists_one`, `map` and `filter` as the CEL
    /// specification defines them.
    fn fold(
        &mut self,
        at: usize,
        name: &str,
        range: SyntaxTree<'t>,
        element: &'t str,
        arguments: Vec<SyntaxTree<'t>>,
    ) -> Result<Node, FilterError> {
        let range = self.node(range)?;
        if self.fold_depth >= COMPREHENSION_DEPTH_MAX {
            let problem = format!(
                "comprehensions (all, exists, map, ...) exceed the nesting limit of \
                 {COMPREHENSION_DEPTH_MAX}"
            );
            return Err(self.error_at(at, problem));
        }
        self.fold_depth = self.fold_depth.saturating_add(1);
        let result = self.scope.len();
        self.scope.push(None);
        let slot = self.scope.len();
        self.scope.push(Some(element));
        self.slots = self.slots.max(self.scope.len());
        let mut bodies = self.nodes(arguments.into_iter().skip(1).collect())?;
        let body = bodies.pop().expect("the argument count was checked");
        self.scope.truncate(result);
        self.fold_depth = self.fold_depth.saturating_sub(1);

        let boolean = |value| Node::Constant(Constant::Bool(value));
        let number = |value| Node::Constant(Constant::Int(value));
        let accumulator = || Node::Local(result);
        let (initial, condition, step, last) = match name {
            "all" => {
                let step = Node::And(Box::new([accumulator(), body]));
                let loop_condition = Node::NotStrictlyFalse(Box::new(accumulator()));
                (boolean(true), loop_condition, Step::Replace(step), accumulator())
            }
            "exists" => {
                let step = Node::Or(Box::new([accumulator(), body]));
                let loop_condition =
                    Node::NotStrictlyFalse(Box::new(Node::Not(Box::new(accumulator()))));
                (boolean(false), loop_condition, Step::Replace(step), accumulator())
            }
            "exists_one" => {
                let increment = Node::Binary(Operator::Add, Box::new([accumulator(), number(1)]));
                let step = Node::Conditional(Box::new([body, increment, accumulator()]));
                let is_one = Node::Binary(Operator::Equal, Box::new([accumulator(), number(1)]));
                (number(0), boolean(true), Step::Replace(step), is_one)
            }
            "filter" => {
                let step = Step::Append(Some(body), Node::Local(slot));
                (Node::List(Vec::new()), boolean(true), step, accumulator())
            }
            _ => {
                let step = Step::Append(bodies.pop(), body);
                (Node::List(Vec::new()), boolean(true), step, accumulator())
            }
        };
        let fold = Fold { range, element: slot, result, initial, condition, step, last };
        Ok(Node::Fold(Box::new(fold)))
    }

    fn error_at(&self, at: usize, problem: String) -> FilterError {
        FilterError::expression(self.text, Position::at_offset(self.text, at), problem)
    }
}

/// Returns the name of the loop variable if `name` and `arguments` form a comprehension.
fn loop_variable<'t>(name: &str, arguments: &[SyntaxTree<'t>]) -> Option<&'t str> {
    let is_comprehension = match name {
        "all" | "exists" | "exists_one" | "filter" => arguments.len() == 2,
        "map" => arguments.len() == 2 || arguments.len() == 3,
        _ => false,
    };
    match arguments.first() {
        Some(SyntaxTree { kind: SyntaxKind::Name { name, is_global: false }, .. })
            if is_comprehension =>
        {
            Some(name)
        }
        Some(_) | None => None,
    }
}

fn single_node(mut nodes: Vec<Node>) -> Node {
    nodes.pop().expect("the argument count was checked")
}

fn in_list(pair: [Node; 2]) -> Node {
    let as_constant = |node: &Node| {
        if let Node::Constant(constant) = node { Some(constant.clone()) } else { None }
    };
    let [operand, list] = pair;
    if let Node::List(nodes) = &list
        && let Some(constants) = nodes.iter().map(as_constant).collect()
    {
        return Node::InConstants(Box::new(operand), constants);
    }
    Node::Binary(Operator::In, Box::new([operand, list]))
}
