//! Tests that identical digits compare equal in every kind of filter, in headers and in bodies.

use super::META;
use crate::{Filter, Message, Scope};

/// Builds six kinds of filters that test for the number `expected`. Returns whether each matches a
/// message with the number `sent`.
fn matches(expected: &str, suffix: &str, sent: &str) -> [bool; 6] {
    let headers = vec![("x", sent.to_owned()), ("list", format!("[{sent}]"))];
    let body = format!(r#"{{"x":{sent}}}"#);
    let message = Message::new(&headers, None, body.as_bytes(), META);
    [
        Filter::cel(&format!("body.x == {expected}{suffix}")),
        Filter::policy(&format!(r#"{{"x":[{expected}]}}"#), Scope::Body),
        Filter::policy(&format!(r#"{{"x":[{{"numeric":["=",{expected}]}}]}}"#), Scope::Body),
        Filter::policy(&format!(r#"{{"x":[{expected}]}}"#), Scope::Attributes),
        Filter::policy(&format!(r#"{{"x":[{{"numeric":["=",{expected}]}}]}}"#), Scope::Attributes),
        Filter::policy(&format!(r#"{{"list":[{expected}]}}"#), Scope::Attributes),
    ]
    .map(|filter| filter.unwrap().evaluate(&message).unwrap())
}

#[test]
fn double_matches_itself_but_not_the_next_double() {
    for step in 0..300 {
        let double = 51.248_178_375_505_404_f64 + f64::from(step) / 7.0;
        let (digits, neighbour) = (format!("{double:?}"), format!("{:?}", double.next_up()));
        assert_eq!(matches(&digits, "", &digits), [true; 6], "{digits}");
        assert_eq!(matches(&digits, "", &neighbour), [false; 6], "{digits}");
    }
}

#[test]
fn integers_of_64_bits_are_exact_and_larger_ones_equal_their_digits() {
    for integer in [(1 << 53) + 1, (1 << 63) - 1, (1 << 63) + 1, u64::MAX] {
        let (digits, neighbour) = (integer.to_string(), (integer - 1).to_string());
        assert_eq!(matches(&digits, "u", &digits), [true; 6], "{digits}");
        assert_eq!(matches(&digits, "u", &neighbour), [false; 6], "{digits}");
    }
    let huge = "123456789012345678901234567890";
    assert_eq!(matches(huge, ".0", huge), [true; 6]);
}
