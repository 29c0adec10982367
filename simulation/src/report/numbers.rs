//! A set of fault numbers in command-line notation: `0-3,7`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Upper limit on fault numbers, so that a mistyped range cannot exhaust memory.
const NUMBER_MAX: usize = 1_000_000;

/// A sorted set of fault numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultNumbers(BTreeSet<usize>);

impl FaultNumbers {
    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the size of the set.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Iterates over the numbers in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        self.0.iter().copied()
    }

    /// Returns the numbers in ascending order.
    pub fn to_vec(&self) -> Vec<usize> {
        self.iter().collect()
    }

    /// Returns the union of this set and `more`.
    #[must_use]
    pub fn with(&self, more: impl IntoIterator<Item = usize>) -> Self {
        self.iter().chain(more).collect()
    }
}

impl FromIterator<usize> for FaultNumbers {
    fn from_iter<I: IntoIterator<Item = usize>>(numbers: I) -> Self {
        Self(numbers.into_iter().collect())
    }
}

impl fmt::Display for FaultNumbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut ranges: Vec<(usize, usize)> = Vec::new();
        for number in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == number => *last = number,
                Some(_) | None => ranges.push((number, number)),
            }
        }
        for (index, (first, last)) in ranges.into_iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            match last - first {
                0 => write!(f, "{comma}{first}")?,
                1 => write!(f, "{comma}{first},{last}")?,
                _ => write!(f, "{comma}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

impl FromStr for FaultNumbers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text: &str| {
            let number = text.trim().parse().ok().filter(|number| *number <= NUMBER_MAX);
            number.ok_or_else(|| {
                format!("invalid fault number `{text}`: expected a list such as 0-3,7")
            })
        };
        let mut all = BTreeSet::new();
        for part in text.split(',').filter(|part| !part.trim().is_empty()) {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last): (usize, usize) = (number(first)?, number(last)?);
            if first > last {
                return Err(format!("invalid range {first}-{last}: the start exceeds the end"));
            }
            all.extend(first..=last);
        }
        Ok(Self(all))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_and_display_round_trip() {
        for text in ["", "3", "3,4", "0-3,7", "1,3,5-9,11,12"] {
            let numbers: FaultNumbers = text.parse().expect("the list is valid");
            assert_eq!(numbers.to_string(), text);
        }
        let numbers: FaultNumbers = "7, 1-3,2".parse().expect("the list is valid");
        assert_eq!(numbers.to_vec(), [1, 2, 3, 7]);
        for text in ["a", "1-", "-1", "4-2", "1-999999999999"] {
            assert!(text.parse::<FaultNumbers>().is_err(), "{text}");
        }
    }
}
