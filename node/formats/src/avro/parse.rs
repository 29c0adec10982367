//! Builds the type graph from schema documents, and checks the specification's rules.

use std::collections::{BTreeMap, BTreeSet};

use super::decimal::{self, Decimals};
use super::defaults;
use super::document::Value;
use super::types::{self, Enum, Field, Id, Name, Primitive, Record, Type, Types, Union};
use crate::binary::NAME_BYTES_MAX;
use crate::limits::DEPTH_MAX;

pub(super) struct Parser {
    types: Types,
    decimals: Decimals,
    named: BTreeMap<String, Id>,
    /// The first id of the current document.
    first: Id,
    /// Field name, type and default. Checked last, because a default can be of an enclosing record.
    defaults: Vec<(String, Id, Value)>,
}

impl Default for Parser {
    fn default() -> Self {
        let types = Primitive::ALL.into_iter().map(Type::Primitive).collect();
        Self {
            types,
            decimals: Decimals::new(),
            named: BTreeMap::new(),
            first: 0,
            defaults: Vec::new(),
        }
    }
}

impl Parser {
    /// Adds a document, which can use the named types of earlier ones.
    pub(super) fn add(&mut self, document: &Value) -> Result<Id, String> {
        self.defaults.clear();
        self.first = self.types.len();
        self.schema(document, "", 0)
    }

    /// Checks the defaults of the last document.
    pub(super) fn check_defaults(&self) -> Result<(), String> {
        defaults::check(&self.types, &self.defaults)
    }

    pub(super) fn finish(self) -> (Types, Decimals) {
        (self.types, self.decimals)
    }

    fn push(&mut self, new: Type) -> Id {
        self.types.push(new);
        self.types.len() - 1
    }

    /// Adds a type that can be a decimal.
    fn push_binary(&mut self, new: Type, schema: &Value) -> Id {
        let id = self.push(new);
        self.decimals.extend(decimal::digits(schema).map(|digits| (id, digits)));
        id
    }

    fn schema(&mut self, schema: &Value, namespace: &str, depth: usize) -> Result<Id, String> {
        if depth > DEPTH_MAX {
            return Err(format!("types are nested more than {DEPTH_MAX} levels deep"));
        }
        if let Some(name) = schema.as_str() {
            return self.resolve(name, namespace);
        }
        if let Some(branches) = schema.items() {
            return self.union(branches, namespace, depth);
        }
        let kind = schema.text("type").ok_or(
            "a type must be a name, an array of types, or an object with a string \"type\"",
        )?;
        if let Some(id) = self.repeated(schema, kind, namespace) {
            return Ok(id);
        }
        let member = |key| schema.get(key).ok_or_else(|| format!("the {kind} has no {key:?}"));
        match kind {
            "array" => {
                let items = self.schema(member("items")?, namespace, depth + 1)?;
                Ok(self.push(Type::Array(items)))
            }
            "map" => {
                let values = self.schema(member("values")?, namespace, depth + 1)?;
                Ok(self.push(Type::Map(values)))
            }
            "record" | "error" => self.record(schema, namespace, depth),
            "enum" => {
                let name = self.define(schema, namespace)?;
                let body =
                    symbols(schema).map_err(|reason| format!("enum {:?}: {reason}", name.full))?;
                Ok(self.push(Type::Enum(name, body)))
            }
            "fixed" => {
                let name = self.define(schema, namespace)?;
                let size = member("size")?.scalar().and_then(serde_json::Value::as_u64);
                let size = size.filter(|size| i32::try_from(*size).is_ok()).ok_or_else(|| {
                    format!("the size of {:?} must be an integer from 0 to {}", name.full, i32::MAX)
                })?;
                Ok(self.push_binary(Type::Fixed(name, size), schema))
            }
            "bytes" if decimal::digits(schema).is_some() => {
                Ok(self.push_binary(Type::Primitive(Primitive::Bytes), schema))
            }
            name => self.resolve(name, namespace),
        }
    }

    fn resolve(&self, name: &str, namespace: &str) -> Result<Id, String> {
        Primitive::id(name)
            .or_else(|| self.named.get(&types::join(types::split(name, namespace))).copied())
            // Avro's Java parser also finds the types without a namespace.
            .or_else(|| self.named.get(name).copied())
            .ok_or_else(|| format!("unknown type {name:?}; define it first or add a reference"))
    }

    /// Finds the enum or fixed type of an earlier document that `schema` defines again, as Avro's
    /// Java parser allows.
    fn repeated(&self, schema: &Value, kind: &str, enclosing: &str) -> Option<Id> {
        let id = *self.named.get(&types::join(types::defined_name(schema, enclosing)))?;
        let is_same = match (kind, self.types[..self.first].get(id)?) {
            ("enum", Type::Enum(_, body)) => strings(schema, "symbols").ok()? == body.symbols,
            ("fixed", Type::Fixed(_, size)) => schema.get("size")?.scalar()?.as_u64()? == *size,
            _ => false,
        };
        is_same.then_some(id)
    }

    /// Assigns the next id to the name of a definition. The caller pushes the type.
    fn define(&mut self, schema: &Value, enclosing: &str) -> Result<Name, String> {
        schema.text("name").ok_or("a record, enum or fixed type needs a string \"name\"")?;
        // Unlike Confluent 8, this accepts any namespace: connectors put hyphens in them.
        let (namespace, simple) = types::defined_name(schema, enclosing);
        check_name(simple)?;
        let full = types::join((namespace, simple));
        if full.len() > NAME_BYTES_MAX {
            return Err(format!("the full name of {simple:?} exceeds {NAME_BYTES_MAX} bytes"));
        }
        if Primitive::id(&full).is_some()
            || self.named.insert(full.clone(), self.types.len()).is_some()
        {
            return Err(format!("type {full:?} is already defined"));
        }
        let aliases = strings(schema, "aliases")?;
        let aliases = aliases.iter().map(|alias| types::relative(alias, namespace).to_owned());
        Ok(Name { full, aliases: aliases.collect() })
    }

    fn union(&mut self, branches: &[Value], namespace: &str, depth: usize) -> Result<Id, String> {
        let mut union = Union::default();
        for branch in branches {
            if branch.items().is_some() {
                return Err("a union cannot directly contain a union".to_owned());
            }
            let id = self.schema(branch, namespace, depth + 1)?;
            let label = self.types[id].label();
            if union.by_label.insert(label.to_owned(), id).is_some() {
                return Err(format!("the union contains {label:?} twice"));
            }
            union.branches.push(id);
        }
        Ok(self.push(Type::Union(union)))
    }

    fn record(&mut self, schema: &Value, enclosing: &str, depth: usize) -> Result<Id, String> {
        let name = self.define(schema, enclosing)?;
        let (namespace, _) = types::defined_name(schema, enclosing);
        let id = self.push(Type::Record(name.clone(), Record::default()));
        let fields = schema.get("fields").and_then(Value::items);
        let fields =
            fields.ok_or_else(|| format!("record {:?} needs an array \"fields\"", name.full))?;
        let mut record = Record::default();
        for field in fields {
            let field_name = field
                .text("name")
                .ok_or_else(|| format!("a field of {:?} has no string \"name\"", name.full))?;
            check_name(field_name)?;
            if record.positions.insert(field_name.to_owned(), record.fields.len()).is_some() {
                return Err(format!("record {:?} has two fields {field_name:?}", name.full));
            }
            let parsed = self.field(field_name, field, namespace, depth);
            // Only the innermost field is named, which keeps the message short.
            record.fields.push(parsed.map_err(|reason| {
                if reason.starts_with("field ") {
                    reason
                } else {
                    format!("field {field_name:?} of {:?}: {reason}", name.full)
                }
            })?);
        }
        self.types[id] = Type::Record(name, record);
        Ok(id)
    }

    fn field(
        &mut self,
        name: &str,
        field: &Value,
        namespace: &str,
        depth: usize,
    ) -> Result<Field, String> {
        let id =
            self.schema(field.get("type").ok_or("\"type\" is missing")?, namespace, depth + 1)?;
        if let Some(order) = field.get("order") {
            let order = order.as_str().unwrap_or_default().to_ascii_lowercase();
            if !["ascending", "descending", "ignore"].contains(&order.as_str()) {
                return Err("\"order\" must be ascending, descending or ignore".to_owned());
            }
        }
        let default = field.get("default");
        self.defaults.extend(default.map(|default| (name.to_owned(), id, default.clone())));
        let aliases = strings(field, "aliases")?;
        let default = default.and_then(|default| serde_json::to_string(default).ok());
        Ok(Field { name: name.to_owned(), aliases, id, default })
    }
}

fn symbols(schema: &Value) -> Result<Enum, String> {
    schema.get("symbols").ok_or("\"symbols\" is missing")?;
    let symbols = strings(schema, "symbols")?;
    let mut symbol_set = BTreeSet::new();
    for symbol in &symbols {
        check_name(symbol)?;
        if !symbol_set.insert(symbol.clone()) {
            return Err(format!("symbol {symbol:?} is listed twice"));
        }
    }
    let default = schema.text("default");
    if let Some(default) = default.filter(|default| !symbol_set.contains(*default)) {
        return Err(format!("the default {default:?} is not one of its symbols"));
    }
    Ok(Enum { symbols, symbol_set, has_default: default.is_some() })
}

/// The strings of an optional array member.
fn strings(object: &Value, key: &str) -> Result<Vec<String>, String> {
    let Some(member) = object.get(key) else { return Ok(Vec::new()) };
    member
        .items()
        .and_then(|items| items.iter().map(|item| item.as_str().map(str::to_owned)).collect())
        .ok_or_else(|| format!("{key:?} must be an array of strings"))
}

/// Accepts the letters of all scripts, as Avro's Java parser does.
fn check_name(name: &str) -> Result<(), String> {
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("a name exceeds {NAME_BYTES_MAX} bytes"));
    }
    if name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || c == '_')
    {
        return Ok(());
    }
    Err(format!("invalid name {name:?}; use letters, digits (not first) and underscores"))
}
