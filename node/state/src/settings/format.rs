//! The formats of settings: how a value is parsed from text and printed, and which values are
//! valid. State machines never see the text; they only check ranges.

use std::fmt::Display;
use std::str::FromStr;

use super::{Ratio, UNLIMITED, Unit};
use crate::rejection::Rejection;

/// The values that a setting accepts, for forms and the manual.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Values {
    /// One of these words.
    Keywords(Vec<&'static str>),
    /// An integer. Durations and sizes may have a [`Unit`].
    Integers(Range),
    /// A number that may have decimals.
    Decimals(Range),
    /// Any text, such as the name of a queue.
    Text,
}

/// A range that includes both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    /// The lowest value.
    pub min: i64,
    /// The highest value.
    pub max: i64,
    /// Whether [`UNLIMITED`] is valid too.
    pub allows_unlimited: bool,
}

impl Range {
    pub(crate) fn new(min: i64, max: i64) -> Self {
        Self { min, max, allows_unlimited: false }
    }

    pub(crate) fn or_unlimited(self) -> Self {
        Self { allows_unlimited: true, ..self }
    }

    pub(crate) fn check(self, value: i64) -> Result<(), OutOfRange> {
        let is_unlimited = self.allows_unlimited && value == UNLIMITED;
        if is_unlimited || (self.min..=self.max).contains(&value) {
            Ok(())
        } else {
            Err(OutOfRange { value, range: self })
        }
    }
}

/// A value outside the range of its setting.
#[derive(Debug)]
pub(crate) struct OutOfRange {
    pub(crate) value: i64,
    pub(crate) range: Range,
}

impl OutOfRange {
    /// Returns the rejection of the argument `field`.
    pub(crate) fn rejection(&self, field: &str) -> Rejection {
        let Range { min, max, allows_unlimited } = self.range;
        let unlimited = if allows_unlimited { ", or -1 for no limit" } else { "" };
        Rejection::invalid(field, self.value, &format!("{min} to {max}{unlimited}"))
    }
}

/// The format of a setting whose field has the type `T`.
pub(crate) trait Format<T>: Sync {
    /// Parses the value of the setting `name`. The error describes the expected text.
    fn parse(&self, name: &str, text: &str) -> Result<T, String>;

    /// Returns the text that `parse` reads.
    fn show(&self, value: &T) -> String;

    fn values(&self) -> Values;

    /// Checks the range of a value, if the format has one.
    fn check(&self, _value: &T) -> Result<(), OutOfRange> {
        Ok(())
    }
}

/// An integer from the first number to the second. A setting whose name has the word `ms` or
/// `bytes` also accepts [units](Unit::of).
pub(crate) struct Integer(pub(crate) i64, pub(crate) i64);

impl<T> Format<T> for Integer
where
    T: Copy + Display + FromStr + TryFrom<i64> + Into<i64>,
{
    fn parse(&self, name: &str, text: &str) -> Result<T, String> {
        parse_integer(Unit::of(name), text)
    }

    fn show(&self, value: &T) -> String {
        value.to_string()
    }

    fn values(&self) -> Values {
        Values::Integers(Range::new(self.0, self.1))
    }

    fn check(&self, value: &T) -> Result<(), OutOfRange> {
        Range::new(self.0, self.1).check((*value).into())
    }
}

/// Like [`Integer`], but also accepts -1 for no limit.
pub(crate) struct Limit(pub(crate) i64, pub(crate) i64);

impl Format<i64> for Limit {
    fn parse(&self, name: &str, text: &str) -> Result<i64, String> {
        parse_integer(Unit::of(name), text)
    }

    fn show(&self, value: &i64) -> String {
        value.to_string()
    }

    fn values(&self) -> Values {
        Values::Integers(Range::new(self.0, self.1).or_unlimited())
    }

    fn check(&self, value: &i64) -> Result<(), OutOfRange> {
        Range::new(self.0, self.1).or_unlimited().check(*value)
    }
}

/// Like [`Integer`], but parsing already refuses a value outside the range, as topics do.
pub(crate) struct Bounded(pub(crate) i64, pub(crate) i64);

impl<T> Format<T> for Bounded
where
    T: Copy + Display + TryFrom<i64> + Into<i64>,
{
    fn parse(&self, name: &str, text: &str) -> Result<T, String> {
        let unit = Unit::of(name);
        let number: Option<i64> = unit.map_or_else(|| text.parse().ok(), |unit| unit.parse(text));
        let number = number.filter(|number| (self.0..=self.1).contains(number));
        number.and_then(|number| T::try_from(number).ok()).ok_or_else(|| {
            let expected = match (self.0, self.1) {
                (UNLIMITED, i64::MAX) => "an integer of at least 0, or -1 for no limit".to_owned(),
                (min, i64::MAX) => format!("an integer of at least {min}"),
                (min, max) => format!("an integer from {min} to {max}"),
            };
            let unit = unit.map(|unit| format!(" ({})", unit.examples())).unwrap_or_default();
            format!("{expected}{unit}")
        })
    }

    fn show(&self, value: &T) -> String {
        value.to_string()
    }

    fn values(&self) -> Values {
        Values::Integers(Range::new(self.0, self.1))
    }

    fn check(&self, value: &T) -> Result<(), OutOfRange> {
        Range::new(self.0, self.1).check((*value).into())
    }
}

/// An integer from `min` to `max`, or the value `none`, which is stored as `None`.
pub(crate) struct Optional {
    pub(crate) min: i64,
    pub(crate) max: i64,
    pub(crate) none: i64,
}

impl Format<Option<i64>> for Optional {
    fn parse(&self, name: &str, text: &str) -> Result<Option<i64>, String> {
        let value: i64 = parse_integer(Unit::of(name), text)?;
        Ok((value != self.none).then_some(value))
    }

    fn show(&self, value: &Option<i64>) -> String {
        value.unwrap_or(self.none).to_string()
    }

    fn values(&self) -> Values {
        let allows_unlimited = self.none == UNLIMITED;
        Values::Integers(Range { min: self.min, max: self.max, allows_unlimited })
    }

    fn check(&self, value: &Option<i64>) -> Result<(), OutOfRange> {
        value.map_or(Ok(()), |value| Range::new(self.min, self.max).check(value))
    }
}

/// A number from 0 to 1, stored in thousandths.
pub(crate) struct Share;

impl Format<u16> for Share {
    fn parse(&self, _name: &str, text: &str) -> Result<u16, String> {
        parse_share(text)
    }

    fn show(&self, value: &u16) -> String {
        show_thousandths(u32::from(*value))
    }

    fn values(&self) -> Values {
        Values::Decimals(Range::new(0, 1))
    }

    fn check(&self, value: &u16) -> Result<(), OutOfRange> {
        Range::new(0, 1_000).check(i64::from(*value))
    }
}

/// A number from 0 to 1, stored as a [`Ratio`].
pub(crate) struct Fraction;

impl Format<Ratio> for Fraction {
    fn parse(&self, _name: &str, text: &str) -> Result<Ratio, String> {
        Ratio::parse(text).ok_or_else(|| "a number from 0 to 1".to_owned())
    }

    fn show(&self, value: &Ratio) -> String {
        value.to_string()
    }

    fn values(&self) -> Values {
        Values::Decimals(Range::new(0, 1))
    }

    fn check(&self, value: &Ratio) -> Result<(), OutOfRange> {
        Range::new(0, i64::from(Ratio::ONE.0)).check(i64::from(value.0))
    }
}

/// One of the listed words, each with the value that it stands for. Every value needs a word.
pub(crate) struct Keywords<T: 'static>(pub(crate) &'static [(&'static str, T)]);

/// A `bool`.
pub(crate) const FLAG: Keywords<bool> = Keywords(&[("false", false), ("true", true)]);

impl<T: 'static> Keywords<T> {
    fn words(&self) -> Vec<&'static str> {
        self.0.iter().map(|(word, _)| *word).collect()
    }
}

impl<T: Copy + PartialEq + Sync + 'static> Format<T> for Keywords<T> {
    fn parse(&self, _name: &str, text: &str) -> Result<T, String> {
        let found = self.0.iter().find(|(word, _)| *word == text);
        found.map(|(_, value)| *value).ok_or_else(|| self.words().join(" or "))
    }

    fn show(&self, value: &T) -> String {
        let found = self.0.iter().find(|(_, known)| known == value);
        found.map(|(word, _)| (*word).to_owned()).expect("every value has a word")
    }

    fn values(&self) -> Values {
        Values::Keywords(self.words())
    }
}

/// Any text. An empty one is stored as `None`.
pub(crate) struct Text;

impl Format<Option<String>> for Text {
    fn parse(&self, _name: &str, text: &str) -> Result<Option<String>, String> {
        Ok((!text.is_empty()).then(|| text.to_owned()))
    }

    fn show(&self, value: &Option<String>) -> String {
        value.clone().unwrap_or_default()
    }

    fn values(&self) -> Values {
        Values::Text
    }
}

/// Parses an integer. With a `unit`, the text may end in one of its suffixes. The error describes
/// the expected text.
pub fn parse_integer<T>(unit: Option<Unit>, text: &str) -> Result<T, String>
where
    T: FromStr + TryFrom<i64>,
{
    let expected = "an integer within the allowed range";
    let Some(unit) = unit else { return text.parse::<T>().map_err(|_| expected.to_owned()) };
    let parsed = unit.parse(text).and_then(|number| T::try_from(number).ok());
    parsed.ok_or_else(|| format!("{expected} ({})", unit.examples()))
}

/// Parses a number with up to three decimals into thousandths. The error describes the expected
/// text.
pub fn parse_thousandths(text: &str) -> Result<u32, String> {
    let expected = "a number with at most three decimals, such as 1.5";
    let (whole, rest) = text.split_once('.').unwrap_or((text, ""));
    let digits = rest.len() <= 3 && rest.bytes().all(|byte| byte.is_ascii_digit());
    let parsed = digits.then(|| format!("{whole}{rest:0<3}").parse::<u32>().ok()).flatten();
    parsed.filter(|_| !whole.is_empty()).ok_or_else(|| expected.to_owned())
}

/// Like [`parse_thousandths`], for a number that should be from 0 to 1.
pub fn parse_share(text: &str) -> Result<u16, String> {
    u16::try_from(parse_thousandths(text)?).map_err(|_| "0 to 1".to_owned())
}

/// Prints thousandths as a decimal number without trailing zeros.
pub fn show_thousandths(thousandths: u32) -> String {
    let text = format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
