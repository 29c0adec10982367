//! Finds numbers that would change when JSON is parsed to 64-bit types and printed again.

use std::collections::BTreeMap;

use crate::text;

/// The number of digits that identifies every 64-bit float.
const FLOAT_DIGITS_MAX: usize = 17;
const INEXACT: &str =
    "a number has more digits than a 64-bit integer or float can hold; use a string";

/// Checks every number of valid JSON. The spelling may change (`1.50` to `1.5`), the value not.
pub(super) fn check_exact(json: &str) -> Result<(), String> {
    if text::numbers(json).all(is_exact) { Ok(()) } else { Err(INEXACT.to_owned()) }
}

/// The floats of a message that have more digits than their shortest form, by that form. `%.17g`
/// prints 0.1 as 0.10000000000000001, which a reader of decimals would take for another number.
pub(super) struct LongFloats(BTreeMap<String, String>);

impl LongFloats {
    /// Like [`check_exact`], but accepts such floats.
    pub(super) fn find(json: &str) -> Result<Self, String> {
        let mut long = BTreeMap::new();
        for number in text::numbers(json).filter(|number| !is_exact(number)) {
            let short = shortest(number).filter(|_| is_printed_float(number)).ok_or(INEXACT)?;
            long.insert(short, number.to_owned());
        }
        let is_ambiguous = |number: &str| {
            let spelling = shortest(number).and_then(|short| long.get(&short));
            spelling.is_some_and(|spelling| decimal(spelling) != decimal(number))
        };
        if !long.is_empty() && text::numbers(json).any(is_ambiguous) {
            return Err(INEXACT.to_owned());
        }
        Ok(Self(long))
    }

    /// Gives the floats in compact JSON their digits back.
    pub(super) fn restore(&self, json: String) -> String {
        if self.0.is_empty() {
            return json;
        }
        text::tokens(&json).map(|token| self.0.get(token).map_or(token, String::as_str)).collect()
    }
}

fn is_exact(number: &str) -> bool {
    if is_integer(number) {
        return number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    }
    shortest(number).is_some_and(|printed| decimal(&printed) == decimal(number))
}

fn is_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
}

/// The form in which a float is printed again.
fn shortest(number: &str) -> Option<String> {
    let float = number.parse::<f64>().ok().filter(|_| !is_integer(number))?;
    serde_json::Number::from_f64(float).map(|printed| printed.to_string())
}

/// Whether rounding a float to as many digits as the number has gives that number.
fn is_printed_float(number: &str) -> bool {
    let (Some(given), Ok(float)) = (decimal(number), number.parse::<f64>()) else { return false };
    let precision = given.0.len().saturating_sub(1);
    precision < FLOAT_DIGITS_MAX && decimal(&format!("{float:.precision$e}")) == Some(given)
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
