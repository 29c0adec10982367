//! Evaluates filter policies on the message body.
//!
//! SNS flattens policy and body to paths with dots, so `{"a.b": 1}` and `{"a": {"b": 1}}` are the
//! same on either side, and only scalar values exist.

use std::borrow::Cow;

use crate::cost::Budget;
use crate::error::EvaluationError;
use crate::json::{Json, Object};
use crate::message::Message;
use crate::number::Number;

use super::rule::{self, FieldValue, Rule};
use super::{Clause, Policy};

/// Whether any value at a path matches; `None` if the path has no value of the wanted kind. The
/// maximum of several outcomes is their combination.
type Outcome = Result<Option<bool>, EvaluationError>;

impl Policy {
    /// Returns whether the body matches. A JSON body that is not an object never matches.
    pub(crate) fn matches_body(
        &self,
        message: &Message<'_>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        let Json::Object(object) = message.json()? else { return Ok(false) };
        // The body `{}` matches only a policy without conditions. Even the condition `"exists":
        // false` does not match it.
        if object.len() == 0 {
            return Ok(self.clauses.is_empty());
        }
        self.matches_below(object, None, budget)
    }

    /// Returns whether the part of `object` below the path `parent` matches.
    fn matches_below(
        &self,
        object: Object<'_>,
        parent: Option<&str>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        for clause in &self.clauses {
            budget.charge(1)?;
            let matches = match clause {
                Clause::Field { name, rules } => {
                    matches_field(rules, object, &join(parent, name), budget)?
                }
                Clause::Nested { name, policy } => {
                    policy.matches_nested(object, &join(parent, name), budget)?
                }
                Clause::AnyOf(policies) => {
                    let mut matches = false;
                    for policy in policies {
                        matches = matches || policy.matches_below(object, parent, budget)?;
                    }
                    matches
                }
            };
            if !matches {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Matches a nested policy. If `path` has several objects, as in an array, one of them must
    /// match all its keys.
    fn matches_nested(
        &self,
        object: Object<'_>,
        path: &str,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        let mut is_later = false;
        let is_second = |value: Json<'_>, _: &mut Budget| -> Outcome {
            Ok(matches!(value, Json::Object(_)).then(|| std::mem::replace(&mut is_later, true)))
        };
        let mut several = Lookup { test: is_second, matches_absent: false };
        if several.in_object(object, path, budget)? != Some(true) {
            return self.matches_below(object, Some(path), budget);
        }
        let test = |value: Json<'_>, budget: &mut Budget| -> Outcome {
            let Json::Object(element) = value else { return Ok(None) };
            self.matches_below(element, None, budget).map(Some)
        };
        Ok(Lookup { test, matches_absent: false }.in_object(object, path, budget)? == Some(true))
    }
}

fn join<'n>(parent: Option<&str>, name: &'n str) -> Cow<'n, str> {
    parent.map_or(Cow::Borrowed(name), |parent| [parent, name].join(".").into())
}

/// Returns whether any of `rules` matches a scalar value at `path`, or the lack of one.
fn matches_field(
    rules: &[Rule],
    object: Object<'_>,
    path: &str,
    budget: &mut Budget,
) -> Result<bool, EvaluationError> {
    let test = |value: Json<'_>, budget: &mut Budget| -> Outcome {
        let value = match value {
            Json::Null => FieldValue::Null,
            Json::Bool(value) => FieldValue::Bool(value),
            Json::Number(number) => {
                Number::from_json(&number).map_or(FieldValue::Other, FieldValue::Number)
            }
            Json::Text(text) => FieldValue::Text(text),
            Json::Array(_) | Json::Object(_) => return Ok(None),
        };
        rule::any(rules, value, budget).map(Some)
    };
    budget.charge_search(rules.len(), 0)?;
    let matches_absent = rules.iter().any(Rule::matches_absent_key);
    let found = Lookup { test, matches_absent }.in_object(object, path, budget)?;
    Ok(found.unwrap_or(matches_absent))
}

/// A search of the values at a path, which ends at the first match. An array stands for its
/// elements, at any depth.
struct Lookup<T> {
    test: T,
    /// Whether an object in an array matches if it lacks the rest of the path.
    matches_absent: bool,
}

impl<T: FnMut(Json<'_>, &mut Budget) -> Outcome> Lookup<T> {
    /// Tries each beginning of `path` that ends at a dot, and the whole path, as a member's name.
    fn in_object(&mut self, object: Object<'_>, path: &str, budget: &mut Budget) -> Outcome {
        budget.charge_bytes(path.len())?;
        let splits = path.match_indices('.').map(|(at, _)| {
            let (name, rest) = path.split_at(at);
            (name, rest.get(1..))
        });
        let mut found = None;
        for (name, rest) in splits.chain([(path, None)]) {
            budget.charge(1)?;
            budget.charge_sorted_lookup(1, name.len(), object.len())?;
            if let Some(value) = object.get(name) {
                found = found.max(self.in_value(value, rest, budget)?);
            }
            if found == Some(true) {
                break;
            }
        }
        Ok(found)
    }

    /// Searches `value` for the `rest` of the path, or tests it at the end of the path.
    fn in_value(&mut self, value: Json<'_>, rest: Option<&str>, budget: &mut Budget) -> Outcome {
        match (value, rest) {
            (Json::Array(array), _) => {
                let mut found = None;
                for item in array.items() {
                    budget.charge(1)?;
                    let may_lack = rest.is_some() && matches!(item, Json::Object(_));
                    let absent = (may_lack && self.matches_absent).then_some(true);
                    found = found.max(self.in_value(item, rest, budget)?.or(absent));
                    if found == Some(true) {
                        break;
                    }
                }
                Ok(found)
            }
            (Json::Object(object), Some(rest)) => self.in_object(object, rest, budget),
            (_, Some(_)) => Ok(None),
            (value, None) => (self.test)(value, budget),
        }
    }
}
