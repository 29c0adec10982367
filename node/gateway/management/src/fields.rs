//! Reads the fields of a request body. Tools may send booleans and numbers as strings, and `[]` for
//! `{}`.

use kontiki_amqp::topology::Arguments;
use serde_json::Value;

use crate::response::{ApiError, Result};

fn expected(name: &str, expected_type: &str) -> ApiError {
    ApiError::bad_request(format!("field {name}: expected {expected_type}"))
}

pub(crate) fn text<'a>(body: &'a Value, name: &str) -> Result<&'a str> {
    body[name].as_str().ok_or_else(|| expected(name, "a string"))
}

pub(crate) fn text_or<'a>(body: &'a Value, name: &str, default: &'a str) -> Result<&'a str> {
    if body[name].is_null() { Ok(default) } else { text(body, name) }
}

pub(crate) fn flag(body: &Value, name: &str, default: bool) -> Result<bool> {
    let value = &body[name];
    let given = value.as_bool().or_else(|| value.as_str()?.parse().ok());
    given.or(value.is_null().then_some(default)).ok_or_else(|| expected(name, "true or false"))
}

pub(crate) fn number<T: TryFrom<i64>>(body: &Value, name: &str) -> Result<T> {
    let value = &body[name];
    let given = value.as_i64().or_else(|| value.as_str()?.parse().ok());
    given.and_then(|it| it.try_into().ok()).ok_or_else(|| expected(name, "an integer in range"))
}

pub(crate) fn object(body: &Value, name: &str) -> Result<Arguments> {
    if list(body, name).is_ok_and(<[Value]>::is_empty) {
        return Ok(Arguments::new());
    }
    body[name].as_object().cloned().ok_or_else(|| expected(name, "an object"))
}

pub(crate) fn list<'a>(body: &'a Value, name: &str) -> Result<&'a [Value]> {
    if body[name].is_null() {
        return Ok(&[]);
    }
    body[name].as_array().map(Vec::as_slice).ok_or_else(|| expected(name, "a list"))
}

/// Reads the field `tags`: a list or a comma-separated string.
pub(crate) fn tags(body: &Value) -> Result<Vec<String>> {
    let all: Option<Vec<&str>> = match body["tags"].as_str() {
        Some(text) => Some(text.split(',').map(str::trim).collect()),
        None => list(body, "tags")?.iter().map(Value::as_str).collect(),
    };
    let all = all.ok_or_else(|| expected("tags", "strings"))?;
    Ok(all.into_iter().filter(|tag| !tag.is_empty()).map(str::to_owned).collect())
}

/// Merges the fields of `more` into `object`.
pub(crate) fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut object, more) {
        fields.extend(more);
    }
    object
}
