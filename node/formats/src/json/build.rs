//! Reads the subschemas that a schema uses into a [`Graph`]. Unused definitions are not checked.
//!
//! A schema that cannot be read is an error. One that only cannot be enforced gets an obstacle.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use boon::Draft;
use serde_json::Value;

use super::complexity;
use super::graph::{BOUNDS, Graph, Id, Node, Quantity, TYPES, Values, equality_key};
use super::keywords::{self, Defect};
use super::limits::SUBSCHEMAS_MAX;
use super::pattern::{Pattern, Patterns};
use super::resolve::{Located, Resolver};
use crate::error::{SchemaError, truncate};
use crate::value::push_segment;

pub(super) fn build(root: &Value, dependencies: &[(&str, Value)]) -> Result<Graph, SchemaError> {
    let resolver = Resolver::new(root, dependencies).map_err(SchemaError)?;
    let obstacle = resolver
        .unsupported_draft()
        .map(|url| format!("$schema must be draft 4, 6, 7, 2019-09 or 2020-12, but is {url:?}"));
    let root = resolver.root();
    let mut builder = Builder {
        resolver,
        graph: Graph { obstacle, ..Graph::default() },
        found: vec![(root, "#".to_owned())],
        ids: HashMap::from([(std::ptr::from_ref(root.value), 0)]),
        current: 0,
        patterns: Patterns::default(),
    };
    while builder.current < builder.found.len() {
        let node = builder.read().map_err(|error| SchemaError(builder.invalid(&error)))?;
        builder.graph.nodes.push(node);
        builder.current += 1;
    }
    if let Err((id, reason)) = complexity::check(&builder.graph) {
        builder.current = id;
        builder.obstruct(&reason);
    }
    let Builder { mut graph, patterns, .. } = builder;
    graph.shorten_aliases();
    graph.nodes.shrink_to_fit();
    graph.bytes = patterns.bytes + graph.nodes.iter().map(Node::bytes).sum::<usize>();
    Ok(graph)
}

struct Builder<'a> {
    resolver: Resolver<'a>,
    graph: Graph,
    /// Each subschema with its location, by id. Those after `current` are not read yet.
    found: Vec<(Located<'a>, String)>,
    ids: HashMap<*const Value, Id>,
    current: Id,
    patterns: Patterns,
}

impl<'a> Builder<'a> {
    /// The end of the current location is the useful part, and the reason must not be truncated.
    fn location(&self) -> &str {
        let location = &self.found[self.current].1;
        &location[location.ceil_char_boundary(location.len().saturating_sub(160))..]
    }

    fn invalid(&self, reason: &str) -> String {
        format!("invalid JSON Schema at {:?}: {reason}", self.location())
    }

    /// Records that the current subschema cannot be enforced.
    fn obstruct(&mut self, reason: &str) {
        if self.graph.obstacle.is_none() {
            self.graph.obstacle = Some(truncate(format!("at {:?}: {reason}", self.location())));
        }
    }

    fn pattern(&mut self, source: &str) -> Arc<Pattern> {
        let pattern = self.patterns.add(source);
        if let Some(reason) = pattern.obstacle() {
            self.obstruct(&reason);
        }
        pattern
    }

    /// Returns `None` for a document that Confluent's registry has built in or may have loaded.
    fn reference(&mut self, reference: &str) -> Result<Option<Id>, String> {
        match self.resolver.resolve(self.schema(), reference) {
            Ok(target) => self.add(target, reference.to_owned()).map(Some),
            Err(reason) if self.resolver.is_remote(self.schema(), reference) => {
                if self.graph.missing_reference.is_none()
                    && !reference.contains("://json-schema.org/")
                {
                    self.graph.missing_reference = Some(truncate(self.invalid(&reason)));
                }
                self.obstruct(&reason);
                Ok(None)
            }
            Err(reason) => Err(reason),
        }
    }

    fn read(&mut self) -> Result<Node, String> {
        let schema = self.schema();
        let (value, draft) = (schema.value, self.resolver.draft(schema));
        if let Value::Bool(allows) = value {
            return Ok(Node { is_false: !allows, ..Node::default() });
        }
        match keywords::check(value, draft) {
            Ok(()) => {}
            Err(Defect::Malformed(reason)) => return Err(reason),
            Err(Defect::OutOfRange(reason)) => self.obstruct(&reason),
        }
        let mut node = Node { has_default: value.get("default").is_some(), ..Node::default() };
        if let Some(reference) = value["$ref"].as_str() {
            node.reference = self.reference(reference)?;
        }
        // Older drafts ignore the keywords beside `$ref`.
        if node.reference.is_none() || draft >= Draft::V2019_09 {
            self.read_scalars(&mut node, draft);
            self.read_combinations(&mut node, draft)?;
            self.read_object(&mut node, draft)?;
            self.read_array(&mut node, draft)?;
        }
        node.is_alias = node.reference.is_some() && node.constraints() == 1;
        Ok(node)
    }

    fn read_scalars(&mut self, node: &mut Node, draft: Draft) {
        let (value, counts_matches) = (self.schema().value, draft >= Draft::V2019_09);
        node.is_connect_bytes = value["connect.type"] == "bytes";
        let names = value["type"].as_array().map_or(std::slice::from_ref(&value["type"]), |a| a);
        for (kind, _) in TYPES.iter().filter(|(_, name)| names.iter().any(|found| found == name)) {
            node.types |= *kind as u8;
        }
        node.values = values(value, draft);
        for bound in &BOUNDS {
            let limit = match bound.keyword {
                // In draft 4, the exclusive keywords are flags on the inclusive ones.
                "maximum" if value["exclusiveMaximum"] == true => continue,
                "minimum" if value["exclusiveMinimum"] == true => continue,
                "exclusiveMaximum" if value[bound.keyword] == true => &value["maximum"],
                "exclusiveMinimum" if value[bound.keyword] == true => &value["minimum"],
                _ if bound.quantity == Quantity::Matches && !counts_matches => continue,
                keyword => &value[keyword],
            };
            node.bounds.extend(limit.as_f64().map(|limit| (bound, limit)));
        }
        node.multiple_of = value["multipleOf"].as_f64();
        if let Some(source) = value["pattern"].as_str() {
            node.pattern = Some(self.pattern(source));
        }
        let is_checked = |format: &&str| draft < Draft::V2019_09 && *format != "regex";
        node.format = value["format"].as_str().filter(is_checked).map(str::to_owned);
        node.is_format_loose = self.resolver.has_default_draft(self.schema());
    }

    fn read_combinations(&mut self, node: &mut Node, draft: Draft) -> Result<(), String> {
        node.all_of = self.list("allOf")?;
        node.any_of = self.list("anyOf")?;
        node.one_of = self.list("oneOf")?;
        node.not = self.single("not")?;
        if draft >= Draft::V7 {
            node.condition = self.single("if")?;
        }
        if node.condition.is_some() {
            node.then = self.single("then")?;
            node.otherwise = self.single("else")?;
        }
        let keyword = if draft == Draft::V2019_09 { "$recursiveRef" } else { "$dynamicRef" };
        let schema = self.schema();
        if let Some(name) = schema.value[keyword].as_str().filter(|_| draft >= Draft::V2019_09) {
            let target = self.resolver.resolve_dynamic(schema, name).or_else(|reason| {
                self.obstruct(&reason);
                self.resolver.resolve(schema, name)
            })?;
            let target = self.add(target, name.to_owned())?;
            node.all_of.extend(node.reference.replace(target));
        }
        Ok(())
    }

    fn read_object(&mut self, node: &mut Node, draft: Draft) -> Result<(), String> {
        node.required = names(&self.schema().value["required"])?;
        node.properties = self.map("properties")?;
        for (source, id) in self.map("patternProperties")? {
            node.pattern_properties.push((self.pattern(&source), id));
        }
        node.additional_properties = self.single("additionalProperties")?;
        if draft >= Draft::V6 {
            node.property_names = self.single("propertyNames")?;
        }
        let mut keywords = vec!["dependencies"];
        if draft >= Draft::V2019_09 {
            node.unevaluated_properties = self.single("unevaluatedProperties")?;
            keywords.extend(["dependentRequired", "dependentSchemas"]);
        }
        for keyword in keywords {
            for (name, value) in self.schema().value[keyword].as_object().into_iter().flatten() {
                if value.is_array() {
                    node.dependent_required.entry(name.clone()).or_default().extend(names(value)?);
                } else {
                    let id = self.child(value, &[keyword, name])?;
                    node.dependent_schemas.insert(name.clone(), id);
                }
            }
        }
        Ok(())
    }

    fn read_array(&mut self, node: &mut Node, draft: Draft) -> Result<(), String> {
        let value = self.schema().value;
        node.has_unique_items = value["uniqueItems"] == true;
        let has_prefix = draft >= Draft::V2020_12 && !value["items"].is_array();
        (node.prefix_items, node.items) = if has_prefix {
            (self.list("prefixItems")?, self.single("items")?)
        } else if value["items"].is_array() {
            (self.list("items")?, self.single("additionalItems")?)
        } else {
            (Vec::new(), self.single("items")?)
        };
        if draft >= Draft::V6 {
            node.contains = self.single("contains")?;
        }
        if draft >= Draft::V2019_09 {
            node.unevaluated_items = self.single("unevaluatedItems")?;
        }
        Ok(())
    }

    fn schema(&self) -> Located<'a> {
        self.found[self.current].0
    }

    fn single(&mut self, keyword: &str) -> Result<Option<Id>, String> {
        self.schema().value.get(keyword).map(|value| self.child(value, &[keyword])).transpose()
    }

    fn list(&mut self, keyword: &str) -> Result<Vec<Id>, String> {
        let values = self.schema().value[keyword].as_array().into_iter().flatten().enumerate();
        values.map(|(index, value)| self.child(value, &[keyword, &index.to_string()])).collect()
    }

    fn map(&mut self, keyword: &str) -> Result<BTreeMap<String, Id>, String> {
        let values = self.schema().value[keyword].as_object().into_iter().flatten();
        values
            .map(|(name, value)| Ok((name.clone(), self.child(value, &[keyword, name])?)))
            .collect()
    }

    fn child(&mut self, value: &'a Value, segments: &[&str]) -> Result<Id, String> {
        let mut location = self.found[self.current].1.clone();
        segments.iter().for_each(|segment| push_segment(&mut location, segment));
        self.add(self.resolver.child(self.schema(), value), location)
    }

    fn add(&mut self, schema: Located<'a>, location: String) -> Result<Id, String> {
        let id = *self.ids.entry(schema.value).or_insert(self.found.len());
        if id == SUBSCHEMAS_MAX {
            return Err(format!("it uses more than the limit of {SUBSCHEMAS_MAX} subschemas"));
        }
        if id == self.found.len() {
            self.found.push((schema, truncate(location)));
        }
        Ok(id)
    }
}

fn names(list: &Value) -> Result<BTreeSet<String>, String> {
    let names = list.as_array().into_iter().flatten().map(|name| name.as_str().map(str::to_owned));
    names.collect::<Option<_>>().ok_or_else(|| "a required name is not a string".to_owned())
}

/// The intersection of `enum` and `const`.
fn values(schema: &Value, draft: Draft) -> Option<Values> {
    let constant = schema.get("const").filter(|_| draft >= Draft::V6);
    let listed = schema["enum"].as_array().map(Vec::as_slice);
    let constant_key = constant.map(equality_key);
    let mut values = Values::default();
    for value in listed.or(constant.map(std::slice::from_ref))? {
        let key = equality_key(value);
        if constant_key.as_ref().is_some_and(|constant| *constant != key) {
            continue;
        }
        values.bytes += key.len();
        if let Value::String(string) = value {
            values.strings.insert(string.clone());
        } else {
            values.others.insert(key, value.clone());
        }
    }
    Some(values)
}
