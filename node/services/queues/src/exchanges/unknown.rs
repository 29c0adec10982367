//! What is said of exchanges that are not there.

use kontiki_shards::Error;

/// There is no such exchange, as the catalog would say it.
pub(super) fn unknown_exchange(name: &str) -> Error {
    let refusal = kontiki_state::rejection::ExchangeRefusal::Unknown { name: name.to_owned() };
    kontiki_state::Rejection::from(refusal).into()
}

/// The catalog has said something that is no answer to what it was asked.
pub(super) fn other_answer(name: &str) -> Error {
    Error::internal(format!("exchange {name:?}: the catalog's answer is that to another question"))
}
