//! `multipleOf` in decimal arithmetic. `boon` divides binary floats, and would refuse 0.15 as a
//! multiple of 0.05, so the keyword is replaced with a format.
//!
//! A format of `boon` is a function without state. So there is a fixed number of them, and each
//! reads its divisor from a table that is set for the thread before validation.

use std::cell::RefCell;
use std::error::Error;

use boon::Format;
use serde_json::Value;

use super::graph::Graph;
use crate::error::SchemaError;

/// The start of the name of each format.
pub(super) const MULTIPLE_OF: &str = "multipleOf";

macro_rules! formats {
    ($($index:literal)*) => {
        &[$(Format { name: concat!("multipleOf ", $index), func: check::<$index> }),*]
    };
}

const FORMATS: &[Format] = formats!(
    0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32 33 34
    35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63
);

thread_local! {
    static CURRENT: RefCell<Vec<f64>> = const { RefCell::new(Vec::new()) };
}

/// The different divisors of a schema, in ascending order.
pub(super) struct Divisors(Vec<f64>);

impl Divisors {
    pub fn new(graph: &Graph) -> Result<Self, SchemaError> {
        let mut all: Vec<_> = graph.nodes.iter().filter_map(|node| node.multiple_of).collect();
        all.sort_by(f64::total_cmp);
        all.dedup();
        if all.len() > FORMATS.len() {
            return Err(SchemaError(format!(
                "{MULTIPLE_OF:?} has more than the limit of {} different values",
                FORMATS.len()
            )));
        }
        Ok(Self(all))
    }

    pub fn formats(&self) -> &'static [Format] {
        &FORMATS[..self.0.len()]
    }

    /// The name of the format for one of the divisors.
    pub fn format_name(&self, divisor: f64) -> &'static str {
        FORMATS[self.0.partition_point(|other| *other < divisor)].name
    }

    /// Makes the formats use these divisors on this thread.
    pub fn select(&self) {
        CURRENT.with_borrow_mut(|current| current.clone_from(&self.0));
    }
}

fn check<const INDEX: usize>(value: &Value) -> Result<(), Box<dyn Error>> {
    let Some(number) = value.as_number() else { return Ok(()) };
    let divisor = CURRENT.with_borrow(|current| current.get(INDEX).copied()).ok_or("no divisor")?;
    let integer = number.as_u64().or(number.as_i64().map(i64::unsigned_abs));
    let number = match integer {
        Some(digits) => Decimal { digits, exponent: 0 },
        None => Decimal::from(number.as_f64().unwrap_or_default()),
    };
    if number.is_multiple_of(divisor.into()) {
        return Ok(());
    }
    // The debug form has an exponent where the other would have hundreds of digits.
    Err(format!("must be a multiple of {divisor:?}").trim_end_matches(".0").into())
}

/// The magnitude of a number: `digits` times 10 to the power of `exponent`.
#[derive(Clone, Copy)]
pub(super) struct Decimal {
    digits: u64,
    exponent: i32,
}

impl From<f64> for Decimal {
    /// Uses the fewest digits that identify the float, which are those that a user wrote.
    fn from(number: f64) -> Self {
        let text = format!("{number:e}");
        let (mantissa, exponent) = text.split_once('e').unwrap_or_default();
        let mut decimal = Self { digits: 0, exponent: exponent.parse().unwrap_or(0) + 1 };
        for digit in mantissa.bytes().filter(u8::is_ascii_digit) {
            decimal.digits = decimal.digits * 10 + u64::from(digit - b'0');
            decimal.exponent -= 1;
        }
        decimal
    }
}

impl Decimal {
    pub fn is_multiple_of(self, divisor: Self) -> bool {
        let shift = self.exponent.abs_diff(divisor.exponent);
        if self.exponent < divisor.exponent {
            let scaled = 10_u64.checked_pow(shift).and_then(|ten| ten.checked_mul(divisor.digits));
            return scaled.map_or(self.digits == 0, |scaled| self.digits.is_multiple_of(scaled));
        }
        // The divisor has fewer than 64 factors of 2 or 5, so further zeros change nothing.
        let modulus = u128::from(divisor.digits.max(1));
        let rest = u128::from(self.digits) % modulus;
        (0..shift.min(64)).fold(rest, |rest, _| rest * 10 % modulus) == 0
    }
}
