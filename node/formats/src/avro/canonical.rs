//! Prints a valid schema in the member order of Avro's Java library, as Confluent does.
//!
//! This is not the specification's Parsing Canonical Form, which drops defaults and docs.

use std::collections::BTreeSet;

use super::document::Value;
use super::types::{self, Primitive};

type Members = Vec<(String, Value)>;

/// Members that are never custom properties of a type. Types that do not use them drop them.
const RESERVED: [&str; 10] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "type", "values"];

/// The compact text. `is_sorted` also sorts custom properties, aliases and the members of defaults.
pub(super) fn text(document: &Value, is_sorted: bool) -> String {
    serde_json::to_string(&Printer { is_sorted }.schema(document, ""))
        .expect("all keys are strings")
}

struct Printer {
    is_sorted: bool,
}

impl Printer {
    fn schema(&self, schema: &Value, namespace: &str) -> Value {
        if let Some(branches) = schema.items() {
            return Value::Array(branches.iter().map(|b| self.schema(b, namespace)).collect());
        }
        if let Some(name) = schema.as_str() {
            return Value::string(types::relative(name, namespace));
        }
        let kind = schema.text("type").unwrap_or_default();
        let mut members = vec![member("type", Value::string(kind))];
        match kind {
            "record" | "error" | "enum" | "fixed" => {
                self.named(schema, kind, namespace, &mut members);
            }
            "array" | "map" => {
                let key = if kind == "array" { "items" } else { "values" };
                members.extend(schema.get(key).map(|v| member(key, self.schema(v, namespace))));
                members.extend(self.properties(schema, &RESERVED));
            }
            _ if Primitive::id(kind).is_some() => {
                members.extend(self.properties(schema, &RESERVED));
                if members.len() == 1 {
                    return Value::string(kind);
                }
            }
            name => return Value::string(types::relative(name, namespace)),
        }
        Value::Object(members)
    }

    fn named(&self, schema: &Value, kind: &str, enclosing: &str, members: &mut Members) {
        let (namespace, simple) = types::defined_name(schema, enclosing);
        members.push(member("name", Value::string(simple)));
        if namespace != enclosing {
            members.push(member("namespace", Value::string(namespace)));
        }
        members.extend(schema.text("doc").map(|doc| member("doc", Value::string(doc))));
        let own: &[&str] = match kind {
            "enum" => &["symbols", "default"],
            "fixed" => &["size"],
            _ => &["fields"],
        };
        for key in own {
            members.extend(schema.get(key).map(|value| match value.items() {
                Some(fields) if *key == "fields" => {
                    let fields = fields.iter().map(|field| self.field(field, namespace));
                    member(key, Value::Array(fields.collect()))
                }
                Some(_) | None => member(key, value.clone()),
            }));
        }
        let reserved = [RESERVED.as_slice(), own].concat();
        members.extend(self.properties(schema, &reserved));
        members.extend(self.aliases(schema, Some(namespace)));
    }

    fn field(&self, field: &Value, namespace: &str) -> Value {
        let order = field.text("order").map(str::to_ascii_lowercase).filter(|o| o != "ascending");
        let standard = [
            ("name", field.get("name").cloned()),
            ("type", field.get("type").map(|schema| self.schema(schema, namespace))),
            ("doc", field.text("doc").map(Value::string)),
            ("default", field.get("default").map(|default| self.copy(default))),
            ("order", order.as_deref().map(Value::string)),
        ];
        let mut members: Members =
            standard.into_iter().filter_map(|(key, value)| Some(member(key, value?))).collect();
        members.extend(self.aliases(field, None));
        let reserved = ["name", "type", "doc", "default", "order", "aliases"];
        members.extend(self.properties(field, &reserved));
        Value::Object(members)
    }

    /// The aliases of a type in `namespace`, or of a field.
    fn aliases(&self, object: &Value, namespace: Option<&str>) -> Option<(String, Value)> {
        let mut seen = BTreeSet::new();
        let mut aliases: Vec<&str> = (object.get("aliases")?.items()?.iter())
            .filter_map(Value::as_str)
            .map(|alias| namespace.map_or(alias, |namespace| types::relative(alias, namespace)))
            .filter(|alias| seen.insert(*alias))
            .collect();
        if self.is_sorted {
            aliases.sort_unstable();
        }
        let aliases: Vec<Value> = aliases.into_iter().map(Value::string).collect();
        (!aliases.is_empty()).then(|| member("aliases", Value::Array(aliases)))
    }

    fn properties(&self, object: &Value, reserved: &[&str]) -> Members {
        let mut properties: Members = (object.members().unwrap_or_default().iter())
            .filter(|(key, _)| !reserved.contains(&key.as_str()))
            .map(|(key, value)| member(key, self.copy(value)))
            .collect();
        if self.is_sorted {
            properties.sort_by(|a, b| a.0.cmp(&b.0));
        }
        properties
    }

    fn copy(&self, value: &Value) -> Value {
        let mut value = value.clone();
        if self.is_sorted {
            value.sort();
        }
        value
    }
}

fn member(key: &str, value: Value) -> (String, Value) {
    (key.to_owned(), value)
}
