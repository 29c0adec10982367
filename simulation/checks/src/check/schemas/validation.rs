//! A queue that requires a subject accepts exactly the valid messages.

use std::collections::BTreeMap;

use super::ops::{entries, violation};
use crate::check::{Check, Evidence, Violation};
use crate::history::schemas::{SchemasCall as Call, SchemasResponse as Response};

/// Compares the validity of each message with what happened to it.
pub const VALIDATION_EXACT: Check = Check {
    name: "validation_exact",
    guarantee: "no invalid message is stored or delivered, and no valid one is refused as a schema \
                violation",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let sends = entries(evidence).filter_map(|(op, call, _)| {
        let Call::Send { message, is_valid } = call else { return None };
        Some((*message, (op, *is_valid)))
    });
    let sends: BTreeMap<_, _> = sends.collect();
    for (op, call, response) in entries(evidence) {
        let (message, must_be_valid, verb) = match (call, response) {
            (Call::Send { message, .. }, Some(Response::Refused)) => (message, false, "refused"),
            (Call::Send { message, .. }, Some(Response::Sent(_))) => (message, true, "accepted"),
            (_, Some(Response::Received { message, .. })) => (message, true, "delivered"),
            (Call::Find(message), Some(Response::Found(tracks))) if !tracks.is_empty() => {
                (message, true, "stored")
            }
            _ => continue,
        };
        let (send, kind) = match sends.get(message) {
            Some(&(_, is_valid)) if is_valid == must_be_valid => continue,
            Some(&(send, is_valid)) => (send, if is_valid { "valid" } else { "invalid" }),
            None => (op, "unknown"),
        };
        let text = format!("the {kind} message {message} was {verb}");
        return Err(violation(&VALIDATION_EXACT, &[send, op], text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::{Call, Response, VALIDATION_EXACT as CHECK};
    use crate::history::schemas::Track;

    #[test]
    fn only_invalid_messages_are_refused() {
        let sent = |is_valid, response| {
            Sample::default().ok(Call::Send { message: 1, is_valid }, response)
        };
        sent(true, Response::Sent(String::new())).passes(&CHECK);
        let refused = sent(false, Response::Refused);
        refused.ok(Call::Find(1), Response::Found(Vec::new())).passes(&CHECK);
        sent(true, Response::Refused).fails(&CHECK, "the valid message 1 was refused");
        sent(false, Response::Sent(String::new())).fails(&CHECK, "invalid message 1 was accepted");
    }

    #[test]
    fn only_valid_messages_are_stored_and_delivered() {
        let sent = |is_valid| Sample::default().unknown(Call::Send { message: 1, is_valid });
        let received = |message| Response::Received { message, id: String::new(), deliveries: 1 };
        sent(true).ok(Call::Receive(5), received(1)).passes(&CHECK);
        sent(false).ok(Call::Receive(5), received(1)).fails(&CHECK, "1 was delivered");
        sent(true).ok(Call::Receive(5), received(0)).fails(&CHECK, "unknown message");
        let found = Response::Found(vec![Track::default()]);
        sent(false).ok(Call::Find(1), found).fails(&CHECK, "1 was stored");
    }
}
