//! Checks that the defaults of fields have the fields' types.

use super::document::Value;
use super::types::{Id, Primitive, Type, Types};

/// Limit of the work for one document. Nested unions of records can need exponential time.
const STEPS_MAX: usize = 2_000_000;

/// Checks triples of field name, type and default.
pub(super) fn check(types: &Types, defaults: &[(String, Id, Value)]) -> Result<(), String> {
    let mut checker = Checker { types, steps: 0 };
    for (name, id, default) in defaults {
        let is_valid = checker.is_valid(*id, default);
        if checker.steps > STEPS_MAX {
            return Err(format!("checking the defaults takes more than {STEPS_MAX} steps"));
        }
        if !is_valid {
            let expected = types[*id].label();
            return Err(format!("the default of field {name:?} is not a valid {expected:?}"));
        }
    }
    Ok(())
}

struct Checker<'a> {
    types: &'a Types,
    steps: usize,
}

impl Checker<'_> {
    fn is_valid(&mut self, id: Id, value: &Value) -> bool {
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return false;
        }
        match &self.types[id] {
            Type::Primitive(primitive) => value.scalar().is_some_and(|v| is_a(*primitive, v)),
            // Confluent checks neither the symbol nor the length.
            Type::Enum(..) | Type::Fixed(..) => value.as_str().is_some(),
            Type::Array(item) => {
                value.items().is_some_and(|items| items.iter().all(|v| self.is_valid(*item, v)))
            }
            Type::Map(item) => value
                .members()
                .is_some_and(|members| members.iter().all(|(_, v)| self.is_valid(*item, v))),
            Type::Union(union) => union.branches.iter().any(|id| self.is_valid(*id, value)),
            Type::Record(_, record) => value.members().is_some_and(|members| {
                self.steps += record.fields.len() + members.len();
                let mut missing =
                    record.fields.iter().filter(|field| field.default.is_none()).count();
                let are_valid = members.iter().all(|(name, member)| {
                    record.positions.get(name).is_none_or(|position| {
                        let field = &record.fields[*position];
                        missing -= usize::from(field.default.is_none());
                        self.is_valid(field.id, member)
                    })
                });
                are_valid && missing == 0
            }),
        }
    }
}

fn is_a(primitive: Primitive, value: &serde_json::Value) -> bool {
    match primitive {
        Primitive::Null => value.is_null(),
        Primitive::Boolean => value.is_boolean(),
        Primitive::Int => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
        Primitive::Long => value.is_i64(),
        // "NaN" and "Infinity" can only be written as strings.
        Primitive::Float | Primitive::Double => {
            value.is_number()
                || value.as_str().is_some_and(|s| s.len() <= 32 && s.parse::<f64>().is_ok())
        }
        Primitive::Bytes | Primitive::String => value.is_string(),
    }
}
