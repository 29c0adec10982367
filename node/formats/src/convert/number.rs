//! Finds numbers that would change when JSON is parsed to 64-bit types and printed again.

use crate::text;

/// Checks every number of valid JSON. The spelling may change (`1.50` to `1.5`), the value not.
pub(super) fn check_exact(json: &str) -> Result<(), String> {
    if text::numbers(json).all(is_exact) {
        return Ok(());
    }
    Err("a number has more digits than a 64-bit integer or float can hold; use a string".into())
}

fn is_exact(number: &str) -> bool {
    if !number.contains(['.', 'e', 'E']) {
        return number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    }
    let printed = number.parse().ok().and_then(serde_json::Number::from_f64);
    printed.is_some_and(|printed| decimal(&printed.to_string()) == decimal(number))
}

/// The significant digits, and the power of ten of the last one.
fn decimal(number: &str) -> Option<(String, i64)> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole.trim_start_matches('-'), fraction].concat();
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some((String::new(), 0));
    }
    let zeros = digits.len() - digits.trim_end_matches('0').len();
    let shift = i64::try_from(zeros).ok()? - i64::try_from(fraction.len()).ok()?;
    Some((significant.to_owned(), exponent.parse::<i64>().ok()?.checked_add(shift)?))
}
