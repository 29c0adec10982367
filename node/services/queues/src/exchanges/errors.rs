//! Errors for exchange operations.

use kontiki_base::Error;

/// Returns the catalog's error for an exchange that does not exist.
pub(super) fn unknown_exchange(name: &str) -> Error {
    let rejection = kontiki_state::rejection::ExchangeRejection::Unknown { name: name.to_owned() };
    kontiki_state::Rejection::from(rejection).into()
}

/// Returns the internal error for a catalog reply whose type does not match the command.
pub(super) fn unexpected_reply(name: &str) -> Error {
    Error::internal(format!("exchange {name:?}: unexpected reply from the catalog"))
}
