//! Tests of look-around and large repetitions.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::{accepts, parse, validate};
use crate::json::pattern::Patterns;

fn is_match(pattern: &str, text: &str) -> bool {
    let pattern = Patterns::default().add(pattern);
    assert_eq!(pattern.obstacle(), None);
    pattern.is_match(text, &mut |_| Ok::<(), ()>(())).unwrap()
}

#[test]
fn ordinary_patterns_are_enforced_on_many_values() {
    let email = r"^(?!\.)(?!.*\.\.)([A-Za-z0-9_'+\-\.]*)[A-Za-z0-9_+-]@([a-z0-9-]+\.)+[a-z]{2,}$";
    let price = r"^(?!^[-+.]*$)[+-]?0*(?:\d{0,8}|(?=[\d.]{1,11}0*$)\d{0,8}\.\d{0,2}0*$)";
    for (pattern, valid, invalid) in [
        (r"^\p{L}{1,50}$", "é".repeat(50), "é".repeat(51)),
        ("^.{1,2048}$", "a".repeat(2048), "a".repeat(2049)),
        (email, "a.b@example.test".into(), "a..b@example.test".into()),
        (price, "-12.50".into(), "-.".into()),
    ] {
        let schema = parse(&json!({"items": {"pattern": pattern}}));
        assert_eq!(validate(&schema, &json!(vec![valid; 100])), Ok(()), "{pattern}");
        let reason = validate(&schema, &json!([invalid])).unwrap_err().reason;
        assert!(reason.starts_with("does not match the pattern"), "{reason}");
    }
}

#[test]
fn look_around_works_in_any_place() {
    for (pattern, valid, invalid) in [
        ("a(?=bé)", "xabé", "aéb"),
        ("(?<=éb)a", "ébax", "béa"),
        ("(?<!a)b", "abb", "ab"),
        ("^(?:(?!ab).)*$", "bbaa", "baab"),
        ("^(?=.*a(?!b))", "abac", "abab"),
        ("(?<=(?=ab)a).", "ab", "ac"),
        (r"^(?<x_y>a)[(?=]\(?=(?=\b)", "a(=b", "a(=-"),
    ] {
        assert!(is_match(pattern, valid) && !is_match(pattern, invalid), "{pattern}");
    }
    let schema = json!({"patternProperties": {"^(?!x-)": {"type": "string"}}});
    assert!(accepts(&schema, &json!({"x-a": 1})) && !accepts(&schema, &json!({"a": 1})));
}

#[test]
fn look_around_takes_linear_time_and_counts_its_steps() {
    let text = json!("a".repeat(20_000) + "b");
    assert!(accepts(&json!({"pattern": "^(?:(?=.*b)a|a)*b$"}), &text));
    let wide = parse(&json!({"pattern": "(?!b)a{5000}c"}));
    assert!(validate(&wide, &text).unwrap_err().reason.contains("steps"));
}

#[test]
fn a_repeated_pattern_is_compiled_once() {
    let item = json!({"pattern": "^.{1,1000}$"});
    let one = parse(&item).bytes();
    assert!(parse(&json!({"items": Value::from(vec![item; 100])})).bytes() < 2 * one);
}

fn pattern() -> impl Strategy<Value = String> {
    let atoms = &["a", "é", "ab", "[ab]", ".", "^", "$", r"\b", ""][..];
    select(atoms).prop_map(str::to_owned).prop_recursive(3, 12, 2, |inner| {
        let counts = select(&["*", "+", "?", "{2}", "{1,2}", "{2,}"][..]);
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(one, other)| format!("{one}{other}")),
            (inner.clone(), inner.clone()).prop_map(|(one, other)| format!("({one}|{other})")),
            (inner, counts).prop_map(|(one, count)| format!("({one}){count}")),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_automaton_agrees_with_the_library(pattern in pattern(), text in "[abé ]{0,6}") {
        let expected = is_match(&pattern, &text);
        for wrapped in [format!("(?={pattern})"), format!("(?<={pattern})")] {
            prop_assert_eq!(is_match(&wrapped, &text), expected, "{}", wrapped);
        }
    }
}
