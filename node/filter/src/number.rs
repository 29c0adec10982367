//! Numbers in filter policies: 64-bit integers are exact, all others are doubles.

use std::cmp::Ordering;

/// A finite number.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Whole(i128),
    Real(f64),
}

impl Number {
    pub(crate) fn from_json(number: &serde_json::Number) -> Option<Self> {
        number.as_i128().map(Self::Whole).or_else(|| number.as_f64().map(Self::Real))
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
        if let Some(whole) = text.parse().ok().filter(|whole| exact.contains(whole)) {
            return Some(Self::Whole(whole));
        }
        text.parse().ok().filter(|real: &f64| real.is_finite()).map(Self::Real)
    }

    pub(crate) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Whole(a), Self::Whole(b)) => Some(a.cmp(&b)),
            (a, b) => a.real().partial_cmp(&b.real()),
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "only to compare with a double")]
    fn real(self) -> f64 {
        match self {
            Self::Whole(whole) => whole as f64,
            Self::Real(real) => real,
        }
    }
}
