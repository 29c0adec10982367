//! A schema as a graph of subschemas, in which the differences between drafts are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use boon::Type;
use serde_json::Value;

use super::pattern::Pattern;
use crate::memory;
use crate::value::Token;

/// The index of a subschema.
pub(super) type Id = usize;

pub(super) const ROOT: Id = 0;

pub(super) const TYPES: [(Type, &str); 7] = [
    (Type::Null, "null"),
    (Type::Boolean, "boolean"),
    (Type::Integer, "integer"),
    (Type::Number, "number"),
    (Type::String, "string"),
    (Type::Array, "array"),
    (Type::Object, "object"),
];

/// The quantity that a bound limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quantity {
    Number,
    Characters,
    Items,
    Matches,
    Members,
}

impl Quantity {
    /// The type of the values that have this quantity.
    pub fn owner(self) -> Type {
        match self {
            Self::Number => Type::Number,
            Self::Characters => Type::String,
            Self::Items | Self::Matches => Type::Array,
            Self::Members => Type::Object,
        }
    }
}

/// A keyword that sets a minimum or a maximum.
#[derive(Debug)]
pub(super) struct Bound {
    pub keyword: &'static str,
    pub quantity: Quantity,
    pub is_maximum: bool,
    pub is_exclusive: bool,
    /// Confluent's names for adding the bound and for making it stricter.
    pub added: &'static str,
    pub tightened: &'static str,
}

macro_rules! bound {
    ($keyword:literal, $quantity:ident, $name:literal, $direction:literal) => {
        Bound {
            keyword: $keyword,
            quantity: Quantity::$quantity,
            is_maximum: matches!($direction.as_bytes(), b"DECREASED"),
            is_exclusive: matches!($keyword.as_bytes(), [b'e', b'x', ..]),
            added: concat!($name, "_ADDED"),
            tightened: concat!($name, "_", $direction),
        }
    };
}

pub(super) static BOUNDS: [Bound; 12] = [
    bound!("maximum", Number, "MAXIMUM", "DECREASED"),
    bound!("minimum", Number, "MINIMUM", "INCREASED"),
    bound!("exclusiveMaximum", Number, "EXCLUSIVE_MAXIMUM", "DECREASED"),
    bound!("exclusiveMinimum", Number, "EXCLUSIVE_MINIMUM", "INCREASED"),
    bound!("maxLength", Characters, "MAX_LENGTH", "DECREASED"),
    bound!("minLength", Characters, "MIN_LENGTH", "INCREASED"),
    bound!("maxItems", Items, "MAX_ITEMS", "DECREASED"),
    bound!("minItems", Items, "MIN_ITEMS", "INCREASED"),
    bound!("maxContains", Matches, "MAX_CONTAINS", "DECREASED"),
    bound!("minContains", Matches, "MIN_CONTAINS", "INCREASED"),
    bound!("maxProperties", Members, "MAX_PROPERTIES", "DECREASED"),
    bound!("minProperties", Members, "MIN_PROPERTIES", "INCREASED"),
];

impl Bound {
    pub fn allows(&self, limit: f64, found: f64) -> bool {
        let (low, high) = if self.is_maximum { (found, limit) } else { (limit, found) };
        if self.is_exclusive { low < high } else { low <= high }
    }
}

/// The values that `enum` and `const` allow.
#[derive(Debug, Default)]
pub(super) struct Values {
    pub strings: BTreeSet<String>,
    /// The values that are not strings, by their [`equality_key`].
    pub others: BTreeMap<String, Value>,
    /// The size of all values as text.
    pub bytes: usize,
}

impl Values {
    pub fn count(&self) -> usize {
        self.strings.len() + self.others.len()
    }

    pub fn is_subset(&self, other: &Self) -> bool {
        self.strings.is_subset(&other.strings)
            && self.others.keys().all(|key| other.others.contains_key(key))
    }
}

/// A text that two values share exactly if JSON Schema calls them equal, as it does 1 and 1.0.
pub(super) fn equality_key(value: &Value) -> String {
    fn write(value: &Value, key: &mut String) {
        match value {
            Value::Array(items) => {
                key.push('[');
                items.iter().for_each(|item| write(item, key));
                key.push(']');
            }
            Value::Object(members) => {
                key.push('{');
                for (name, member) in members {
                    key.push_str(&format!("{name:?}"));
                    write(member, key);
                }
                key.push('}');
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                let is_whole = |float: &f64| float.fract() == 0.0 && float.abs() < 1e20;
                match value.as_f64().filter(|float| value.is_f64() && is_whole(float)) {
                    // Adding zero turns -0 into 0.
                    Some(whole) => key.push_str(&format!("{:.0},", whole + 0.0)),
                    None => key.push_str(&format!("{value},")),
                }
            }
        }
    }
    let mut key = String::new();
    write(value, &mut key);
    key
}

/// One subschema. Fields have the meaning of the keywords of draft 2020-12.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub is_false: bool,
    /// Whether `reference` is the only keyword that constrains values.
    pub is_alias: bool,
    pub has_default: bool,
    /// Whether Kafka Connect's `connect.type` is `bytes`.
    pub is_connect_bytes: bool,
    /// A set of [`Type`] bits; 0 allows all types.
    pub types: u8,
    pub values: Option<Values>,
    pub bounds: Vec<(&'static Bound, f64)>,
    pub multiple_of: Option<f64>,
    pub pattern: Option<Arc<Pattern>>,
    /// Set only if the draft validates formats.
    pub format: Option<String>,
    /// Whether `format` also allows its wider forms.
    pub is_format_loose: bool,

    pub reference: Option<Id>,
    pub all_of: Vec<Id>,
    pub any_of: Vec<Id>,
    pub one_of: Vec<Id>,
    pub not: Option<Id>,
    pub condition: Option<Id>,
    pub then: Option<Id>,
    pub otherwise: Option<Id>,

    pub properties: BTreeMap<String, Id>,
    pub pattern_properties: Vec<(Arc<Pattern>, Id)>,
    pub additional_properties: Option<Id>,
    pub unevaluated_properties: Option<Id>,
    pub property_names: Option<Id>,
    pub required: BTreeSet<String>,
    pub dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub dependent_schemas: BTreeMap<String, Id>,

    pub prefix_items: Vec<Id>,
    pub items: Option<Id>,
    pub unevaluated_items: Option<Id>,
    pub contains: Option<Id>,
    pub has_unique_items: bool,
}

impl Node {
    /// The subschemas that apply to the same value as this one.
    pub fn in_place(&self) -> impl Iterator<Item = Id> {
        let single = [self.reference, self.not, self.condition, self.then, self.otherwise];
        let lists = self.all_of.iter().chain(&self.any_of).chain(&self.one_of);
        single.into_iter().flatten().chain(lists.chain(self.dependent_schemas.values()).copied())
    }

    /// The estimated memory, without that of patterns.
    pub fn bytes(&self) -> usize {
        let text = |text: &String| 64 + text.len();
        let names = self.properties.keys().chain(&self.required).chain(&self.format);
        let names =
            names.chain(self.dependent_schemas.keys()).chain(self.dependent_required.keys());
        let names = names.chain(self.dependent_required.values().flatten());
        let values = self.values.as_ref().map_or(0, |values| {
            let keys = values.strings.iter().chain(values.others.keys()).map(text);
            keys.chain(values.others.values().map(memory::of_tree)).sum::<usize>()
        });
        // A map allocates a whole node for its first entry.
        size_of::<Self>() + memory::MAP_NODE_BYTES / 2 + names.map(text).sum::<usize>() + values
    }

    pub fn has_type(&self, kind: Type) -> bool {
        self.types & kind as u8 != 0
    }

    /// Whether `type` allows the value.
    #[inline]
    pub fn allows_type(&self, token: &Token) -> bool {
        let kind = type_of(token);
        self.types == 0
            || self.has_type(kind)
            || (self.has_type(Type::Integer)
                && matches!(token, Token::Number(number)
                    if !number.is_f64() || number.as_f64().is_some_and(|n| n.fract() == 0.0)))
    }

    /// Whether a keyword applies only to values of type `kind`.
    pub fn constrains(&self, kind: Type) -> bool {
        let has_keyword = match kind {
            Type::Null | Type::Boolean | Type::Integer => false,
            Type::Number => self.multiple_of.is_some(),
            Type::String => self.pattern.is_some() || self.format.is_some(),
            Type::Array => {
                self.items.or(self.contains).or(self.unevaluated_items).is_some()
                    || !self.prefix_items.is_empty()
                    || self.has_unique_items
            }
            Type::Object => {
                let others = self.additional_properties.or(self.unevaluated_properties);
                let entries = self.properties.len()
                    + self.pattern_properties.len()
                    + self.dependent_required.len()
                    + self.dependent_schemas.len()
                    + self.required.len();
                entries > 0 || others.or(self.property_names).is_some()
            }
        };
        has_keyword || self.bounds.iter().any(|(bound, _)| bound.quantity.owner() == kind)
    }

    /// The number of keywords or groups of keywords that constrain values; 0 for `{}`.
    pub fn constraints(&self) -> usize {
        let own = [self.is_false, self.types != 0, self.values.is_some()];
        let typed = TYPES.iter().filter(|(kind, _)| self.constrains(*kind));
        own.into_iter().filter(|is_set| *is_set).count() + typed.count() + self.in_place().count()
    }
}

/// Never [`Type::Integer`].
#[inline]
pub(super) fn type_of(token: &Token) -> Type {
    match token {
        Token::Null => Type::Null,
        Token::Bool(_) => Type::Boolean,
        Token::Number(_) => Type::Number,
        Token::String { .. } => Type::String,
        Token::Array { .. } => Type::Array,
        Token::Object { .. } => Type::Object,
    }
}

/// All subschemas that [`ROOT`] uses. Without an obstacle, every cycle passes through a member or
/// an item.
#[derive(Debug, Default)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
    /// The first reason why values cannot be validated.
    pub obstacle: Option<String>,
    /// The error about a URL that is not among the references. Only an import may have one.
    pub missing_reference: Option<String>,
    /// The estimated memory.
    pub bytes: usize,
}

impl Graph {
    /// Points each alias at the end of its chain. A cycle of aliases allows every value.
    pub fn shorten_aliases(&mut self) {
        for start in 0..self.nodes.len() {
            let (mut end, mut chain) = (start, Vec::new());
            while let Node { is_alias: true, reference: Some(target), .. } = self.nodes[end] {
                (self.nodes[end].is_alias, self.nodes[end].reference) = (false, None);
                chain.push(end);
                end = target;
            }
            for id in chain.into_iter().filter(|id| *id != end) {
                (self.nodes[id].is_alias, self.nodes[id].reference) = (true, Some(end));
            }
        }
    }

    /// Follows aliases.
    #[inline]
    pub fn resolve(&self, mut id: Id) -> Id {
        while let Node { is_alias: true, reference: Some(target), .. } = &self.nodes[id] {
            id = *target;
        }
        id
    }

    /// The subschema that `id` is, or is an alias of.
    pub fn node(&self, id: Id) -> &Node {
        &self.nodes[self.resolve(id)]
    }

    /// The properties with `const` or `enum`, which can tell the alternatives of a union apart.
    pub fn tags(&self, id: Id) -> impl Iterator<Item = (&String, Id)> {
        let node = self.node(id);
        let parts = node.all_of.iter().chain(&node.reference).map(|part| self.node(*part));
        let properties = std::iter::once(node).chain(parts).flat_map(|part| &part.properties);
        // The search is cut short, because many subschemas can share one large part.
        let properties = properties.take(256).map(|(name, id)| (name, *id));
        properties.filter(|(_, id)| self.node(*id).values.is_some())
    }
}
