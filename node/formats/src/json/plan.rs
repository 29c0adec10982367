//! Indexes that speed up the validation of one subschema.

use std::collections::BTreeMap;

use serde_json::Value;

use super::graph::{Graph, Id, Quantity, Values};

/// The number of an alternative's tags that are checked before its other keywords.
const TAGS_MAX: usize = 4;

/// Names and constants are copied, and many subschemas can share them, so longer ones are left out.
const COPY_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Plan {
    /// The declared and the required names, sorted by [`name_order`].
    pub fields: Vec<Field>,
    /// The most selective of [`Graph::tags`].
    pub tags: Vec<(Box<str>, Id)>,
    pub any_of: Option<Box<Union>>,
    pub one_of: Option<Box<Union>>,
    pub has_combinations: bool,
    /// Whether a keyword needs the set of an object's names.
    pub needs_names: bool,
}

pub(super) struct Field {
    pub name: Box<str>,
    pub schema: Option<Id>,
    /// The index among the required names.
    pub required: Option<usize>,
}

/// The alternatives of `anyOf` or `oneOf`. Generators write an enumeration with titles as a union
/// of constants, so those are looked up instead of tried in turn.
#[derive(Default)]
pub(super) struct Union {
    pub by_string: BTreeMap<String, Vec<Id>>,
    /// By the equality key of another scalar.
    pub by_key: BTreeMap<String, Vec<Id>>,
    pub others: Vec<Id>,
}

/// Most names differ in length, which is faster to compare than their bytes.
#[inline]
pub(super) fn name_order(name: &str) -> (usize, Option<&u8>, &str) {
    (name.len(), name.as_bytes().first(), name)
}

impl Plan {
    pub fn new(graph: &Graph, id: Id) -> Self {
        let node = &graph.nodes[id];
        if node.is_alias {
            return Self::default();
        }
        let field = |name: &String, required| Field {
            name: name.as_str().into(),
            schema: node.properties.get(name).map(|id| graph.resolve(*id)),
            required,
        };
        let optional = node.properties.keys().filter(|name| !node.required.contains(*name));
        let mut fields: Vec<_> = optional.map(|name| field(name, None)).collect();
        fields
            .extend(node.required.iter().enumerate().map(|(index, name)| field(name, Some(index))));
        fields.sort_by(|a, b| name_order(&a.name).cmp(&name_order(&b.name)));
        let mut tags: Vec<_> =
            graph.tags(id).filter(|(name, _)| name.len() <= COPY_BYTES_MAX).collect();
        tags.sort_by_key(|(_, id)| graph.node(*id).values.as_ref().map(Values::count));
        let tags = tags.into_iter().take(TAGS_MAX).map(|(name, id)| (name.as_str().into(), id));
        Self {
            fields,
            tags: tags.collect(),
            any_of: Union::new(graph, &node.any_of),
            one_of: Union::new(graph, &node.one_of),
            has_combinations: node.in_place().next().is_some(),
            needs_names: node.property_names.is_some()
                || node.dependent_required.len() + node.dependent_schemas.len() > 0
                || node.bounds.iter().any(|(bound, _)| bound.quantity == Quantity::Members),
        }
    }

    /// The estimated memory.
    pub fn bytes(&self) -> usize {
        let fields = self.fields.iter().map(|field| size_of::<Field>() + field.name.len());
        let tags = self.tags.iter().map(|(name, _)| size_of::<Field>() + name.len());
        let unions = self.any_of.iter().chain(&self.one_of);
        let keys = unions.flat_map(|union| union.by_string.keys().chain(union.by_key.keys()));
        size_of::<Self>() + fields.chain(tags).chain(keys.map(|key| 128 + key.len())).sum::<usize>()
    }
}

impl Union {
    fn new(graph: &Graph, alternatives: &[Id]) -> Option<Box<Self>> {
        if alternatives.is_empty() {
            return None;
        }
        let is_scalar = |value: &Value| !value.is_array() && !value.is_object();
        let mut union = Self::default();
        for id in alternatives {
            let values = graph.node(*id).values.as_ref();
            let constant = values.filter(|it| it.count() == 1 && it.bytes <= COPY_BYTES_MAX);
            let other = constant.and_then(|it| it.others.first_key_value());
            if let Some(string) = constant.and_then(|it| it.strings.first()) {
                union.by_string.entry(string.clone()).or_default().push(*id);
            } else if let Some((key, _)) = other.filter(|(_, value)| is_scalar(value)) {
                union.by_key.entry(key.clone()).or_default().push(*id);
            } else {
                union.others.push(*id);
            }
        }
        Some(Box::new(union))
    }
}
