//! Numbers in filter policies: 64-bit integers are exact, all others are doubles.

use std::cmp::Ordering;

/// A finite number.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Integer(i128),
    Float(f64),
}

impl Number {
    pub(crate) fn from_json(number: &serde_json::Number) -> Option<Self> {
        number.as_i128().map(Self::Integer).or_else(|| number.as_f64().map(Self::Float))
    }

    /// Parses a number in JSON notation. A leading `+` is also accepted, as in SNS attribute
    /// values.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // Excludes `inf` and `nan`, which Rust's float parser accepts.
        if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
            return None;
        }
        // The JSON parser reads integers beyond 64 bits as doubles. Do the same here, so that
        // identical digits compare equal.
        let exact = i128::from(i64::MIN)..=i128::from(u64::MAX);
        if let Some(integer) = text.parse().ok().filter(|integer| exact.contains(integer)) {
            return Some(Self::Integer(integer));
        }
        text.parse().ok().filter(|float: &f64| float.is_finite()).map(Self::Float)
    }

    pub(crate) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => Some(a.cmp(&b)),
            (a, b) => a.to_f64().partial_cmp(&b.to_f64()),
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "only to compare with a double")]
    fn to_f64(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }
}
