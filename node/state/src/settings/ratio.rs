//! A fraction from 0 to 1, stored as an integer.

use std::fmt;

use minicbor::{Decode, Encode};

/// A fraction from 0 to 1, in millionths. Its text form is a decimal number such as `0.5`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Ratio(#[n(0)] pub u32);

impl Ratio {
    /// The largest valid ratio.
    pub const ONE: Self = Self(1_000_000);

    /// Parses a decimal number, rounded to millionths. Returns `None` unless it is from 0 to 1.
    pub fn parse(text: &str) -> Option<Self> {
        let value = text.parse::<f64>().ok().filter(|value| (0.0..=1.0).contains(value))?;
        Some(Self((value * f64::from(Self::ONE.0)).round() as u32))
    }

    /// Whether `part` is at least this fraction of `whole`. A `part` of 0 never reaches a ratio.
    pub fn is_reached(self, part: u64, whole: u64) -> bool {
        let scaled = u128::from(part) * u128::from(Self::ONE.0);
        part > 0 && scaled >= u128::from(whole) * u128::from(self.0)
    }
}

impl Default for Ratio {
    /// Returns one half. Stored settings omit this value, so it must never change.
    fn default() -> Self {
        Self(500_000)
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:06}", self.0 / Self::ONE.0, self.0 % Self::ONE.0);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_rounded_to_millionths() {
        for (text, millionths, shown) in [
            ("0", 0, "0"),
            ("0.0000001", 0, "0"),
            ("1.0E-4", 100, "0.0001"),
            ("0.29", 290_000, "0.29"),
            (".5", 500_000, "0.5"),
            ("1.0", 1_000_000, "1"),
        ] {
            assert_eq!(Ratio::parse(text), Some(Ratio(millionths)), "{text}");
            assert_eq!(Ratio(millionths).to_string(), shown);
        }
        for text in ["", "-0.1", "1.0000001", "NaN", "inf", "50%"] {
            assert_eq!(Ratio::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_ratio_is_reached_at_equality_but_never_by_zero() {
        assert!(Ratio(500_000).is_reached(5, 10));
        assert!(!Ratio(500_000).is_reached(4, 9));
        assert!(Ratio::ONE.is_reached(u64::MAX, u64::MAX));
        assert!(Ratio(0).is_reached(1, u64::MAX));
        assert!(!Ratio(0).is_reached(0, 10));
        assert!(!Ratio::ONE.is_reached(0, 0));
    }
}
