//! Evaluates filter policies on the message body.

use serde_json::{Map, Value};

use crate::cost::Budget;
use crate::error::EvaluationError;
use crate::message::Message;
use crate::number::Number;

use super::rule::{self, FieldValue, Rule};
use super::{Clause, Policy};

impl Policy {
    /// Returns whether the body matches. A JSON body that is not an object never matches.
    pub(crate) fn matches_body(
        &self,
        message: &Message<'_>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        match message.json()? {
            // The body `{}` matches only a policy without conditions. Even the condition `"exists":
            // false` does not match it.
            Value::Object(object) if object.is_empty() => Ok(self.clauses.is_empty()),
            Value::Object(object) => self.matches_object(Some(object), budget),
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_) => Ok(false),
        }
    }

    /// Returns whether `object` matches. `None` is a missing object, in which every key is absent.
    fn matches_object(
        &self,
        object: Option<&Map<String, Value>>,
        budget: &mut Budget,
    ) -> Result<bool, EvaluationError> {
        for clause in &self.clauses {
            budget.charge(1)?;
            let matches = match clause {
                Clause::Field { name, rules } => match find(object, name, budget)? {
                    None => rules.iter().any(Rule::matches_absent_key),
                    Some(value) => any_element(rules, value, budget)?,
                },
                Clause::Nested { name, policy } => {
                    let nested = find(object, name, budget)?;
                    match policy.matches_nested(nested, budget)? {
                        Some(matches) => matches,
                        None => policy.matches_object(None, budget)?,
                    }
                }
                Clause::AnyOf(policies) => {
                    let mut matches = false;
                    for policy in policies {
                        matches = matches || policy.matches_object(object, budget)?;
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

    /// Returns whether `value` is a matching object or an array that contains one, or `None` if it
    /// contains no object.
    fn matches_nested(
        &self,
        value: Option<&Value>,
        budget: &mut Budget,
    ) -> Result<Option<bool>, EvaluationError> {
        match value {
            Some(Value::Object(object)) => self.matches_object(Some(object), budget).map(Some),
            Some(Value::Array(items)) => {
                let mut found = None;
                for item in items {
                    budget.charge(1)?;
                    match self.matches_nested(Some(item), budget)? {
                        Some(true) => return Ok(Some(true)),
                        Some(false) => found = Some(false),
                        None => {}
                    }
                }
                Ok(found)
            }
            Some(Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) | None => {
                Ok(None)
            }
        }
    }
}

/// Looks up `name` in a JSON object, and charges the cost of the lookup to `budget`.
fn find<'o>(
    object: Option<&'o Map<String, Value>>,
    name: &str,
    budget: &mut Budget,
) -> Result<Option<&'o Value>, EvaluationError> {
    let Some(object) = object else { return Ok(None) };
    budget.charge_sorted_lookup(1, name.len(), object.len())?;
    Ok(object.get(name))
}

/// Returns whether any of `rules` matches `value`. If `value` is an array, one matching element is
/// enough, at any depth.
fn any_element(
    rules: &[Rule],
    value: &Value,
    budget: &mut Budget,
) -> Result<bool, EvaluationError> {
    let field_value = match value {
        Value::Array(items) => {
            for item in items {
                budget.charge(1)?;
                if any_element(rules, item, budget)? {
                    return Ok(true);
                }
            }
            return Ok(false);
        }
        Value::Null => FieldValue::Null,
        Value::Bool(value) => FieldValue::Bool(*value),
        Value::Number(number) => {
            Number::from_json(number).map_or(FieldValue::Other, FieldValue::Number)
        }
        Value::String(text) => FieldValue::Text(text),
        Value::Object(_) => FieldValue::Other,
    };
    rule::any(rules, field_value, budget)
}
