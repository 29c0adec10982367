//! Built-in CEL operators. Each counts the data that it reads against the evaluation's cost limit.

use std::cmp::Ordering;
use std::rc::Rc;

use crate::cost::Budget;
use crate::error::EvaluationError;

use super::node::Operator;
use super::value::{Dictionary, List, Shared, Value};

pub(crate) type EvalResult<'a> = Result<Value<'a>, EvaluationError>;

/// Creates the error for an operator or function that is not defined for these operand types.
pub(crate) fn type_error(operation: &'static str, values: &[&Value<'_>]) -> EvaluationError {
    let names: Vec<&str> = values.iter().map(|value| value.type_name()).collect();
    EvaluationError::Types { operation, types: names.join(" and ") }
}

pub(crate) fn binary<'a>(
    operator: Operator,
    left: &Value<'a>,
    right: &Value<'a>,
    budget: &mut Budget,
) -> EvalResult<'a> {
    let ordered = |accepted: [Ordering; 2], budget: &mut Budget| {
        let order = compare(operator, left, right, budget)?;
        Ok(Value::Bool(order.is_some_and(|order| accepted.contains(&order))))
    };
    match operator {
        Operator::Equal => equal(left, right, budget).map(Value::Bool),
        Operator::NotEqual => equal(left, right, budget).map(|equal| Value::Bool(!equal)),
        Operator::Less => ordered([Ordering::Less; 2], budget),
        Operator::LessEqual => ordered([Ordering::Less, Ordering::Equal], budget),
        Operator::Greater => ordered([Ordering::Greater; 2], budget),
        Operator::GreaterEqual => ordered([Ordering::Greater, Ordering::Equal], budget),
        Operator::In => contains(right, left, budget).map(Value::Bool),
        Operator::Add => add(left, right, budget),
        Operator::Subtract | Operator::Multiply | Operator::Divide | Operator::Remainder => {
            arithmetic(operator, left, right)
        }
    }
}

fn add<'a>(left: &Value<'a>, right: &Value<'a>, budget: &mut Budget) -> EvalResult<'a> {
    match (left, right) {
        (Value::Text(a), Value::Text(b)) => {
            budget.charge_bytes(a.len().saturating_add(b.len()))?;
            budget.allocate::<u8>(a.len().saturating_add(b.len()))?;
            Ok(Value::text(&[&**a, &**b].concat()))
        }
        (Value::Bytes(a), Value::Bytes(b)) => {
            budget.charge_bytes(a.len().saturating_add(b.len()))?;
            budget.allocate::<u8>(a.len().saturating_add(b.len()))?;
            Ok(Value::Bytes(Shared::Built([&**a, &**b].concat().into())))
        }
        (Value::List(a), Value::List(b)) => {
            let length = a.len().saturating_add(b.len());
            budget.charge(length)?;
            budget.allocate::<Value<'_>>(length)?;
            let items = |list: &List<'a>| {
                let list = list.clone();
                (0..list.len()).filter_map(move |index| list.get(index))
            };
            Ok(Value::list(items(a).chain(items(b)).collect()))
        }
        (a, b) => arithmetic(Operator::Add, a, b),
    }
}

/// Arithmetic on mixed numeric types, so that `body.price * 1.2` and `body.count % 2` work for
/// integers in the JSON body too. This extends the CEL specification, where a JSON number is a
/// double and combines only with doubles.
fn mixed_arithmetic(
    operator: Operator,
    left: &Value<'_>,
    right: &Value<'_>,
) -> Option<Value<'static>> {
    if let (Some(a), Some(b)) = (integer_value(left), integer_value(right)) {
        let exact = match (operator, a.checked_rem(b)) {
            (Operator::Add, _) => a.checked_add(b),
            (Operator::Subtract, _) => a.checked_sub(b),
            (Operator::Multiply, _) => a.checked_mul(b),
            (Operator::Remainder, rest) => rest,
            // An inexact division falls through to floating point, which keeps the fraction.
            (Operator::Divide, Some(0)) => a.checked_div(b),
            _ => None,
        };
        if exact.is_some() {
            return exact.map(Value::JsonInt);
        }
    }
    let double = match (operator, Number::of(left)?.to_f64(), Number::of(right)?.to_f64()) {
        (Operator::Add, a, b) => a + b,
        (Operator::Subtract, a, b) => a - b,
        (Operator::Multiply, a, b) => a * b,
        (Operator::Divide, a, b) => a / b,
        _ => return None,
    };
    Some(Value::Double(double))
}

fn integer_value(value: &Value<'_>) -> Option<i128> {
    match Number::of(value)? {
        Number::Integer(integer) => Some(integer),
        Number::Float(_) => None,
    }
}

fn arithmetic<'a>(operator: Operator, left: &Value<'a>, right: &Value<'a>) -> EvalResult<'a> {
    let operation = operator.name();
    let is_mixed = matches!(
        (left, right),
        (Value::JsonInt(_), _)
            | (_, Value::JsonInt(_))
            | (Value::Double(_), Value::Int(_) | Value::Uint(_))
            | (Value::Int(_) | Value::Uint(_), Value::Double(_))
    );
    if is_mixed {
        return mixed_arithmetic(operator, left, right).ok_or_else(|| {
            if integer_value(left).is_some() && integer_value(right) == Some(0) {
                EvaluationError::Arithmetic { operation, problem: "division by zero" }
            } else {
                type_error(operation, &[left, right])
            }
        });
    }
    let result = match (operator, left, right) {
        (Operator::Add, Value::Int(a), Value::Int(b)) => a.checked_add(*b).map(Value::Int),
        (Operator::Subtract, Value::Int(a), Value::Int(b)) => a.checked_sub(*b).map(Value::Int),
        (Operator::Multiply, Value::Int(a), Value::Int(b)) => a.checked_mul(*b).map(Value::Int),
        (Operator::Divide | Operator::Remainder, Value::Int(_), Value::Int(0))
        | (Operator::Divide | Operator::Remainder, Value::Uint(_), Value::Uint(0)) => {
            return Err(EvaluationError::Arithmetic { operation, problem: "division by zero" });
        }
        (Operator::Divide, Value::Int(a), Value::Int(b)) => a.checked_div(*b).map(Value::Int),
        (Operator::Remainder, Value::Int(a), Value::Int(b)) => a.checked_rem(*b).map(Value::Int),
        (Operator::Add, Value::Uint(a), Value::Uint(b)) => a.checked_add(*b).map(Value::Uint),
        (Operator::Subtract, Value::Uint(a), Value::Uint(b)) => a.checked_sub(*b).map(Value::Uint),
        (Operator::Multiply, Value::Uint(a), Value::Uint(b)) => a.checked_mul(*b).map(Value::Uint),
        (Operator::Divide, Value::Uint(a), Value::Uint(b)) => a.checked_div(*b).map(Value::Uint),
        (Operator::Remainder, Value::Uint(a), Value::Uint(b)) => a.checked_rem(*b).map(Value::Uint),
        (Operator::Add, Value::Double(a), Value::Double(b)) => Some(Value::Double(a + b)),
        (Operator::Subtract, Value::Double(a), Value::Double(b)) => Some(Value::Double(a - b)),
        (Operator::Multiply, Value::Double(a), Value::Double(b)) => Some(Value::Double(a * b)),
        (Operator::Divide, Value::Double(a), Value::Double(b)) => Some(Value::Double(a / b)),
        _ => return Err(type_error(operation, &[left, right])),
    };
    result.ok_or(EvaluationError::Arithmetic { operation, problem: "integer overflow" })
}

pub(crate) fn negate<'a>(value: &Value<'a>) -> EvalResult<'a> {
    let out_of_range = EvaluationError::Arithmetic { operation: "-", problem: "integer overflow" };
    if let Value::Int(int) = value {
        return int.checked_neg().map(Value::Int).ok_or(out_of_range);
    }
    if let Value::JsonInt(integer) = value {
        return integer.checked_neg().map(Value::JsonInt).ok_or(out_of_range);
    }
    let Value::Double(double) = value else { return Err(type_error("-", &[value])) };
    Ok(Value::Double(-double))
}

/// A number of any type.
#[derive(Clone, Copy)]
enum Number {
    Integer(i128),
    Float(f64),
}

impl Number {
    fn of(value: &Value<'_>) -> Option<Self> {
        match value {
            Value::Int(int) => Some(Self::Integer((*int).into())),
            Value::JsonInt(integer) => Some(Self::Integer(*integer)),
            Value::Uint(uint) => Some(Self::Integer((*uint).into())),
            Value::Double(double) => Some(Self::Float(*double)),
            Value::Null
            | Value::Bool(_)
            | Value::Text(_)
            | Value::Bytes(_)
            | Value::List(_)
            | Value::Map(_)
            | Value::Type(_) => None,
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "floating-point arithmetic rounds")]
    fn to_f64(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }

    fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => Some(a.cmp(&b)),
            (Self::Float(a), Self::Float(b)) => a.partial_cmp(&b),
            (Self::Integer(a), Self::Float(b)) => compare_integer_to_float(a, b),
            (Self::Float(a), Self::Integer(b)) => {
                compare_integer_to_float(b, a).map(Ordering::reverse)
            }
        }
    }
}

/// Compares an integer with a double exactly, without rounding the integer.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates only far beyond 64 bits")]
fn compare_integer_to_float(integer: i128, float: f64) -> Option<Ordering> {
    if float.is_nan() {
        return None;
    }
    match integer.cmp(&(float.trunc() as i128)) {
        Ordering::Equal => 0.0.partial_cmp(&float.fract()),
        order @ (Ordering::Less | Ordering::Greater) => Some(order),
    }
}

/// Orders two values. Returns `None` if either is NaN.
fn compare(
    operator: Operator,
    left: &Value<'_>,
    right: &Value<'_>,
    budget: &mut Budget,
) -> Result<Option<Ordering>, EvaluationError> {
    match (left, right) {
        (Value::Text(a), Value::Text(b)) => {
            budget.charge_bytes(a.len().min(b.len()))?;
            Ok(Some((**a).cmp(&**b)))
        }
        (Value::Bytes(a), Value::Bytes(b)) => {
            budget.charge_bytes(a.len().min(b.len()))?;
            Ok(Some((**a).cmp(&**b)))
        }
        (Value::Bool(a), Value::Bool(b)) => Ok(Some(a.cmp(b))),
        (a, b) => match (Number::of(a), Number::of(b)) {
            (Some(a), Some(b)) => Ok(a.compare(b)),
            (None, _) | (_, None) => Err(type_error(operator.name(), &[a, b])),
        },
    }
}

/// Returns whether two values are equal. Values of different types are unequal, except for numbers.
pub(crate) fn equal(
    left: &Value<'_>,
    right: &Value<'_>,
    budget: &mut Budget,
) -> Result<bool, EvaluationError> {
    budget.charge(1)?;
    Ok(match (left, right) {
        (Value::Null, Value::Null) => true,
        (Value::Bool(a), Value::Bool(b)) => a == b,
        (Value::Text(a), Value::Text(b)) => {
            budget.charge_bytes(a.len().min(b.len()))?;
            **a == **b
        }
        (Value::Bytes(a), Value::Bytes(b)) => {
            budget.charge_bytes(a.len().min(b.len()))?;
            **a == **b
        }
        (Value::Type(a), Value::Type(b)) => a == b,
        (Value::List(a), Value::List(b)) => {
            if a.len() != b.len() {
                return Ok(false);
            }
            for index in 0..a.len() {
                let (Some(a), Some(b)) = (a.get(index), b.get(index)) else { return Ok(false) };
                if !equal(&a, &b, budget)? {
                    return Ok(false);
                }
            }
            true
        }
        (Value::Map(a), Value::Map(b)) => {
            a.charge_keys(budget)?;
            b.charge_keys(budget)?;
            let keys = a.keys();
            if keys.len() != b.len() {
                return Ok(false);
            }
            for key in keys {
                let (Some(a), Some(b)) = (lookup(a, &key, budget)?, lookup(b, &key, budget)?)
                else {
                    return Ok(false);
                };
                if !equal(&a, &b, budget)? {
                    return Ok(false);
                }
            }
            true
        }
        (a, b) => match (Number::of(a), Number::of(b)) {
            (Some(a), Some(b)) => a.compare(b) == Some(Ordering::Equal),
            (None, _) | (_, None) => false,
        },
    })
}

/// Whether `value` has a type that is allowed as a map key.
pub(crate) fn is_key(value: &Value<'_>) -> bool {
    matches!(
        value,
        Value::Text(_) | Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::JsonInt(_)
    )
}

/// Whether `value` can be used in a map lookup. A double matches the integer key of the same value.
fn is_lookup_key(value: &Value<'_>) -> bool {
    is_key(value) || matches!(value, Value::Double(_))
}

/// Returns the value that `map` has for `key`.
pub(crate) fn lookup<'a>(
    map: &Dictionary<'a>,
    key: &Value<'_>,
    budget: &mut Budget,
) -> Result<Option<Value<'a>>, EvaluationError> {
    if let Dictionary::Built(entries) = map {
        for (entry_key, value) in entries.iter() {
            if equal(entry_key, key, budget)? {
                return Ok(Some(value.clone()));
            }
        }
        return Ok(None);
    }
    if let Value::Text(name) = key { field(map, name, budget) } else { Ok(None) }
}

/// Returns the value that `map` has for the string key `name`.
pub(crate) fn field<'a>(
    map: &Dictionary<'a>,
    name: &str,
    budget: &mut Budget,
) -> Result<Option<Value<'a>>, EvaluationError> {
    map.charge_search(name, budget)?;
    let found = map.get(name);
    if let Dictionary::Headers(_) = map {
        // Charges the evaluation budget for the UTF-8 validation of the header value.
        if let Some(Value::Text(text)) = &found {
            budget.charge_bytes(text.len())?;
        } else if let Some(Value::Bytes(bytes)) = &found {
            budget.charge_bytes(bytes.len())?;
        }
    }
    Ok(found)
}

/// Evaluates `value in container`.
fn contains(
    container: &Value<'_>,
    value: &Value<'_>,
    budget: &mut Budget,
) -> Result<bool, EvaluationError> {
    if let Value::List(list) = container {
        for index in 0..list.len() {
            if let Some(item) = list.get(index)
                && equal(&item, value, budget)?
            {
                return Ok(true);
            }
        }
        return Ok(false);
    }
    if let Value::Map(map) = container
        && is_lookup_key(value)
    {
        return Ok(lookup(map, value, budget)?.is_some());
    }
    Err(type_error("in", &[value, container]))
}

/// Evaluates `value[index]`.
pub(crate) fn index<'a>(
    value: &Value<'a>,
    index: &Value<'a>,
    budget: &mut Budget,
) -> EvalResult<'a> {
    match (value, index) {
        (Value::List(list), Value::Int(at)) => {
            let item = usize::try_from(*at).ok().and_then(|at| list.get(at));
            item.ok_or(EvaluationError::Index { index: *at, length: list.len() })
        }
        (Value::List(list), Value::JsonInt(at)) => {
            let item = usize::try_from(*at).ok().and_then(|at| list.get(at));
            let index = i64::try_from(*at).unwrap_or(i64::MAX);
            item.ok_or(EvaluationError::Index { index, length: list.len() })
        }
        (Value::List(list), Value::Uint(at)) => {
            let item = usize::try_from(*at).ok().and_then(|at| list.get(at));
            let index = i64::try_from(*at).unwrap_or(i64::MAX);
            item.ok_or(EvaluationError::Index { index, length: list.len() })
        }
        #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
        (Value::List(list), Value::Double(at)) if at.fract() == 0.0 => {
            let index = *at as i64;
            let item = usize::try_from(index).ok().and_then(|at| list.get(at));
            item.ok_or(EvaluationError::Index { index, length: list.len() })
        }
        (Value::Map(map), key) if is_lookup_key(key) => lookup(map, key, budget)?
            .ok_or_else(|| EvaluationError::NoSuchKey { key: format_key(key) }),
        (value, index) => Err(type_error("[]", &[value, index])),
    }
}

fn format_key(key: &Value<'_>) -> String {
    match key {
        Value::Text(text) => text.chars().take(64).collect(),
        Value::Int(int) => int.to_string(),
        Value::JsonInt(integer) => integer.to_string(),
        Value::Uint(uint) => format!("{uint}u"),
        Value::Bool(value) => value.to_string(),
        Value::Null
        | Value::Double(_)
        | Value::Bytes(_)
        | Value::List(_)
        | Value::Map(_)
        | Value::Type(_) => key.type_name().to_owned(),
    }
}

/// Appends `item` to `list`: in place if the list is not shared, otherwise to a copy.
pub(crate) fn append<'a>(list: Value<'a>, item: Value<'a>, budget: &mut Budget) -> EvalResult<'a> {
    let Value::List(List::Built(mut items)) = list else {
        return add(&list, &Value::list(vec![item]), budget);
    };
    budget.allocate::<Value<'_>>(1)?;
    match Rc::get_mut(&mut items) {
        Some(unshared) => unshared.push(item),
        None => {
            budget.charge(items.len())?;
            budget.allocate::<Value<'_>>(items.len())?;
            Rc::make_mut(&mut items).push(item);
        }
    }
    Ok(Value::List(List::Built(items)))
}
