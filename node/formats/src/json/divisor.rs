//! `multipleOf` in decimal arithmetic. Division of binary floats would refuse 0.15 as a multiple of
//! 0.05.

use serde_json::Number;

pub(super) fn is_multiple(number: &Number, divisor: f64) -> bool {
    let integer = number.as_u64().or(number.as_i64().map(i64::unsigned_abs));
    let number = match integer {
        Some(digits) => Decimal { digits, exponent: 0 },
        None => Decimal::from(number.as_f64().unwrap_or_default()),
    };
    number.is_multiple_of(divisor.into())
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
