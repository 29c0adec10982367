//! Differential test against the `cel` crate: a random expression must produce the same value in
//! both interpreters, or fail in both. Doubles and numbers from the message body are used only in
//! comparisons, because this crate allows more arithmetic on them than `cel` does.

use std::collections::HashMap;
use std::sync::Arc;

use cel::{Context, Program, Value as Cel};
use proptest::prelude::*;
use serde_json::Value as Json;

use super::value::{List, Value};
use super::{Expression, evaluate};
use crate::cost::Budget;
use crate::{EvaluationError, Message, Meta};

const BODY: &str = r#"{
    "n": 7, "d": 2.5, "s": "text", "t": true, "z": null, "l": ["x", true, null],
    "m": {"a": "x"}, "o": [{"a": true}, {"a": "x"}, {"b": "y"}], "e": []
}"#;

fn to_cel(json: &Json) -> Cel {
    match json {
        Json::Null => Cel::Null,
        Json::Bool(value) => Cel::Bool(*value),
        Json::Number(number) => Cel::Float(number.as_f64().unwrap()),
        Json::String(text) => Cel::String(Arc::new(text.clone())),
        Json::Array(items) => Cel::List(Arc::new(items.iter().map(to_cel).collect())),
        Json::Object(object) => {
            let entries = object.iter().map(|(key, value)| (key.clone(), to_cel(value)));
            entries.collect::<HashMap<String, Cel>>().into()
        }
    }
}

fn format_reference(value: &Cel) -> String {
    match value {
        Cel::Null => "null".to_owned(),
        Cel::Bool(value) => value.to_string(),
        Cel::Int(value) => value.to_string(),
        Cel::UInt(value) => format!("{value}u"),
        Cel::Float(value) => format!("{value:?}"),
        Cel::String(text) => format!("{text:?}"),
        Cel::Bytes(bytes) => format!("b{bytes:?}"),
        Cel::List(items) => {
            format!("[{}]", items.iter().map(format_reference).collect::<Vec<_>>().join(","))
        }
        Cel::Map(_) => "true".to_owned(),
        Cel::Function(..) | Cel::Opaque(_) | Cel::Struct(_) => "false".to_owned(),
    }
}

fn format_value(value: &Value<'_>) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(value) => value.to_string(),
        Value::Int(value) => value.to_string(),
        Value::Uint(value) => format!("{value}u"),
        Value::Double(value) => format!("{value:?}"),
        Value::JsonInt(value) => format!("{value}.0"),
        Value::Text(text) => format!("{:?}", &**text),
        Value::Bytes(bytes) => format!("b{:?}", &**bytes),
        Value::List(list) => format!("[{}]", format_list(list)),
        Value::Map(_) => "true".to_owned(),
        Value::Type(_) => "false".to_owned(),
    }
}

fn format_list(list: &List<'_>) -> String {
    let items = (0..list.len()).map(|index| format_value(&list.get(index).unwrap()));
    items.collect::<Vec<_>>().join(",")
}

fn expression() -> impl Strategy<Value = String> {
    let leaf = prop::sample::select(vec![
        "int(body.n)",
        "body.s",
        "body.t",
        "body.z",
        "body.l",
        "body.m",
        "body.o",
        "body.e",
        "body.m.a",
        "body.none",
        "x",
        "1",
        "-2",
        "0",
        "3u",
        "'x'",
        "'text'",
        "b'x'",
        "true",
        "false",
        "null",
        "[1, 2]",
        "['x']",
        "{'a': 1}",
        "9223372036854775807",
        "has(body.m.a)",
        "has(body.none)",
        "'12'",
    ]);
    leaf.prop_map(str::to_owned).prop_recursive(4, 24, 3, |inner| {
        let operators = prop::sample::select(vec![
            "+", "-", "*", "/", "%", "==", "!=", "<", "<=", ">", ">=", "in", "&&", "||", "&&", "||",
        ]);
        let comparisons = prop::sample::select(vec!["==", "!=", "<", "<=", ">", ">="]);
        let numbers = prop::sample::select(vec!["body.n", "body.d", "1.5", "7.0"]);
        let macros = prop::sample::select(vec!["all", "exists", "exists_one", "map", "filter"]);
        let methods = prop::sample::select(vec!["contains", "startsWith", "endsWith"]);
        let functions = prop::sample::select(vec!["size", "int", "uint", "dyn", "!", "-"]);
        prop_oneof![
            4 => (inner.clone(), operators, inner.clone())
                .prop_map(|(a, o, b)| format!("({a} {o} {b})")),
            2 => (inner.clone(), macros, inner.clone())
                .prop_map(|(a, m, b)| format!("({a}).{m}(x, {b})")),
            1 => (inner.clone(), comparisons, numbers)
                .prop_map(|(a, o, b)| format!("({a} {o} {b})")),
            1 => (inner.clone(), methods, inner.clone())
                .prop_map(|(a, m, b)| format!("({a}).{m}({b})")),
            1 => (functions, inner.clone()).prop_map(|(f, a)| format!("{f}({a})")),
            1 => (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a})[{b}]")),
            1 => (inner.clone(), inner.clone(), inner.clone())
                .prop_map(|(a, b, c)| format!("({a} ? {b} : {c})")),
            1 => inner.prop_map(|a| format!("({a}).a")),
        ]
    })
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(cases) }
}

proptest! {
    #![proptest_config(cases(4000))]

    #[test]
    fn results_match_the_cel_crate(text in expression()) {
        // Defines `x`, because this crate rejects undefined variables at compile time.
        let text = format!("[0].map(x, {text})");
        let Ok(expression) = Expression::compile(&text) else { return Ok(()) };
        let message = Message::new(&[("", ""); 0], None, BODY.as_bytes(), Meta::default());
        let mut budget = Budget::new(BODY.len());
        let actual = evaluate::value(&expression, &message, &mut budget);
        let mut context = Context::default();
        context.add_variable_from_value("body", to_cel(&serde_json::from_str(BODY).unwrap()));
        let expected = Program::compile(&text).unwrap().execute(&context);
        match (&actual, &expected) {
            (Ok(actual), Ok(expected)) => {
                prop_assert_eq!(format_value(actual), format_reference(expected), "{}", text);
            }
            (Err(_), Err(_)) => {}
            // The CEL specification does not define `list + map`.
            (Err(EvaluationError::Types { operation: "+", types }), _)
                if types == "list and map" => {}
            _ => prop_assert!(false, "{}: got {:?}, but the cel crate returned \
                                      {:?}", text, actual, expected),
        }
    }
}
