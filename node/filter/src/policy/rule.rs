//! Matches a single policy rule against a single value.

use std::cmp::Ordering;

use crate::cost::Budget;
use crate::error::EvaluationError;
use crate::number::Number;

use super::cidr::Cidr;
use super::wildcard::Wildcard;

/// One condition in the list under a policy key.
#[derive(Debug)]
pub(crate) enum Rule {
    Text(Box<str>),
    Number(Number),
    Bool(bool),
    Null,
    Prefix(Box<str>),
    Suffix(Box<str>),
    /// Case-insensitive comparison. The operand is stored in lower case.
    EqualsIgnoreCase(Box<str>),
    Wildcard(Wildcard),
    Numeric(Range),
    Cidr(Cidr),
    /// Matches if none of these rules match.
    AnythingBut(Vec<Rule>),
    /// `true`: the key must have a value that is neither null nor empty. `false`: the key must be
    /// absent.
    Exists(bool),
}

/// The bounds of a `numeric` rule. `=` sets both bounds to the same number.
#[derive(Debug, Default)]
pub(crate) struct Range {
    pub(crate) low: Option<Bound>,
    pub(crate) high: Option<Bound>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Bound {
    pub(crate) at: Number,
    pub(crate) is_inclusive: bool,
}

/// A header value or body field that rules are matched against.
#[derive(Debug, Clone, Copy)]
pub(crate) enum FieldValue<'a> {
    /// A header value, which each rule interprets as the type it needs.
    Untyped(&'a str),
    Text(&'a str),
    Number(Number),
    Bool(bool),
    Null,
    /// An object or another non-scalar value, which no rule matches.
    Other,
}

impl<'a> FieldValue<'a> {
    fn text(self) -> Option<&'a str> {
        match self {
            Self::Untyped(text) | Self::Text(text) => Some(text),
            Self::Number(_) | Self::Bool(_) | Self::Null | Self::Other => None,
        }
    }

    fn number(self) -> Option<Number> {
        match self {
            Self::Untyped(text) => Number::parse(text),
            Self::Number(number) => Some(number),
            Self::Text(_) | Self::Bool(_) | Self::Null | Self::Other => None,
        }
    }

    /// Deducts the cost of parsing a header value as a number from the evaluation budget.
    fn charge_number(self, budget: &mut Budget) -> Result<(), EvaluationError> {
        match self {
            Self::Untyped(text) => budget.charge_number(text.len()),
            Self::Number(_) | Self::Text(_) | Self::Bool(_) | Self::Null | Self::Other => Ok(()),
        }
    }

    fn is_bool(self, expected: bool) -> bool {
        match self {
            Self::Untyped(text) => text == if expected { "true" } else { "false" },
            Self::Bool(value) => value == expected,
            Self::Text(_) | Self::Number(_) | Self::Null | Self::Other => false,
        }
    }

    fn is_null(self) -> bool {
        match self {
            Self::Untyped(text) => text == "null",
            Self::Null => true,
            Self::Text(_) | Self::Number(_) | Self::Bool(_) | Self::Other => false,
        }
    }

    /// Whether the value satisfies `"exists": true`: a non-empty string, a number or a boolean.
    fn satisfies_exists(self) -> bool {
        match self {
            Self::Untyped(text) | Self::Text(text) => !text.is_empty(),
            Self::Number(_) | Self::Bool(_) => true,
            Self::Null | Self::Other => false,
        }
    }

    /// Whether the value is non-scalar, such as an object. No rule matches such a value.
    fn is_other(self) -> bool {
        match self {
            Self::Other => true,
            Self::Untyped(_) | Self::Text(_) | Self::Number(_) | Self::Bool(_) | Self::Null => {
                false
            }
        }
    }
}

impl Range {
    fn contains(&self, number: Number) -> bool {
        let satisfies = |bound: Option<Bound>, side: Ordering| {
            bound.is_none_or(|bound| match number.compare(bound.at) {
                Some(Ordering::Equal) => bound.is_inclusive,
                order => order == Some(side),
            })
        };
        satisfies(self.low, Ordering::Greater) && satisfies(self.high, Ordering::Less)
    }
}

impl Rule {
    /// Whether the rule matches when its key is absent.
    pub(crate) fn matches_absent_key(&self) -> bool {
        matches!(self, Self::Exists(false))
    }

    /// Returns whether the rule matches the value.
    pub(crate) fn matches(
        &self,
        value: FieldValue<'_>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        budget.charge(1)?;
        let text = value.text();
        budget.charge_bytes(text.map_or(0, str::len))?;
        let satisfies = |test: &dyn Fn(&str) -> bool| text.is_some_and(test);
        Ok(match self {
            Self::Text(expected) => text == Some(&**expected),
            Self::Number(expected) => {
                value.charge_number(budget)?;
                let order = value.number().and_then(|number| number.compare(*expected));
                order == Some(Ordering::Equal)
            }
            Self::Bool(expected) => value.is_bool(*expected),
            Self::Null => value.is_null(),
            Self::Prefix(prefix) => satisfies(&|text| text.starts_with(&**prefix)),
            Self::Suffix(suffix) => satisfies(&|text| text.ends_with(&**suffix)),
            Self::EqualsIgnoreCase(lower) => {
                budget.charge_chars(text.map_or(0, str::len))?;
                satisfies(&|text| text.chars().flat_map(char::to_lowercase).eq(lower.chars()))
            }
            Self::Wildcard(wildcard) => {
                // Count the worst-case cost of the match: every part of the wildcard pattern is
                // tried at every byte of the text.
                let bytes = text.map_or(0, str::len);
                budget.charge(bytes.saturating_add(wildcard.segment_steps(bytes)))?;
                satisfies(&|text| wildcard.matches(text))
            }
            Self::Numeric(range) => {
                value.charge_number(budget)?;
                value.number().is_some_and(|number| range.contains(number))
            }
            Self::Cidr(cidr) => satisfies(&|text| cidr.contains(text)),
            Self::AnythingBut(rules) => {
                for rule in rules {
                    if rule.matches(value, budget)? {
                        return Ok(false);
                    }
                }
                !value.is_other()
            }
            Self::Exists(expected) => *expected && value.satisfies_exists(),
        })
    }
}

/// Returns whether any of `rules` matches the value.
pub(crate) fn any(
    rules: &[Rule],
    value: FieldValue<'_>,
    budget: &mut Budget,
) -> Result<bool, EvaluationError> {
    for rule in rules {
        if rule.matches(value, budget)? {
            return Ok(true);
        }
    }
    Ok(false)
}
