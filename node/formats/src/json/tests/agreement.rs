//! Checks that validation agrees with `boon` on the original schema.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::{DRAFT_7, DRAFT_2020};
use crate::{Format, Schema};

fn name() -> impl Strategy<Value = String> {
    select(&["a", "b", "ab"][..]).prop_map(str::to_owned)
}

fn value() -> impl Strategy<Value = Value> {
    let scalars = json!([null, true, 0, 1, 1.0, 2.5, -2, "", "a", "éb", "2020-01-01"]);
    select(scalars.as_array().unwrap().clone()).prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((name(), inner), 0..4).prop_map(Value::from_iter),
        ]
    })
}

fn schema() -> impl Strategy<Value = Value> {
    let leaves = json!([
        true, false, {"type": "integer"}, {"type": ["string", "null"]}, {"type": "object"},
        {"const": "a"}, {"enum": [1, "a", null, [0], {}]}, {"minimum": 1}, {"exclusiveMaximum": 1},
        {"multipleOf": 2}, {"maxLength": 2}, {"pattern": "^\\w"}, {"format": "date"},
        {"minItems": 2}, {"uniqueItems": true}, {"maxProperties": 1}, {"required": ["a"]},
        {"required": ["b", "ab"]}, {"dependencies": {"a": ["b"]}},
        {"contains": {"type": "string"}, "minContains": 0, "maxContains": 1}, {"const": 1},
        {"properties": {"a": {"const": 1}}}, {"properties": {"b": {"$ref": "#"}}},
    ]);
    select(leaves.as_array().unwrap().clone()).prop_recursive(3, 24, 3, |inner| {
        let single = [
            "not",
            "if",
            "then",
            "else",
            "items",
            "contains",
            "propertyNames",
            "additionalProperties",
            "unevaluatedProperties",
            "unevaluatedItems",
        ];
        let list = prop::collection::vec(inner.clone(), 1..4).prop_map(Value::from);
        let map = prop::collection::vec((name(), inner.clone()), 1..3).prop_map(Value::from_iter);
        let keyword = prop_oneof![
            (select(single.to_vec()), inner.clone()),
            (select(vec!["allOf", "anyOf", "oneOf", "prefixItems"]), list),
            (select(vec!["properties", "patternProperties", "dependencies"]), map),
        ];
        (inner, prop::collection::vec(keyword, 1..4)).prop_map(|(base, keywords)| {
            let mut members = base.as_object().cloned().unwrap_or_default();
            members.extend(keywords.into_iter().map(|(name, value)| (name.to_owned(), value)));
            Value::Object(members)
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn validation_agrees_with_the_library(
        mut schema in schema(),
        is_2020: bool,
        values in prop::collection::vec(value(), 30),
    ) {
        if schema.is_object() {
            schema["$schema"] = if is_2020 { DRAFT_2020 } else { DRAFT_7 }.into();
        }
        let parsed = Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap();
        if parsed.obstacle().is_some_and(|reason| reason.contains("apply to a nested value")) {
            return Ok(());
        }
        prop_assert_eq!(parsed.can_validate(&parsed), []);
        prop_assert_eq!(parsed.can_read(&parsed), []);
        let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
        compiler.set_default_draft(boon::Draft::V7);
        compiler.add_resource("schema:test", schema).unwrap();
        let index = compiler.compile("schema:test", &mut schemas).unwrap();
        for value in values {
            let found = super::validate(&parsed, &value);
            let expected = schemas.validate(&value, index).is_ok();
            prop_assert_eq!(found.is_ok(), expected, "{} {:?}", value, found);
        }
    }
}
