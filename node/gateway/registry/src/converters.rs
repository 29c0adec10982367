//! `/subjects/{subject}/converters`, an extension of Confluent's API. A converter is an object with
//! the labels `from` and `to`, and a JSON Patch (RFC 6902) in `patch`.

use kontiki_broker::schemas::Converter;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::{ApiError, Result};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConverterRequest {
    from: String,
    to: String,
    /// An array of operations, or its text. Responses have the text, as they do for schemas.
    patch: Value,
}

pub(crate) async fn list(call: &Call, subject: &str) -> Result {
    let page = call.query.page()?;
    let converters = call.session.list_converters(subject).await?;
    let converters = page.select(converters.iter().map(converter_json));
    Ok(json!(converters).to_string())
}

/// Adds a converter, or replaces the one between the same labels.
pub(crate) async fn set(call: &Call, subject: &str) -> Result {
    let ConverterRequest { from, to, patch } = call.json()?;
    let patch = patch.as_str().map_or_else(|| patch.to_string(), str::to_owned);
    let converter = Converter { from, to, patch };
    let response = converter_json(&converter).to_string();
    call.session.set_converter(subject, converter).await?;
    Ok(response)
}

/// Deletes the converter that the parameters `from` and `to` name.
pub(crate) async fn delete(call: &Call, subject: &str) -> Result {
    let (Some(from), Some(to)) = (call.query.get("from"), call.query.get("to")) else {
        return Err(ApiError::new(400, "name the converter with the parameters from and to").into());
    };
    call.session.delete_converter(subject, from, to).await?;
    Ok(json!({ "from": from, "to": to }).to_string())
}

fn converter_json(converter: &Converter) -> Value {
    json!({ "from": converter.from, "to": converter.to, "patch": converter.patch })
}
