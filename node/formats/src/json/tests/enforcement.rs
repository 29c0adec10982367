//! Tests of the differences between storing a schema and enforcing it.

use serde_json::{Value, json};

use super::{DRAFT_7, DRAFT_2020, accepts, obstacle, parse, validate};

#[test]
fn a_schema_that_cannot_be_enforced_is_stored_and_compared() {
    for (mut schema, expected) in [
        (json!({"pattern": r"(a)\1"}), "backreferences"),
        (json!({"pattern": r"\Qa.b\E(?>c)"}), "unsupported pattern"),
        (json!({"minLength": -1}), "/minLength"),
        (json!({"$schema": "http://json-schema.org/draft-03/schema#"}), "must be draft 4"),
        (json!({"not": {"$ref": DRAFT_7}}), "never loaded"),
    ] {
        schema["type"] = "string".into();
        assert!(obstacle(&schema).contains(expected), "{}", obstacle(&schema));
        let stored = parse(&schema);
        assert!(stored.check_new().is_ok());
        assert!(validate(&stored, &json!("aa")).unwrap_err().reason.contains("cannot be enforced"));
        assert_eq!(stored.can_read(&parse(&schema)), []);
        assert_ne!(stored.can_read(&parse(&json!({"type": "number"}))), []);
    }
}

#[test]
fn a_repeated_pattern_counts_once_toward_the_size_limit() {
    let schema = parse(&json!({"items": vec![json!({"pattern": "a{30000}"}); 17]}));
    assert!(schema.obstacle().is_none());
}

#[test]
fn only_an_import_can_refer_to_an_unknown_url() {
    let schema = parse(&json!({"$ref": "https://example.test/a.json"}));
    assert!(schema.check_new().unwrap_err().0.contains("never loaded"));
    assert!(schema.obstacle().is_some());
}

#[test]
fn without_a_draft_newer_keywords_are_ignored_as_in_draft_7() {
    let beside = json!({"$ref": "#/$defs/a", "$defs": {"a": {}}, "minItems": 1, "minContains": 1});
    for (mut schema, value) in [
        (json!({"prefixItems": [{"type": "number"}]}), json!(["a"])),
        (json!({"dependentRequired": {"a": ["b"]}}), json!({"a": 1})),
        (json!({"unevaluatedProperties": false}), json!({"a": 1})),
        (json!({"contains": {"type": "number"}, "maxContains": 1}), json!([1, 2])),
        (beside, json!([])),
    ] {
        assert!(accepts(&schema, &value), "{schema}");
        schema["$schema"] = DRAFT_2020.into();
        assert!(!accepts(&schema, &value), "{schema}");
    }
}

#[test]
fn without_a_draft_formats_allow_the_values_of_generators() {
    for (format, wider, invalid) in [
        ("date-time", "2026-03-04T10:00:00.5", "2026-03-04"),
        ("time", "10:00:00", "25:00:00"),
        ("duration", "-P1Y35DT1.5S", "PT"),
    ] {
        let schema = json!({"format": format});
        assert!(accepts(&schema, &json!(wider)) && !accepts(&schema, &json!(invalid)), "{format}");
        assert!(!accepts(&json!({"$schema": DRAFT_7, "format": format}), &json!(wider)));
    }
}

#[test]
fn addresses_and_templates_follow_their_specifications() {
    for (format, valid, invalid) in [
        ("email", "a@example.test", "@example.test"),
        ("idn-email", "a@example.test", "@example.test"),
        ("uri-template", "{?var}", "{?var"),
        ("uri-template", "http://example.test/{a.b:3}/%20{/c*,d}", "{a b}"),
    ] {
        let schema = json!({"format": format});
        assert!(accepts(&schema, &json!(valid)) && !accepts(&schema, &json!(invalid)), "{valid}");
    }
}

#[test]
fn a_union_of_constants_is_looked_up() {
    for code in [|n: usize| json!(format!("c{n}")), |n: usize| json!(n)] {
        let constant = |n: usize| json!({"const": code(n), "title": "a"});
        let all: Value = (0..250).map(constant).chain([json!({"type": "null"})]).collect();
        let schema = parse(&json!({"items": {"oneOf": all}}));
        assert_eq!(validate(&schema, &(0..4000).map(|n| code(n % 250)).collect()), Ok(()));
        let violation = validate(&schema, &json!([null, code(250)])).unwrap_err();
        assert_eq!((&*violation.path, &*violation.reason), ("/1", "not one of the allowed values"));
    }
}

#[test]
fn the_keywords_that_confluent_ignores_count_for_validation() {
    let (text, number) = (json!({"type": "string"}), json!({"type": "number"}));
    let field = json!({"a": {"default": 1}});
    for (old, new) in [
        (text.clone(), json!({"type": "string", "format": "date"})),
        (json!({"format": "date"}), json!({"format": "time"})),
        (json!({"properties": field}), json!({"properties": field, "required": ["a"]})),
        (json!({"type": "object"}), json!({"type": "object", "propertyNames": {"maxLength": 1}})),
        (json!({"type": "object"}), json!({"type": "object", "patternProperties": {"a": text}})),
        (json!({"type": "array"}), json!({"type": "array", "contains": text})),
        (json!({"if": text, "else": true}), json!({"if": text, "else": number})),
    ] {
        let (before, after) = (parse(&old), parse(&new));
        assert_eq!(after.can_read(&before), [], "{new}");
        assert_ne!(after.can_validate(&before), [], "{new}");
        assert_eq!(after.can_validate(&after), [], "{new}");
    }
    let unchecked = parse(&json!({"type": "string", "format": "password"}));
    assert_eq!(unchecked.can_validate(&parse(&text)), []);
}
