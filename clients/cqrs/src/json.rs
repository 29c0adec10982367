//! Converts values to and from JSON. An enum becomes a type name and the JSON of its fields.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_client::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Error;
use crate::fingerprint::ensure_finite;

/// Decodes an event as the variant of `E` that has the name of its type.
///
/// # Errors
/// Returns [`Error::Invalid`] if there is no such variant, the data does not match its fields, or
/// the node could not convert the event to the version that the client asked for.
pub fn decode_event<E: DeserializeOwned>(event: &v1::Event) -> Result<E, Error> {
    let decoded = match event.conversion_error() {
        // Data of another version could decode too, with another meaning.
        Some(reason) => Err(Error::Invalid(reason.into())),
        None => decode_variant(&event.r#type, &event.data),
    };
    decoded.map_err(|error| {
        Error::Invalid(format!("event {} of stream {:?}: {error}", event.revision, event.stream))
    })
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Bytes, Error> {
    let data = ensure_finite(value).and_then(|()| serde_json::to_vec(value));
    data.map(Bytes::from).map_err(|error| unencodable::<T>(&error))
}

/// Decodes a value; `subject` names it in the error.
pub(crate) fn decode<T: DeserializeOwned>(subject: &str, data: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(data)
        .map_err(|error| Error::Invalid(format!("cannot decode {subject:?}: {error}")))
}

/// Returns the name of an enum's variant, and its fields; `{}` if it has none.
pub(crate) fn encode_variant<T: Serialize>(value: &T) -> Result<(String, Bytes), Error> {
    let value = ensure_finite(value).and_then(|()| serde_json::to_value(value));
    let value = value.map_err(|error| unencodable::<T>(&error))?;
    if let Value::String(name) = value {
        return Ok((name, Bytes::from_static(b"{}")));
    }
    let object = value.as_object().filter(|object| object.len() == 1);
    let Some((name, fields)) = object.and_then(|object| object.iter().next()) else {
        return Err(unencodable::<T>(&"expected an enum with serde's default representation"));
    };
    Ok((name.clone(), encode(fields)?))
}

pub(crate) fn decode_variant<T: DeserializeOwned>(name: &str, data: &[u8]) -> Result<T, Error> {
    let quoted = encode(&name)?;
    let parts: [&[u8]; 5] = [b"{", &quoted, b":", data, b"}"];
    decode(name, &parts.concat()).or_else(|error| {
        // Like any other variant, a unit variant ignores fields that it does not have.
        if data.trim_ascii().is_empty() || field_names(data).is_some() {
            serde_json::from_slice(&quoted).map_err(|_| error)
        } else {
            Err(error)
        }
    })
}

/// Whether the enum `T` has no variant with this name.
pub(crate) fn lacks_variant<T: DeserializeOwned>(name: &str) -> bool {
    let decoded = serde_json::from_value::<T>(name.into());
    decoded.is_err_and(|error| error.to_string().starts_with("unknown variant"))
}

/// Returns the names of the members of a JSON object, or `None` for any other data.
pub(crate) fn field_names(data: &[u8]) -> Option<Vec<String>> {
    let fields: BTreeMap<String, Value> = serde_json::from_slice(data).ok()?;
    Some(fields.into_keys().collect())
}

fn unencodable<T>(reason: &dyn std::fmt::Display) -> Error {
    Error::Invalid(format!("cannot encode {} as JSON: {reason}", std::any::type_name::<T>()))
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Event {
        Added { amount: u64 },
        Reset {},
        Closed,
    }

    #[test]
    fn a_variant_becomes_a_type_and_its_fields() {
        for (event, name, data) in [
            (Event::Added { amount: u64::MAX }, "Added", r#"{"amount":18446744073709551615}"#),
            (Event::Reset {}, "Reset", "{}"),
            (Event::Closed, "Closed", "{}"),
        ] {
            assert_eq!(encode_variant(&event).unwrap(), (name.to_owned(), Bytes::from(data)));
            assert_eq!(decode_variant::<Event>(name, data.as_bytes()).unwrap(), event);
        }
    }

    #[test]
    fn a_number_that_would_be_stored_as_null_is_refused() {
        assert!(encode(&[Some(f64::NAN)]).unwrap_err().to_string().contains("NaN"));
        assert!(encode_variant(&Ok::<_, ()>(Some(f32::INFINITY))).is_err());
        assert_eq!(encode(&[Some(1.5), None]).unwrap(), "[1.5,null]");
    }

    #[test]
    fn a_unit_variant_ignores_extra_fields() {
        assert_eq!(decode_variant::<Event>("Closed", br#"{"by":"a"}"#), Ok(Event::Closed));
        assert_eq!(decode_variant::<Event>("Closed", b""), Ok(Event::Closed));
        assert!(decode_variant::<Event>("Closed", b"{").is_err());
    }

    #[test]
    fn an_event_that_was_not_converted_is_not_decoded() {
        let mut event = v1::Event { r#type: "Closed".to_owned(), ..Default::default() };
        assert_eq!(decode_event(&event), Ok(Event::Closed));
        event.convert_error = "No converter found".to_owned();
        assert!(decode_event::<Event>(&event).is_err());
    }

    #[test]
    fn an_unknown_variant_differs_from_a_malformed_one() {
        assert_eq!(["Gone", "Added", "Closed"].map(lacks_variant::<Event>), [true, false, false]);
    }

    #[test]
    fn errors_name_the_type_and_the_field() {
        let error = |name, data: &str| {
            decode_variant::<Event>(name, data.as_bytes()).unwrap_err().to_string()
        };
        assert!(error("Gone", "{}").contains("unknown variant `Gone`"));
        assert!(error("Added", "{}").contains("missing field `amount`"));
        assert!(encode_variant(&[1, 2]).unwrap_err().to_string().contains("expected an enum"));
    }
}
