use crate::{Filter, Scope};

#[test]
fn expression_errors_include_the_position() {
    for (text, expected) in [
        ("", "line 1, column 1"),
        ("key ==", "line 1, column 7"),
        ("key == 'a' &&\n  body.", "line 2, column 8"),
        ("key == 'a' key", "line 1, column 12, near `key`"),
        ("kye == 'a'", "line 1, column 1, near `kye == 'a'`: unknown variable `kye`"),
        ("'ä' == kye", "line 1, column 8, near `kye`: unknown variable `kye`"),
        ("key == 'a' ||\n 'ü' == foo(1)", "line 2, column 12, near `(1)`: unknown function"),
        ("key == 'a", "line 1, column 8, near `'a`: unterminated string literal"),
        ("key == '\\q'", "line 1, column 9, near `\\q'`: invalid escape sequence"),
        ("key == '\\u12'", "line 1, column 9, near `\\u12'`: escape sequence has too few digits"),
        ("(key == 'a'", "line 1, column 1, near `(key == 'a'`: unclosed bracket: missing `)`"),
        ("[key == 'a')", "line 1, column 12, near `)`: expected `]`"),
        ("key == 'a')", "line 1, column 11, near `)`: unmatched closing bracket"),
        ("key § 1", "line 1, column 5, near `§ 1`: unexpected character"),
        ("body.`a-b` == 1", "line 1, column 6, near ``a-b` == 1`: backticks are not supported"),
        ("key.matches('(')", "line 1, column 13, near `'(')`: regex parse error"),
        (
            "key.matches(headers.p)",
            "line 1, column 20, near `.p)`: the pattern of matches() must be",
        ),
        (
            "key.matches('\\\\pL{2000}')",
            "line 1, column 13, near `'\\\\pL{2000}')`: Compiled regex",
        ),
        (
            "timestamp('a') == key",
            "line 1, column 10, near `('a') == key`: timestamps and durations are not supported",
        ),
        ("body.?a == 1", "line 1, column 5"),
        ("Foo{a: 1} == 1", "protobuf message literals are not supported"),
        ("contains(key, 'a')", "use `text.contains(...)`"),
        ("has(key)", "has() requires a field"),
        (
            "[1].all(a, [1].all(b, [1].all(c, true)))",
            "comprehensions (all, exists, map, ...) exceed the nesting limit of 2",
        ),
        ("key == 9223372036854775808", "line 1, column 8"),
    ] {
        let error = Filter::cel(text).unwrap_err().to_string();
        assert!(error.starts_with("invalid expression at line "), "{text}: {error}");
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn policy_errors_include_the_json_path() {
    for (text, expected) in [
        ("", "line 1, column 0: invalid JSON: EOF while parsing a value"),
        ("{\n \"a\": [1,]}", "line 2, column 10: invalid JSON: trailing comma"),
        ("[]", "$: a policy must be a JSON object, not a list"),
        ("{\"a\": 1}", "$.a: expected a list of rules, not a number"),
        ("{\"a\": []}", "$.a: empty list: expected at least one rule"),
        ("{\"a\": {}}", "$.a: empty object: expected at least one key"),
        ("{\"a\": {\"b c\": [[]]}}", "$.a[\"b c\"][0]: expected a scalar value, not a list"),
        ("{\"a\": [1, {}]}", "$.a[1]: a rule must have exactly one operator, found 0"),
        (
            "{\"a\": [{\"prefix\": \"a\", \"suffix\": \"b\"}]}",
            "$.a[0]: a rule must have exactly one operator",
        ),
        ("{\"a\": [{\"begins\": \"a\"}]}", "$.a[0].begins: unknown operator `begins`"),
        ("{\"a\": [{\"prefix\": 1}]}", "$.a[0].prefix: expected a string, not a number"),
        ("{\"a\": [{\"exists\": 1}]}", "$.a[0].exists: expected a bool, not a number"),
        ("{\"a\": [{\"cidr\": \"10.0.0.0/40\"}]}", "$.a[0].cidr: invalid network `10.0.0.0/40`"),
        ("{\"a\": [{\"wildcard\": \"a**\"}]}", "$.a[0].wildcard: consecutive `*`"),
        ("{\"a\": [{\"numeric\": []}]}", "$.a[0].numeric: expected one or two comparisons"),
        ("{\"a\": [{\"numeric\": [\">\"]}]}", "$.a[0].numeric[0]: missing number after comparison"),
        (
            "{\"a\": [{\"numeric\": [\"!=\", 1]}]}",
            "$.a[0].numeric[0]: unknown comparison operator `!=`",
        ),
        ("{\"a\": [{\"numeric\": [\">\", \"1\"]}]}", "$.a[0].numeric[1]: expected a number"),
        (
            "{\"a\": [{\"numeric\": [\">\", 1, \">=\", 2]}]}",
            "$.a[0].numeric[2]: duplicate lower or upper bound",
        ),
        (
            "{\"a\": [{\"numeric\": [\"=\", 1, \"<\", 2]}]}",
            "$.a[0].numeric[0]: `=` cannot be combined",
        ),
        ("{\"a\": [{\"numeric\": [\">\", 5, \"<\", 5]}]}", "numeric range is empty"),
        ("{\"a\": [{\"anything-but\": []}]}", "$.a[0].anything-but: empty list"),
        ("{\"a\": [{\"anything-but\": [[1]]}]}", "$.a[0].anything-but[0]: expected a scalar value"),
        (
            "{\"a\": [{\"anything-but\": {\"cidr\": \"10.0.0.0/8\"}}]}",
            "$.a[0].anything-but.cidr: anything-but does not support `cidr`",
        ),
        ("{\"$or\": [{\"a\": [1]}]}", "$.$or: `$or` requires at least two policies, found 1"),
        ("{\"$or\": [{\"a\": [1]}, {}]}", "$.$or[1]: an empty policy is not allowed"),
        ("{\"$or\": [{\"a\": [1]}, {\"b\": 1}]}", "$.$or[1].b: expected a list of rules"),
        ("{\"$or\": {\"a\": [1]}}", "$.$or: `$or` must be a list of policies, not an object"),
    ] {
        let error = Filter::policy(text, Scope::Body).unwrap_err().to_string();
        assert!(error.starts_with("invalid policy at "), "{text}: {error}");
        assert!(error.contains(expected), "{text}: {error}");
    }
    let error = Filter::policy("{\"a\": {\"b\": [1]}}", Scope::Attributes).unwrap_err();
    assert_eq!(
        error.to_string(),
        "invalid policy at $.a: nested keys are not supported for headers: expected a list of rules"
    );
}

#[test]
fn routing_fails_only_on_bodies_that_another_filter_or_producer_would_fix() {
    use crate::{Filter, Message, Meta, Scope};
    let cel = |text| Filter::cel(text).unwrap();
    let bodies: [&[u8]; 5] = [b"", b"plain text", b" {\"n\": ", b"\0\0\0\0\x01\x02", b"\xff"];
    for (filter, expected) in [
        (cel("body.n > 1"), [false, true, true, true, true]),
        (cel("has(body.n) && body.n > 1"), [false, false, true, true, true]),
        (cel("!has(body.n)"), [false, false, true, true, true]),
        (Filter::policy(r#"{"n": [{"exists": false}]}"#, Scope::Body).unwrap(), [false; 5]),
        (cel("headers.missing == 'a'"), [true; 5]),
    ] {
        let fails = bodies.map(|body| {
            let message = Message::new(&[("a", "b")], None, body, Meta::default());
            assert!(filter.evaluate(&message).is_err(), "a scan reports the body");
            let matches = filter.route(&message).matches;
            assert_ne!(matches, Ok(true), "{filter}");
            matches.is_err()
        });
        assert_eq!(fails, expected, "{filter}");
    }
}
