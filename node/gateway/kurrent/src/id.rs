//! Event ids, which are always UUIDs in KurrentDB's API.

use md5::{Digest as _, Md5};
use tonic::Status;
use uuid::Uuid;

use crate::error::missing;
use crate::wire::{self, uuid::Value, uuid_option::Form};

/// The form of the UUIDs in a call's responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UuidForm {
    Structured,
    Text,
}

impl UuidForm {
    /// Returns the form that a client asks for.
    pub(crate) fn requested(option: Option<wire::UuidOption>) -> Self {
        match option.and_then(|option| option.form) {
            Some(Form::Text(_)) => Self::Text,
            Some(Form::Structured(_)) | None => Self::Structured,
        }
    }

    pub(crate) fn encode(self, id: Uuid) -> wire::Uuid {
        let (high, low) = id.as_u64_pair();
        let halves = wire::UuidHalves { high: high.cast_signed(), low: low.cast_signed() };
        let value = match self {
            Self::Structured => Value::Structured(halves),
            Self::Text => Value::Text(id.to_string()),
        };
        wire::Uuid { value: Some(value) }
    }
}

/// Decodes a UUID of either form.
pub(crate) fn decode(id: Option<&wire::Uuid>) -> Result<Uuid, Status> {
    match id.and_then(|id| id.value.as_ref()) {
        Some(Value::Structured(halves)) => {
            Ok(Uuid::from_u64_pair(halves.high.cast_unsigned(), halves.low.cast_unsigned()))
        }
        Some(Value::Text(text)) => parse(text),
        None => Err(missing("id")),
    }
}

/// Parses a UUID that a client sent as text.
pub(crate) fn parse(text: &str) -> Result<Uuid, Status> {
    Uuid::try_parse(text).map_err(|_| {
        let start: String = text.chars().take(64).collect();
        Status::invalid_argument(format!("id {start:?} is not a UUID"))
    })
}

/// Returns the UUID of a stored event. A native id that is not a UUID is unique only within its
/// stream, so its name-based UUID covers both.
pub(crate) fn of_event(stream: &str, id: &str) -> Uuid {
    Uuid::try_parse(id).unwrap_or_else(|_| {
        let digest = Md5::new().chain_update(stream).chain_update([0]).chain_update(id).finalize();
        uuid::Builder::from_md5_bytes(digest.into()).into_uuid()
    })
}

/// Returns the UUID of a node or a subscription. Some clients check its version and variant.
pub(crate) fn of_numbers(high: u64, low: u64) -> Uuid {
    let digest = Md5::new().chain_update(high.to_be_bytes()).chain_update(low.to_be_bytes());
    uuid::Builder::from_md5_bytes(digest.finalize().into()).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "ffffffff-ffff-fffe-0000-000000000102";

    #[test]
    fn both_forms_carry_the_same_uuid() {
        let id = of_event("a", ID);
        let structured = UuidForm::requested(None).encode(id);
        let halves = wire::UuidHalves { high: -2, low: 0x102 };
        assert_eq!(structured.value, Some(Value::Structured(halves)));
        let text = UuidForm::Text.encode(id);
        assert_eq!(text.value, Some(Value::Text(ID.to_owned())));
        for encoded in [structured, text] {
            assert_eq!(decode(Some(&encoded)).expect("a UUID"), id);
        }
    }

    #[test]
    fn other_ids_get_a_stable_uuid_for_each_stream() {
        assert_eq!(
            of_event("order-1", "created").to_string(),
            "ffd10885-4ee2-3b73-95c4-c1e8e9919845"
        );
        assert_ne!(of_event("order-1", "created"), of_event("order-2", "created"));
    }

    #[test]
    fn an_invalid_or_missing_id_is_refused() {
        assert_eq!(parse("x").expect_err("invalid").message(), "id \"x\" is not a UUID");
        assert!(decode(Some(&wire::Uuid::default())).is_err());
    }
}
