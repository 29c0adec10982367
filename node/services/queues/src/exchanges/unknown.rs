//! Errors for exchange operations.

use kontiki_shards::Error;

/// Returns the catalog's error for an exchange that does not exist.
pub(super) fn unknown_exchange(name: &str) -> Error {
    let refusal = kontiki_state::rejection::ExchangeRefusal::Unknown { name: name.to_owned() };
    kontiki_state::Rejection::from(refusal).into()
}

/// Returns the error for a catalog reply of the wrong type.
pub(super) fn other_answer(name: &str) -> Error {
    Error::internal(format!("exchange {name:?}: unexpected reply from the catalog"))
}
