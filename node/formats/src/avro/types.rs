//! The types of a schema and its references, as a graph. Logical types are their underlying types.

use std::collections::{BTreeMap, BTreeSet};

use super::document::Value;
use crate::memory::MAP_NODE_BYTES;

/// An index into [`Types`].
pub(super) type Id = usize;
pub(super) type Types = Vec<Type>;

#[derive(Debug)]
pub(super) enum Type {
    Primitive(Primitive),
    Array(Id),
    Map(Id),
    Union(Union),
    Record(Name, Record),
    Enum(Name, Enum),
    Fixed(Name, u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

#[derive(Debug, Clone)]
pub(super) struct Name {
    pub(super) full: String,
    /// Relative to the namespace of `full`.
    pub(super) aliases: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct Union {
    pub(super) branches: Vec<Id>,
    pub(super) by_label: BTreeMap<String, Id>,
}

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) fields: Vec<Field>,
    pub(super) positions: BTreeMap<String, usize>,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    pub(super) id: Id,
    /// As JSON text, which needs much less memory than a tree.
    pub(super) default: Option<String>,
}

#[derive(Debug)]
pub(super) struct Enum {
    pub(super) symbols: Vec<String>,
    pub(super) symbol_set: BTreeSet<String>,
    pub(super) has_default: bool,
}

impl Primitive {
    pub(super) const ALL: [Self; 8] = [
        Self::Null,
        Self::Boolean,
        Self::Int,
        Self::Long,
        Self::Float,
        Self::Double,
        Self::Bytes,
        Self::String,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
        }
    }

    /// The position in `ALL`, which is also the primitive's id in every schema.
    pub(super) fn id(name: &str) -> Option<Id> {
        Self::ALL.iter().position(|primitive| primitive.name() == name)
    }
}

impl Type {
    /// The estimated memory of the type.
    pub(super) fn bytes(&self) -> usize {
        /// Most names are stored in both a list and a map.
        fn names<'a>(all: impl IntoIterator<Item = &'a String>) -> usize {
            all.into_iter().map(|name| 192 + 2 * name.len()).sum()
        }
        let named = |name: &Name| name.full.len() + names(&name.aliases);
        let contents = match self {
            Self::Primitive(_) | Self::Array(_) | Self::Map(_) => return size_of::<Self>(),
            Self::Union(union) => names(union.by_label.keys()),
            Self::Record(name, record) => {
                let aliases = record.fields.iter().flat_map(|field| &field.aliases);
                let defaults = record.fields.iter().flat_map(|field| &field.default);
                named(name)
                    + names(record.positions.keys().chain(aliases))
                    + defaults.map(String::capacity).sum::<usize>()
            }
            Self::Enum(name, body) => named(name) + names(&body.symbols),
            Self::Fixed(name, _) => named(name),
        };
        size_of::<Self>() + MAP_NODE_BYTES + contents
    }

    /// The name that distinguishes the branches of a union.
    pub(super) fn label(&self) -> &str {
        match self {
            Self::Primitive(primitive) => primitive.name(),
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(name, _) | Self::Enum(name, _) | Self::Fixed(name, _) => &name.full,
        }
    }
}

/// Splits a name into namespace and simple name. A name without a dot is in `enclosing`.
pub(super) fn split<'a>(name: &'a str, enclosing: &'a str) -> (&'a str, &'a str) {
    name.rsplit_once('.').unwrap_or((enclosing, name))
}

pub(super) fn join((namespace, simple): (&str, &str)) -> String {
    if namespace.is_empty() { simple.to_owned() } else { format!("{namespace}.{simple}") }
}

/// The namespace and simple name of a record, enum or fixed definition.
pub(super) fn defined_name<'a>(definition: &'a Value, enclosing: &'a str) -> (&'a str, &'a str) {
    let namespace = definition.text("namespace").unwrap_or(enclosing);
    split(definition.text("name").unwrap_or_default(), namespace)
}

/// The shortest spelling of `name` inside `enclosing`.
pub(super) fn relative<'a>(name: &'a str, enclosing: &'a str) -> &'a str {
    let (namespace, simple) = split(name, enclosing);
    if namespace == enclosing && Primitive::id(simple).is_none() { simple } else { name }
}
