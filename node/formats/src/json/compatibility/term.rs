//! Subschemas as Confluent compares them: each has one kind. A subschema with keywords of several
//! kinds is an `allOf` of its parts, and a list of types is an `anyOf`.

use std::hash::{Hash, Hasher};

use boon::Type;

use crate::json::graph::{Graph, Id, Node, TYPES};

/// A writer's term and a reader's term.
pub(super) type Pair<'a> = (Term<'a>, Term<'a>);

/// A subschema or a part of it.
#[derive(Clone, Copy)]
pub(super) struct Term<'a> {
    pub graph: &'a Graph,
    id: u32,
    pub kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    /// Allows every value.
    Any,
    /// Allows no value.
    Never,
    /// The keywords for one type, by its index in [`TYPES`].
    Single(u8),
    /// `enum` and `const`.
    Values,
    Not,
    /// `if`, `then` and `else`.
    Conditional,
    /// All parts of a subschema that has several.
    Parts,
    AllOf,
    AnyOf,
    OneOf,
    /// A list in `type`.
    Types,
}

impl PartialEq for Term<'_> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.graph, other.graph) && (self.id, self.kind) == (other.id, other.kind)
    }
}

impl Eq for Term<'_> {}

impl Hash for Term<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.id, self.kind).hash(state);
    }
}

impl<'a> Term<'a> {
    pub fn new(graph: &'a Graph, id: Id) -> Self {
        let id = graph.resolve(id);
        let node = &graph.nodes[id];
        let kind = match (parts(node).as_slice(), node.reference) {
            _ if node.is_false => Kind::Never,
            ([], None) => Kind::Any,
            ([kind], None) => *kind,
            _ => Kind::Parts,
        };
        Self { graph, id: u32::try_from(id).expect("the number of subschemas is limited"), kind }
    }

    pub fn node(self) -> &'a Node {
        &self.graph.nodes[self.id as usize]
    }

    /// Another subschema of the same schema.
    pub fn at(self, id: Id) -> Self {
        Self::new(self.graph, id)
    }

    pub fn is_product(self) -> bool {
        matches!(self.kind, Kind::Parts | Kind::AllOf)
    }

    pub fn is_sum(self) -> bool {
        matches!(self.kind, Kind::AnyOf | Kind::OneOf | Kind::Types)
    }

    /// The type of a [`Kind::Single`].
    pub fn single_type(self) -> Option<Type> {
        let Kind::Single(index) = self.kind else { return None };
        Some(TYPES[usize::from(index)].0)
    }

    /// Whether the terms have nothing in common that would be worth describing.
    pub fn is_unlike(self, other: Self) -> bool {
        let is_combined = |term: Self| term.is_product() || term.is_sum();
        let is_numeric =
            |term: Self| matches!(term.single_type(), Some(Type::Integer | Type::Number));
        self.kind != other.kind
            && !(is_combined(self) || is_combined(other) || (is_numeric(self) && is_numeric(other)))
    }

    /// The operands of a product or a sum.
    pub fn operands(self) -> Vec<Self> {
        let node = self.node();
        let own = |kind| Self { kind, ..self };
        let listed = |ids: &[Id]| ids.iter().map(|id| self.at(*id)).collect();
        match self.kind {
            Kind::Parts => {
                let target = node.reference.map(|id| self.at(id));
                parts(node).into_iter().map(own).chain(target).collect()
            }
            Kind::Types => singles(|kind| node.has_type(kind)).map(own).collect(),
            Kind::AllOf => listed(&node.all_of),
            Kind::AnyOf => listed(&node.any_of),
            Kind::OneOf => listed(&node.one_of),
            Kind::Any
            | Kind::Never
            | Kind::Single(_)
            | Kind::Values
            | Kind::Not
            | Kind::Conditional => Vec::new(),
        }
    }

    /// The keyword or type, for paths and reasons.
    pub fn name(self) -> &'static str {
        match self.kind {
            Kind::Any => "any value",
            Kind::Never => "no value",
            Kind::Single(index) => TYPES[usize::from(index)].1,
            Kind::Values => "enum",
            Kind::Not => "not",
            Kind::Conditional => "if",
            Kind::Parts => "a combination of keywords",
            Kind::AllOf => "allOf",
            Kind::AnyOf => "anyOf",
            Kind::OneOf => "oneOf",
            Kind::Types => "a list of types",
        }
    }
}

fn singles(is_included: impl Fn(Type) -> bool) -> impl Iterator<Item = Kind> {
    (0..).zip(TYPES).filter(move |(_, (kind, _))| is_included(*kind)).map(|(i, _)| Kind::Single(i))
}

fn parts(node: &Node) -> Vec<Kind> {
    let mut parts: Vec<_> = match node.types.count_ones() {
        // Without `type`, keywords such as `properties` imply their type.
        0 => singles(|kind| node.constrains(kind)).collect(),
        1 => singles(|kind| node.has_type(kind)).collect(),
        _ => vec![Kind::Types],
    };
    let others = [
        (Kind::Values, node.values.is_some()),
        (Kind::AllOf, !node.all_of.is_empty()),
        (Kind::AnyOf, !node.any_of.is_empty()),
        (Kind::OneOf, !node.one_of.is_empty()),
        (Kind::Not, node.not.is_some()),
        (Kind::Conditional, node.condition.is_some()),
    ];
    parts.extend(others.into_iter().filter(|(_, is_present)| *is_present).map(|(kind, _)| kind));
    parts
}
