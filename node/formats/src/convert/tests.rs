//! Tests of converters.

use serde_json::{Value, json};

use super::{Converters, Patch};
use crate::value::JsonValue;

fn converters(list: &[(&str, &str, Value)]) -> Converters {
    let parse = |(from, to, patch): &(&str, &str, Value)| {
        ((*from).to_owned(), (*to).to_owned(), Patch::parse(&patch.to_string()).unwrap())
    };
    Converters::new(list.iter().map(parse).collect())
}

/// Converts from version 1.0.
fn convert(converters: &Converters, message: &str, to: &str) -> Result<String, String> {
    let value = JsonValue::parse(message.as_bytes()).unwrap();
    let converted = converters.convert(value, "1.0", to, 1 << 16).map_err(|error| error.0)?;
    Ok(String::from_utf8(converted).unwrap())
}

fn append(value: &str) -> Value {
    json!([{"op": "add", "path": "/-", "value": value}])
}

#[test]
fn a_conversion_patches_the_message_and_updates_its_version() {
    let patch = json!([{"op": "add", "path": "/payload/source", "value": "unknown"}]);
    let converters = converters(&[("1.0", "2.0", patch)]);
    for (old, new) in [
        (r#","version":"1.0""#, r#","version":"2.0""#),
        (r#","version":1.0"#, r#","version":2.0"#),
        (r#","version":7"#, r#","version":7"#),
        (r#","version":{}"#, r#","version":{}"#),
        ("", ""),
    ] {
        let converted = convert(&converters, &format!(r#"{{"payload":{{}}{old}}}"#), "2.0");
        assert_eq!(converted.unwrap(), format!(r#"{{"payload":{{"source":"unknown"}}{new}}}"#));
    }
    assert_eq!(convert(&converters, "{ }", "1.0").unwrap(), "{ }");
    assert_eq!(
        convert(&converters, "{}", "2.0").unwrap_err(),
        "Cannot convert from 1.0 to 2.0: operation 1 at \"/payload/source\": path is invalid"
    );
}

#[test]
fn the_shortest_then_the_oldest_chain_is_used_and_cycles_end() {
    let converters = converters(&[
        ("1.0", "z", append("z")),
        ("z", "1.0", append("back")),
        ("z", "z", append("again")),
        ("1.0", "a", append("a")),
        ("z", "a", append("detour")),
        ("a", "2.0", append("from a")),
        ("z", "2.0", append("from z")),
    ]);
    assert_eq!(convert(&converters, "[]", "a").unwrap(), r#"["a"]"#);
    assert_eq!(convert(&converters, "[]", "2.0").unwrap(), r#"["z","from z"]"#);
    assert_eq!(
        convert(&converters, "[]", "3.0").unwrap_err(),
        "No converter found from 1.0 to 3.0"
    );
}

#[test]
fn numbers_keep_their_value_or_the_conversion_fails() {
    let converters = converters(&[("1.0", "2.0", json!([]))]);
    let exact = "[18446744073709551615,-9223372036854775808,9007199254740993,0.1,5e-324]";
    assert_eq!(convert(&converters, exact, "2.0").unwrap(), exact);
    assert_eq!(convert(&converters, "[1.50,12E2,0.0e9]", "2.0").unwrap(), "[1.5,1200.0,0.0]");
    let long = "[0.10000000000000001,-2.2999999999999998,1.0000000000000001e-05]";
    assert_eq!(convert(&converters, long, "2.0").unwrap(), long);
    assert!(convert(&converters, "[0.10000000000000001,0.1]", "2.0").is_err());
    for number in ["18446744073709551616", "0.1234567890123456789", "1e-999", "9007199254740993.0"]
    {
        assert!(convert(&converters, number, "2.0").unwrap_err().contains("more digits"));
        assert!(convert(&converters, &format!("\"{number}\""), "2.0").is_ok());
        assert!(Patch::parse(&format!(r#"[{{"op":"add","path":"","value":{number}}}]"#)).is_err());
    }
}

#[test]
fn copies_and_moves_cannot_grow_without_limit() {
    let double = json!({"op": "copy", "from": "", "path": "/-"});
    let deepen = [
        json!({"op": "add", "path": "/0", "value": []}),
        json!({"op": "move", "from": "/1", "path": "/0/0"}),
    ];
    let converters = converters(&[
        ("1.0", "wide", json!(vec![double; 64])),
        ("1.0", "deep", deepen.iter().cycle().take(600).cloned().collect()),
        ("1.0", "same", json!([])),
    ]);
    assert!(convert(&converters, "[1]", "wide").unwrap_err().contains("working memory"));
    assert!(convert(&converters, "[1]", "deep").unwrap_err().contains("deeper than 100"));
    let large = json!("a".repeat(1 << 16)).to_string();
    assert!(convert(&converters, &large, "same").unwrap_err().contains("limit of 65536 bytes"));
}

/// Whether the operations, repeated `count` times, stay within the limit on work.
fn is_affordable(message: &Value, operations: &[Value], count: usize) -> bool {
    let patch = operations.iter().cycle().take(count * operations.len()).cloned().collect();
    let value = JsonValue::parse(message.to_string().as_bytes()).unwrap();
    let result = converters(&[("1.0", "2.0", patch)]).convert(value, "1.0", "2.0", 16 << 20);
    result.inspect_err(|error| assert!(error.0.contains("working memory"), "{error}")).is_ok()
}

#[test]
fn copies_are_limited_by_the_size_of_the_message() {
    let double = [json!({"op": "copy", "from": "", "path": "/-"})];
    let message = json!([{"": {"": {"": 0}}}]);
    assert!(is_affordable(&message, &double, 3) && !is_affordable(&message, &double, 6));
    let nested = (0..90).fold(json!(0), |inner, _| json!({"": inner}));
    assert!(!is_affordable(&json!(vec![nested; 2200]), &[], 0));
}

#[test]
fn shifting_the_items_of_an_array_is_charged() {
    let message = json!([0, [], vec![0; 100_000]]);
    for operations in [
        json!([{"op": "remove", "path": "/2/0"}]),
        json!([{"op": "add", "path": "/2/0", "value": 0}]),
        json!([{"op": "copy", "from": "/0", "path": "/2/0"}]),
        json!([{"op": "move", "from": "/2/0", "path": "/1/-"}]),
        json!([
            {"op": "move", "from": "/0", "path": "/1/0"},
            {"op": "add", "path": "/0", "value": 0},
        ]),
    ] {
        let operations = operations.as_array().unwrap();
        assert!(is_affordable(&message, operations, 20), "{operations:?}");
        assert!(!is_affordable(&message, operations, 200), "{operations:?}");
    }
    assert!(is_affordable(&message, &[json!({"op": "add", "path": "/2/-", "value": 0})], 1500));
}

#[test]
fn a_small_message_can_take_a_large_patch_but_not_a_long_chain_of_them() {
    let patch = json!(vec![json!({"op": "add", "path": "/a", "value": 0}); 1500]);
    let versions: Vec<_> = (1..=10).map(|major| format!("{major}.0")).collect();
    let chain: Vec<_> = versions.windows(2).map(|it| (&*it[0], &*it[1], patch.clone())).collect();
    let converters = converters(&chain);
    assert_eq!(convert(&converters, "{}", "2.0").unwrap(), r#"{"a":0}"#);
    assert!(convert(&converters, "{}", "10.0").unwrap_err().contains("working memory"));
}

#[test]
fn a_patch_is_checked() {
    assert!(Patch::parse("\u{feff}[\r\n]").is_ok());
    for text in ["{}", r#"[{"op":"swap","path":""}]"#, r#"[{"op":"remove","path":"a"}]"#] {
        assert!(Patch::parse(text).unwrap_err().0.starts_with("invalid JSON Patch"));
    }
    assert!(Patch::parse(&" ".repeat(70_000)).unwrap_err().0.contains("limit is 65536"));
    let objects = json!([{"op": "add", "path": "", "value": vec![json!({"": 0}); 2000]}]);
    assert!(Patch::parse(&objects.to_string()).unwrap_err().0.contains("bytes of memory"));
}
