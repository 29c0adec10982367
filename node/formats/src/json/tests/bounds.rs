//! Tests of the limits on time, memory and stack.

use serde_json::{Map, Value, json};

use super::{DRAFT_2020, accepts, obstacle, parse, refusal, validate};
use crate::limits::{ERROR_BYTES_MAX, SCHEMA_BYTES_MAX};
use crate::{BatchBudget, Dependency, Format, JsonValue, Schema};

/// A schema of `count` definitions, each made from a reference to the next.
fn chain(count: usize, define: impl Fn(Value) -> Value) -> Value {
    let link = |index: usize| json!({"$ref": format!("#/definitions/{index}")});
    let mut definitions: Map<_, _> =
        (0..count).map(|index| (index.to_string(), define(link(index + 1)))).collect();
    definitions.insert(count.to_string(), json!({"type": "integer"}));
    json!({"$ref": "#/definitions/0", "definitions": definitions})
}

fn nest(depth: usize, innermost: Value, wrap: impl Fn(Value) -> Value) -> Value {
    (0..depth).fold(innermost, |inner, _| wrap(inner))
}

/// Runs `test` on the stack of a Tokio worker.
fn on_worker_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(2 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn oversized_schemas_are_refused() {
    assert!(refusal(&json!({"title": "a".repeat(SCHEMA_BYTES_MAX)})).contains("limit is 1048576"));
    assert!(refusal(&nest(64, json!({}), |a| json!({"items": a}))).contains("limit of 64"));
    assert!(refusal(&json!({"items": vec![true; 100_000]})).contains("limit of 100000"));
    assert!(refusal(&json!({"$id": "a".repeat(3000)})).contains("limit of 2048"));
    let text = json!({"title": "a".repeat(900_000)}).to_string();
    for (text, count, limit) in [("{}", 257, "limit is 256"), (&text, 5, "limit is 4194304")] {
        let dependencies = vec![Dependency { name: "a", text }; count];
        assert!(Schema::parse(Format::Json, "{}", &dependencies).unwrap_err().0.contains(limit));
    }
}

#[test]
fn schemas_that_multiply_work_are_not_enforced() {
    let this = json!({"$ref": "#"});
    let next = json!({"properties": {"next": this}});
    for (schema, expected) in [
        (this.clone(), "refers to itself"),
        (json!({"anyOf": [{"type": "null"}, this]}), "refers to itself"),
        (chain(5000, |next| next), "limit of 64"),
        (chain(20, |next| json!({"anyOf": [next, next]})), "4096 subschemas apply to one value"),
        (json!({"allOf": [next, next]}), "4096 subschemas apply to a nested value"),
        (json!({"items": this, "contains": this}), "apply to a nested value"),
        (chain(40, |a| json!({"anyOf": [{"items": a}, {"items": a}]})), "apply to a nested value"),
    ] {
        assert!(obstacle(&schema).contains(expected), "{}", obstacle(&schema));
        let stored = parse(&schema);
        assert_eq!(stored.can_read(&stored), [], "{expected}");
    }
}

#[test]
fn a_comparison_stops_matching_names_at_its_limit() {
    // Invalid patterns are not compiled, so nothing else limits their number.
    let names: Value = (0..50_000).map(|index| (format!("({index}"), true)).collect();
    let reader = parse(&json!({"patternProperties": names}));
    assert_ne!(reader.can_read(&parse(&json!({"properties": names}))), []);
}

#[test]
fn large_patterns_are_not_enforced() {
    assert!(obstacle(&json!({"pattern": r"\s".repeat(3000)})).contains("limit of 4096"));
    assert!(obstacle(&json!({"pattern": "(a{1000}){1000}"})).contains("250000 states"));
    assert!(obstacle(&json!({"pattern": format!("(?i){}", "[a]".repeat(200))})).contains("32 MiB"));
}

#[test]
fn branching_that_registration_misses_reaches_the_step_limit() {
    let this = json!({"$ref": "#"});
    let mut schema = json!({"patternProperties": {"a": this, "^a": this}});
    let value = nest(50, json!({}), |inner| json!({"a": inner}));
    for _ in ["without other keywords", "with one"] {
        assert!(validate(&parse(&schema), &value).unwrap_err().reason.contains("steps"));
        schema["maxProperties"] = 1.into();
    }
}

#[test]
fn a_tagged_recursive_union_works_at_any_depth() {
    on_worker_stack(|| {
        let operation = |name| {
            json!({
                "type": "object", "required": ["op", "arg"],
                "properties": {"arg": {"$ref": "#"}, "op": {"const": name}},
            })
        };
        let schema =
            parse(&json!({"oneOf": [operation("abs"), operation("neg"), {"type": "number"}]}));
        let value = |innermost| nest(99, innermost, |inner| json!({"arg": inner, "op": "neg"}));
        assert_eq!(validate(&schema, &value(json!(1))), Ok(()));
        let violation = validate(&schema, &value(json!({"op": "abs"}))).unwrap_err();
        assert_eq!(violation.path, "/arg".repeat(100));
    });
}

#[test]
fn a_long_draft_url_is_not_searched_for_each_subschema() {
    let url = "json-schema.org/draf".repeat(40_000);
    assert!(accepts(&json!({"$schema": url, "items": vec![json!({}); 20_000]}), &json!([])));
}

#[test]
fn deep_recursion_does_not_overflow_the_stack() {
    on_worker_stack(|| {
        let value = |depth| nest(depth, json!({}), |inner| json!({"a": inner}));
        let mut object = json!({"properties": {"a": {"$ref": "#"}}});
        for _ in ["without other keywords", "with one"] {
            assert!(accepts(&object, &value(99)));
            let schema = parse(&nest(20, object.clone(), |inner| json!({"anyOf": [inner]})));
            assert!(validate(&schema, &value(99)).unwrap_err().reason.contains("too deeply"));
            object["maxProperties"] = 1.into();
        }
        let long = parse(&chain(2000, |next| json!({"items": next})));
        assert_eq!(long.can_read(&long), []);
    });
}

#[test]
fn a_large_schema_works() {
    let fields = |next: Value| {
        let fields = (0..20).map(|index| (format!("field{index}"), json!({"type": "string"})));
        let fields: Value = fields.chain([("next".into(), next)]).collect();
        json!({"type": "object", "properties": fields})
    };
    let schema = parse(&chain(300, fields));
    let violation = validate(&schema, &json!({"next": {"field7": 7}})).unwrap_err();
    assert_eq!(violation.path, "/next/field7");
    assert_eq!(schema.can_read(&parse(&chain(300, fields))), []);
}

#[test]
fn unique_items_handles_arrays_that_differ_only_in_nesting() {
    let bit =
        |index: usize, bit: usize| if index >> bit & 1 == 0 { json!([]) } else { json!([[]]) };
    let item = |index| (0..14).map(|position| bit(index, position)).collect::<Value>();
    let schema = json!({"uniqueItems": true});
    assert!(accepts(&schema, &(0..1 << 14).map(item).collect()));
    assert!(!accepts(&schema, &json!([[1, {"a": 0}], [1.0, {"a": -0.0}]])));
    assert!(accepts(&schema, &json!([u64::MAX, u64::MAX - 1, "1", 1])));
}

#[test]
fn violations_in_large_messages_are_located_and_short() {
    let schema = parse(&json!({"items": {"required": ["a"], "additionalProperties": false}}));
    assert_eq!(validate(&schema, &json!(vec![json!({}); 300_000])).unwrap_err().path, "/0/a");
    let violation = validate(&schema, &json!([{"é".repeat(100_000): 1}])).unwrap_err();
    assert!(violation.path.len().max(violation.reason.len()) <= ERROR_BYTES_MAX);
}

fn reaches_step_limit(schema: &Value, value: &Value) -> bool {
    validate(&parse(schema), value).is_err_and(|violation| violation.reason.contains("steps"))
}

/// Validates `count` copies of a value as one batch.
fn validate_batch(schema: &Value, value: &Value, count: usize) -> Result<(), String> {
    let (schema, mut budget) = (parse(schema), BatchBudget::default());
    let value = JsonValue::parse(value.to_string().as_bytes()).unwrap();
    (0..count).try_for_each(|_| schema.validate_json(&value, &mut budget)).map_err(|it| it.reason)
}

#[test]
fn a_pattern_is_charged_for_the_states_that_can_be_active_at_once() {
    let text = json!("ab".repeat(1000));
    for pattern in
        ["[ab]*a[ab]{15000}c", "^[ab]*a[ab]{5000}c", "^(?:a|ab?){2000}c", "(?:^|a)[ab]{5000}c"]
    {
        assert!(reaches_step_limit(&json!({"pattern": pattern}), &text), "{pattern}");
    }
    for (pattern, text) in [
        (r"\w{1,255}", "a".repeat(255)),
        (r"^\w{1,255}$", "a".repeat(255)),
        (r"^\S(.|\n){0,1000}$", "a".repeat(1000)),
        (r"^[\w.]{1,64}@[\w.]{1,255}\.[a-z]{2,63}$", "a".repeat(60) + "@example.test"),
        ("^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$", "a".repeat(4000)),
    ] {
        assert!(
            accepts(&json!({"items": {"pattern": pattern}}), &json!(vec![text; 500])),
            "{pattern}"
        );
    }
}

#[test]
fn the_steps_of_a_large_message_are_capped() {
    let schema = json!({"pattern": "a{1,400}"});
    assert!(accepts(&schema, &json!("a".repeat(500_000))));
    assert!(reaches_step_limit(&schema, &json!("a".repeat(1 << 20))));
}

#[test]
fn the_messages_of_a_batch_share_their_extra_steps() {
    let mut types = vec![json!({"type": "null"}); 3999];
    types.push(json!(true));
    let union = json!({"anyOf": types});
    assert!(validate_batch(&union, &json!(1), 3000).unwrap_err().contains("smaller batches"));

    let event = |index| json!({"properties": {"id": {}, "type": {"const": format!("e{index}")}}});
    let mut events =
        json!({"$schema": DRAFT_2020, "oneOf": (0..500).map(event).collect::<Value>()});
    let value = json!({"id": 1, "type": "e499"});
    assert_eq!(validate_batch(&events, &value, 5000), Ok(()));
    events["unevaluatedProperties"] = false.into();
    assert_eq!(validate_batch(&events, &value, 100), Ok(()));
}

#[test]
fn a_renewed_budget_asks_for_a_yield_only_after_much_work() {
    let mut types = vec![json!({"type": "null"}); 3999];
    types.push(json!(true));
    let (schema, mut budget) = (parse(&json!({"anyOf": types})), BatchBudget::default());
    let value = JsonValue::parse(b"1").unwrap();
    let yields = (0..1000).filter(|_| {
        schema.validate_json(&value, &mut budget).unwrap();
        budget.renew()
    });
    assert!((5..50).contains(&yields.count()));
}

#[test]
fn tracking_unevaluated_members_and_items_is_charged() {
    let types = vec![json!({"items": true, "additionalProperties": true}); 200];
    let members: Value = (0..2000).map(|index| (index.to_string(), 0)).collect();
    for (keyword, value) in
        [("unevaluatedProperties", members), ("unevaluatedItems", json!(vec![0; 2000]))]
    {
        let mut schema = json!({"$schema": DRAFT_2020, "anyOf": types, "minProperties": 1});
        assert!(accepts(&schema, &value));
        schema[keyword] = json!({});
        assert!(reaches_step_limit(&schema, &value), "{keyword}");
    }
}

#[test]
fn the_memory_of_a_schema_includes_patterns_and_is_limited() {
    assert!(parse(&json!({"pattern": "a"})).bytes() < 32 << 10);
    let pattern = |index: usize| json!({"pattern": format!("a{{30000}}{index}")});
    let largest = parse(&json!({"items": (0..16).map(pattern).collect::<Value>()}));
    assert!(largest.bytes() > 64 << 20);
    let deep = |index: usize| nest(50, index.into(), |inner| json!({"": inner}));
    assert!(refusal(&json!({"enum": (0..4000).map(deep).collect::<Value>()})).contains("128 MiB"));
}
