//! Tests of parsing and validation.

mod agreement;
mod bounds;
mod enforcement;
mod patterns;

use serde_json::{Value, json};

use crate::{Dependency, Format, Schema, Violation};

const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";
const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn parse(schema: &Value) -> Schema {
    Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap()
}

fn refusal(schema: &Value) -> String {
    Schema::parse(Format::Json, &schema.to_string(), &[]).map(drop).unwrap_err().0
}

/// The reason why a schema that is stored cannot be enforced.
fn obstacle(schema: &Value) -> String {
    parse(schema).obstacle().expect("the schema has an obstacle").to_owned()
}

fn validate(schema: &Schema, value: &Value) -> Result<(), Violation> {
    schema.validate(value.to_string().as_bytes())
}

fn accepts(schema: &Value, value: &Value) -> bool {
    validate(&parse(schema), value).is_ok()
}

#[test]
fn canonical_keeps_the_order_and_normalized_sorts() {
    let text = r#"{ "type": "object", "a b": [[], {}, 1.50], "a": {"z":1,"y":2} }"#;
    let text = format!("\u{feff}{}", text.replace(", ", ",\r\n"));
    let schema = Schema::parse(Format::Json, &text, &[]).unwrap();
    assert_eq!(schema.canonical(), r#"{"type":"object","a b":[[],{},1.50],"a":{"z":1,"y":2}}"#);
    assert_eq!(schema.normalized(), r#"{"a":{"y":2,"z":1},"a b":[[],{},1.50],"type":"object"}"#);
    assert_eq!(schema.serialized(), None);
}

#[test]
fn invalid_schemas_are_refused_with_their_location() {
    for (schema, expected) in [
        (json!("string"), "an object or a boolean"),
        (json!({"properties": {"a": {"type": "text"}}}), r##""#/properties/a": field "/type""##),
        (json!({"minLength": "1"}), "/minLength"),
        (json!({"required": [1]}), "not a string"),
        (json!({"$ref": "#/definitions/a"}), "does not exist"),
    ] {
        assert!(refusal(&schema).contains(expected), "{}", refusal(&schema));
    }
}

#[test]
fn drafts_have_their_own_meaning() {
    for url in
        ["http://json-schema.org/draft-04/schema#", "https://json-schema.org/draft-04/schema"]
    {
        let schema = json!({"$schema": url, "maximum": 3, "exclusiveMaximum": true});
        assert!(accepts(&schema, &json!(2)) && !accepts(&schema, &json!(3)));
    }
    let mut schema = json!({"$ref": "#/$defs/a", "$defs": {"a": true}, "type": "string"});
    assert!(accepts(&schema, &json!(1)), "draft 7 ignores the keywords beside $ref");
    schema["$schema"] = DRAFT_2020.into();
    assert!(!accepts(&schema, &json!(1)));
    assert!(!accepts(&json!({"format": "date"}), &json!("today")));
    assert!(accepts(&json!({"$schema": DRAFT_2020, "format": "date"}), &json!("today")));
    assert!(accepts(&json!(true), &json!(1)) && !accepts(&json!(false), &json!(1)));
}

#[test]
fn references_resolve_to_dependencies_by_name_or_id() {
    let id = r#"{"$id":"https://example.test/id.json","definitions":{"a b":{"type":"integer"}}}"#;
    let dependencies = [
        Dependency { name: "types/id.json", text: id },
        Dependency { name: "types/user.json", text: r#"{"$ref":"id.json#/definitions/a%20b"}"# },
    ];
    for root in ["", "https://example.test/orders/order.json", "urn:example:order"] {
        for name in [
            "types/user.json",
            "./types/user.json#",
            "https://example.test/id.json#/definitions/a b",
        ] {
            let text = json!({"$id": root, "items": {"$ref": name}}).to_string();
            let schema = Schema::parse(Format::Json, &text, &dependencies).unwrap();
            assert_eq!(validate(&schema, &json!([1, "2"])).unwrap_err().path, "/1");
        }
    }
}

#[test]
fn a_reference_never_loads_a_file() {
    let path = std::env::temp_dir().join(format!("kontiki-schema-{}.json", std::process::id()));
    std::fs::write(&path, "false").unwrap();
    let url = format!("file://{}", path.display());
    let as_reference = [json!({"$ref": url}), json!({"$ref": path})].map(|schema| refusal(&schema));
    let as_meta_schema = accepts(&json!({"$schema": url}), &json!(1));
    std::fs::remove_file(&path).unwrap();
    assert!(as_reference.iter().all(|error| error.contains("never loaded")) && as_meta_schema);
}

#[test]
fn a_dynamic_reference_resolves_to_the_top_level_schema() {
    let tree = json!({"$dynamicAnchor": "node", "properties": {"next": {"$dynamicRef": "#node"}}});
    let strict = json!({
        "$schema": DRAFT_2020, "$dynamicAnchor": "node", "$ref": "tree",
        "unevaluatedProperties": false
    });
    let dependencies = [Dependency { name: "tree", text: &tree.to_string() }];
    let schema = Schema::parse(Format::Json, &strict.to_string(), &dependencies).unwrap();
    assert_eq!(validate(&schema, &json!({"next": {"next": {}}})), Ok(()));
    assert_eq!(validate(&schema, &json!({"next": {"nxet": {}}})).unwrap_err().path, "/next/nxet");
}

#[test]
fn a_violation_names_the_field_but_not_the_value() {
    let payload = json!({
        "type": "object", "required": ["source"], "additionalProperties": false,
        "properties": {
            "source": {"type": "string", "maxLength": 3},
            "at": {"format": "date-time"},
            "a/b": {"anyOf": [{"type": "null"}, {"type": "integer"}]},
            "tags": {"items": {"enum": ["a"]}},
        },
    });
    let mut schema = json!({"properties": {"payload": {"oneOf": [{"type": "null"}, payload]}}});
    for _ in ["without other keywords", "with one"] {
        for (payload, path, reason) in [
            (json!({}), "source", r#"required field "source" is missing"#),
            (json!({"source": "", "x": "secret"}), "x", r#"unexpected field or item "x""#),
            (json!({"source": "secret"}), "source", "must have at most 3 characters"),
            (json!({"source": 1}), "source", "expected string, found number"),
            (
                json!({"source": "", "at": "secret"}),
                "at",
                r#"does not have the format "date-time""#,
            ),
            (
                json!({"source": "", "a/b": "secret"}),
                "a~1b",
                "expected null or integer, found string",
            ),
            (
                json!({"source": "", "tags": ["a", "secret"]}),
                "tags/1",
                "not one of the allowed values",
            ),
        ] {
            let found = validate(&parse(&schema), &json!({"payload": payload})).unwrap_err();
            assert_eq!(found, Violation::new(format!("/payload/{path}"), reason));
        }
        schema["minProperties"] = 1.into();
    }
}

#[test]
fn a_repeated_member_does_not_stand_in_for_a_required_one() {
    let schema = parse(&json!({"required": ["a", "b"]}));
    assert_eq!(schema.validate(br#"{"a":1,"a":2}"#).unwrap_err().path, "/b");
    assert_eq!(schema.validate(br#"{"a":1,"\u0062":2}"#), Ok(()));
}

#[test]
fn prices_are_multiples_of_a_cent() {
    let schema = json!({"multipleOf": 0.01});
    assert!(accepts(&schema, &json!(19.99)) && accepts(&schema, &json!(7)));
    let violation = validate(&parse(&schema), &json!(19.999)).unwrap_err();
    assert_eq!(violation.reason, "must be a multiple of 0.01");
}

#[test]
fn every_divisor_is_exact_wherever_it_occurs() {
    for (divisor, valid, invalid) in [
        (json!(0.05), json!([0.15, -4.35, 0, 7, 1e300]), json!([0.151, 0.01, 1e-300])),
        (json!(0.07), json!([0.21, 7, 4.9e21]), json!([0.2, 1, 1e300])),
        (json!(1.1), json!([3.3, 11]), json!([3.300_000_000_000_1])),
        (json!(3e-12), json!([2.1e-11]), json!([2e-11])),
        (json!(30), json!([0, 60.0, u64::MAX - 15]), json!([3, u64::MAX - 14, i64::MIN])),
    ] {
        let direct = json!({"multipleOf": divisor});
        let other = json!({"multipleOf": 1e-300});
        let nested = json!({"contains": {"allOf": [other, {"not": {"not": direct}}]}});
        for (numbers, is_valid) in [(valid, true), (invalid, false)] {
            for number in numbers.as_array().unwrap() {
                assert_eq!(accepts(&direct, number), is_valid, "{number} / {divisor}");
                assert_eq!(accepts(&nested, &json!([number])), is_valid, "{number} / {divisor}");
            }
        }
    }
    let item = |divisor: usize| json!({"multipleOf": divisor});
    let divisors = |count| json!({"items": (1..=count).map(item).collect::<Value>()});
    let numbers: Value = (1..64).chain([65]).collect();
    let violation = validate(&parse(&divisors(64)), &numbers).unwrap_err();
    assert_eq!(violation, Violation::new("/63", "must be a multiple of 64"));
    assert!(accepts(&divisors(65), &(1..=65).collect()));
}

#[test]
fn an_unknown_format_allows_every_value() {
    assert!(accepts(&json!({"contains": {"format": "uniqueItems"}}), &json!([[1, 1]])));
    let schema = json!({"contains": {"format": "multipleOf 0"}, "multipleOf": 2});
    assert!(accepts(&schema, &json!([1])));
}

#[test]
fn patterns_have_the_meaning_of_ecma_262() {
    for (pattern, valid, invalid) in [
        (r"^\d+$", "12", "١٢"),
        (r"^[\w-.]{1,255}$", "a-b.c", "é"),
        (r"^[[&&]\<\a\cJ$", "[<a\n", "<a\n"),
        (r"^(a|b)(?<c>c)(?P<d>d)(?:e)[(]\($", "bcde((", "bcde?("),
        (r"\bb\s", "a b\u{a0}", "ab "),
    ] {
        let schema = json!({"pattern": pattern});
        assert!(accepts(&schema, &json!(valid)) && !accepts(&schema, &json!(invalid)), "{pattern}");
    }
}
