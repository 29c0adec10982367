//! Tests of the compatibility rules.

use serde_json::{Value, json};

use crate::{Dependency, Format, Incompatibility, Schema};

fn compare(writer: &Value, reader: &Value) -> Vec<Incompatibility> {
    let parse = |schema: &Value| Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap();
    parse(reader).can_read(&parse(writer))
}

/// Each case has a writer, a reader, and the kind of the first incompatibility in that direction
/// and in the other; an empty kind means compatible.
fn check(cases: &Value) {
    for case in cases.as_array().unwrap() {
        for (writer, reader, expected) in [(0, 1, 2), (1, 0, 3)] {
            let found = compare(&case[writer], &case[reader]);
            assert_eq!(case[expected], found.first().map_or("", |first| first.kind), "{case}");
        }
    }
}

fn closed(properties: &Value) -> Value {
    json!({"type": "object", "properties": properties, "additionalProperties": false})
}

#[test]
fn types_and_scalars_may_only_widen() {
    let string = json!({"type": "string"});
    check(&json!([
        [string, {"type": "string", "title": "Name"}, "", ""],
        [string, {}, "", "TYPE_CHANGED"],
        [false, string, "", "TYPE_CHANGED"],
        [string, {"type": "boolean"}, "TYPE_CHANGED", "TYPE_CHANGED"],
        [{"type": "integer"}, {"type": "number"}, "", "TYPE_NARROWED"],
        [{"maxLength": 3}, string, "", "MAX_LENGTH_ADDED"],
        [{"maximum": 3}, {"maximum": 4}, "", "MAXIMUM_DECREASED"],
        [{"exclusiveMinimum": 3}, {"exclusiveMinimum": 2}, "", "EXCLUSIVE_MINIMUM_INCREASED"],
        [{"multipleOf": 0.3}, {"multipleOf": 0.1}, "", "MULTIPLE_OF_EXPANDED"],
        [{"multipleOf": 2}, {"multipleOf": 3}, "MULTIPLE_OF_CHANGED", "MULTIPLE_OF_CHANGED"],
        [{"pattern": "a"}, string, "", "PATTERN_ADDED"],
        [{"pattern": "a"}, {"pattern": "b"}, "PATTERN_CHANGED", "PATTERN_CHANGED"],
        [{"enum": ["a", 1]}, {"enum": [1.0, "b", "a"]}, "", "ENUM_ARRAY_NARROWED"],
        [{"const": 1}, {"const": 2}, "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED"],
    ]));
}

#[test]
fn properties_follow_the_content_model() {
    let (int, none) = (json!({"type": "integer"}), json!({}));
    let required = |schema: &Value| {
        let mut object = closed(&json!({"a": schema}));
        object["required"] = json!(["a"]);
        object
    };
    let removed = "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL";
    let rest = json!({"additionalProperties": {"type": "number"}});
    check(&json!([
        [
            {"properties": {"a": int}}, {"type": "object"},
            "", "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"
        ],
        [{"properties": {"a": {}}}, {"type": "object"}, "", ""],
        [closed(&none), closed(&json!({"a": int})), "", removed],
        [closed(&none), required(&int), "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", removed],
        [closed(&none), required(&json!({"default": 1})), "", removed],
        [required(&int), closed(&json!({"a": int})), "", "REQUIRED_ATTRIBUTE_ADDED"],
        [{"required": ["a"]}, {"type": "object"}, "", ""],
        [closed(&none), {"type": "object"}, "", "ADDITIONAL_PROPERTIES_REMOVED"],
        [rest, {"type": "object"}, "", "ADDITIONAL_PROPERTIES_NARROWED"],
        [
            closed(&json!({"a": int})), rest,
            "", "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
        ],
        [
            {"properties": {"ab": {}}}, {"patternProperties": {"^a": int}},
            "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", ""
        ],
        [
            {"dependencies": {"a": ["b", "c"]}}, {"dependencies": {"a": ["b"]}},
            "", "DEPENDENCY_ARRAY_EXTENDED"
        ],
        [{"dependencies": {"a": rest}}, {"type": "object"}, "", "DEPENDENCY_SCHEMA_ADDED"],
    ]));
}

#[test]
fn items_follow_the_content_model() {
    let (int, array) = (json!({"type": "integer"}), json!({"type": "array"}));
    let tuple = |length, rest: Value| json!({"items": vec![&int; length], "additionalItems": rest});
    check(&json!([
        [{"items": int}, array, "", "SCHEMA_ADDED"],
        [{"items": int}, {"items": {"type": "number"}}, "", "TYPE_NARROWED"],
        [{"uniqueItems": true}, array, "", "UNIQUE_ITEMS_ADDED"],
        [{"minItems": 2}, {"minItems": 1}, "", "MIN_ITEMS_INCREASED"],
        [tuple(2, json!(true)), tuple(1, json!(true)), "", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"],
        [
            tuple(1, json!(false)), tuple(2, json!(false)),
            "", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"
        ],
        [tuple(1, json!(false)), tuple(1, json!(true)), "", "ADDITIONAL_ITEMS_REMOVED"],
        [tuple(1, int.clone()), tuple(2, int.clone()), "", ""],
        [{"items": int}, tuple(1, json!(true)), "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "SCHEMA_ADDED"],
        [
            tuple(1, json!(false)), {"items": int},
            "SCHEMA_ADDED", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"
        ],
    ]));
}

#[test]
fn unions_may_grow_and_intersections_may_shrink() {
    let (int, string, nil) =
        (json!({"type": "integer"}), json!({"type": "string"}), json!({"type": "null"}));
    check(&json!([
        [string, {"type": ["null", "string"]}, "", "TYPE_CHANGED"],
        [string, {"oneOf": [string]}, "", ""],
        [{"oneOf": [int, string]}, {"oneOf": [nil, string, int]}, "", "SUM_TYPE_NARROWED"],
        [{"oneOf": [int, string]}, {"anyOf": [string, int]}, "", "COMBINED_TYPE_CHANGED"],
        [
            {"anyOf": [int, nil]}, {"type": ["null", "number"]},
            "", "COMBINED_TYPE_SUBSCHEMAS_CHANGED"
        ],
        [{"allOf": [string, {"maxLength": 1}]}, {"allOf": [string]}, "", "PRODUCT_TYPE_EXTENDED"],
        [{"type": "string", "enum": ["a"]}, string, "", "TYPE_CHANGED"],
        [{"not": {"type": "number"}}, {"not": int}, "", "NOT_TYPE_EXTENDED"],
    ]));
}

#[test]
fn a_change_within_recursion_and_unions_is_located() {
    let list = |kind: &str| {
        let next = json!({"oneOf": [{"type": "null"}, {"$ref": "#/definitions/item"}]});
        let item = closed(&json!({"next": next, "size": {"type": kind}}));
        json!({"properties": {"first": next}, "definitions": {"item": item}})
    };
    assert_eq!(compare(&list("integer"), &list("number")), []);
    let found = compare(&list("number"), &list("integer"));
    assert_eq!(
        found.last().unwrap().to_string(),
        "TYPE_NARROWED at \"#/properties/first/properties/size\": the writer has number, but the \
         reader expects integer"
    );
}

#[test]
fn a_change_in_a_dependency_is_found() {
    let parse = |text| {
        let dependencies = [Dependency { name: "id.json", text }];
        Schema::parse(Format::Json, r#"{"items":{"$ref":"id.json"}}"#, &dependencies).unwrap()
    };
    let found = parse(r#"{"type":"string"}"#).can_read(&parse(r#"{"type":"integer"}"#));
    assert_eq!((found[0].kind, found[0].path.as_str()), ("TYPE_CHANGED", "#/items"));
}

#[test]
fn work_and_output_are_bounded() {
    let union =
        |count| json!({"oneOf": (0..count).map(|n| json!({"const": n})).collect::<Value>()});
    assert_eq!(compare(&union(1000), &union(1001)), []);
    assert_eq!(compare(&union(2000), &union(2001))[0].kind, "SCHEMA_TOO_COMPLEX");
    let wide = closed(&(0..500).map(|n| (n.to_string(), true)).collect());
    assert_eq!(compare(&wide, &closed(&json!({}))).len(), 100);
}
