//! Built-in CEL functions. Each deducts the cost of the data that it reads from the evaluation
//! budget.

use crate::cost::Budget;
use crate::error::EvaluationError;

use super::node::Function;
use super::operators::{EvalResult, type_error};
use super::value::{Shared, Value};

/// Calls a built-in function. For a method, the receiver is the first argument.
pub(crate) fn call<'a>(
    function: Function,
    arguments: &[Value<'a>],
    budget: &mut Budget,
) -> EvalResult<'a> {
    match (function, arguments) {
        (Function::Contains | Function::StartsWith | Function::EndsWith, [text, part]) => {
            let (Value::Text(text), Value::Text(part)) = (text, part) else {
                return Err(type_error(function.name(), &[text, part]));
            };
            budget.charge_bytes(text.len().saturating_add(part.len()))?;
            Ok(Value::Bool(if function == Function::StartsWith {
                text.starts_with(&**part)
            } else if function == Function::EndsWith {
                text.ends_with(&**part)
            } else {
                text.contains(&**part)
            }))
        }
        (function, [value]) => call_unary(function, value, budget),
        // Not reached in practice: the compiler checks the argument count.
        (function, arguments) => {
            Err(type_error(function.name(), &arguments.iter().collect::<Vec<_>>()))
        }
    }
}

fn call_unary<'a>(function: Function, value: &Value<'a>, budget: &mut Budget) -> EvalResult<'a> {
    match (function, value) {
        (Function::Type, value) => Ok(Value::Type(value.type_name())),
        (Function::Size, Value::Text(text)) => {
            budget.charge_bytes(text.len())?;
            Ok(size(text.chars().count()))
        }
        (Function::Size, Value::Bytes(bytes)) => Ok(size(bytes.len())),
        (Function::Size, Value::List(list)) => Ok(size(list.len())),
        (Function::Size, Value::Map(map)) => {
            map.charge_keys(budget)?;
            Ok(size(map.len()))
        }
        (Function::Bool, value) => to_bool(value),
        (Function::Int, value) => {
            charge_number(value, budget)?;
            to_int(value)
        }
        (Function::Uint, value) => {
            charge_number(value, budget)?;
            to_uint(value)
        }
        (Function::Double, value) => {
            charge_number(value, budget)?;
            to_double(value)
        }
        (Function::String, value) => to_text(value, budget),
        (Function::Bytes, Value::Bytes(bytes)) => Ok(Value::Bytes(bytes.clone())),
        (Function::Bytes, Value::Text(text)) => {
            budget.charge_bytes(text.len())?;
            Ok(Value::Bytes(match text {
                Shared::Borrowed(text) => Shared::Borrowed(text.as_bytes()),
                Shared::Built(text) => {
                    budget.allocate::<u8>(text.len())?;
                    Shared::Built(text.as_bytes().into())
                }
            }))
        }
        (function, value) => Err(type_error(function.name(), &[value])),
    }
}

fn size<'a>(length: usize) -> Value<'a> {
    Value::Int(i64::try_from(length).unwrap_or(i64::MAX))
}

fn conversion_error(function: Function, value: &Value<'_>) -> EvaluationError {
    EvaluationError::Conversion { function: function.name(), found: value.type_name() }
}

fn to_bool<'a>(value: &Value<'a>) -> EvalResult<'a> {
    match value {
        Value::Bool(value) => Ok(Value::Bool(*value)),
        Value::Text(text) => match &**text {
            "1" | "t" | "true" | "TRUE" | "True" => Ok(Value::Bool(true)),
            "0" | "f" | "false" | "FALSE" | "False" => Ok(Value::Bool(false)),
            _ => Err(conversion_error(Function::Bool, value)),
        },
        Value::Null
        | Value::Int(_)
        | Value::Uint(_)
        | Value::Double(_)
        | Value::JsonInt(_)
        | Value::Bytes(_)
        | Value::List(_)
        | Value::Map(_)
        | Value::Type(_) => Err(type_error("bool", &[value])),
    }
}

/// If `value` is a string, deducts the cost of parsing it as a number from the evaluation budget.
fn charge_number(value: &Value<'_>, budget: &mut Budget) -> Result<(), EvaluationError> {
    if let Value::Text(text) = value { budget.charge_number(text.len()) } else { Ok(()) }
}

#[expect(clippy::cast_possible_truncation, reason = "checked to be in range")]
fn to_int<'a>(value: &Value<'a>) -> EvalResult<'a> {
    let int = match value {
        Value::Int(int) => Some(*int),
        Value::JsonInt(integer) => i64::try_from(*integer).ok(),
        Value::Uint(uint) => i64::try_from(*uint).ok(),
        // The bound is 2^63 because a double cannot represent `i64::MAX` exactly.
        Value::Double(double) if double.abs() < 9_223_372_036_854_775_808.0 => Some(*double as i64),
        Value::Double(_) => None,
        Value::Text(text) => text.parse().ok(),
        Value::Null
        | Value::Bool(_)
        | Value::Bytes(_)
        | Value::List(_)
        | Value::Map(_)
        | Value::Type(_) => return Err(type_error("int", &[value])),
    };
    int.map(Value::Int).ok_or_else(|| conversion_error(Function::Int, value))
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked above")]
fn to_uint<'a>(value: &Value<'a>) -> EvalResult<'a> {
    let uint = match value {
        Value::Uint(uint) => Some(*uint),
        Value::Int(int) => u64::try_from(*int).ok(),
        Value::JsonInt(integer) => u64::try_from(*integer).ok(),
        Value::Double(double) if *double >= 0.0 && *double < 18_446_744_073_709_551_616.0 => {
            Some(*double as u64)
        }
        Value::Double(_) => None,
        Value::Text(text) => text.parse().ok(),
        Value::Null
        | Value::Bool(_)
        | Value::Bytes(_)
        | Value::List(_)
        | Value::Map(_)
        | Value::Type(_) => return Err(type_error("uint", &[value])),
    };
    uint.map(Value::Uint).ok_or_else(|| conversion_error(Function::Uint, value))
}

#[expect(clippy::cast_precision_loss, reason = "double() rounds by definition")]
fn to_double<'a>(value: &Value<'a>) -> EvalResult<'a> {
    let double = match value {
        Value::Double(double) => Some(*double),
        Value::Int(int) => Some(*int as f64),
        Value::JsonInt(integer) => Some(*integer as f64),
        Value::Uint(uint) => Some(*uint as f64),
        Value::Text(text) => text.parse().ok(),
        Value::Null
        | Value::Bool(_)
        | Value::Bytes(_)
        | Value::List(_)
        | Value::Map(_)
        | Value::Type(_) => return Err(type_error("double", &[value])),
    };
    double.map(Value::Double).ok_or_else(|| conversion_error(Function::Double, value))
}

fn to_text<'a>(value: &Value<'a>, budget: &mut Budget) -> EvalResult<'a> {
    Ok(match value {
        Value::Text(text) => Value::Text(text.clone()),
        Value::Bool(value) => Value::text(if *value { "true" } else { "false" }),
        Value::Int(int) => Value::text(&int.to_string()),
        Value::JsonInt(integer) => Value::text(&integer.to_string()),
        Value::Uint(uint) => Value::text(&uint.to_string()),
        Value::Double(double) => {
            // A formatted double can have more than 300 digits.
            let text = double.to_string();
            budget.charge_chars(text.len())?;
            Value::text(&text)
        }
        Value::Bytes(bytes) => {
            budget.charge_bytes(bytes.len())?;
            budget.allocate::<u8>(bytes.len())?;
            match std::str::from_utf8(bytes) {
                Ok(text) => Value::text(text),
                Err(_) => return Err(conversion_error(Function::String, value)),
            }
        }
        Value::Null | Value::List(_) | Value::Map(_) | Value::Type(_) => {
            return Err(type_error("string", &[value]));
        }
    })
}
