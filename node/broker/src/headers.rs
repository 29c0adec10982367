//! Applies the rules for reserved headers to the messages that a client sends to queues and
//! exchanges. The log service applies them to records.

use kontiki_base::Error;
pub use kontiki_base::headers::{properties, reserved};
use kontiki_queues::{ID_BYTES_MAX, NewMessage};
use kontiki_records::Header;

use crate::session::Protocol;

/// The header in which AMQP consumers get a message's key.
const KEY: &str = "kontiki.key";
/// The header in which consumers get a message's group.
const GROUP: &str = "kontiki.group";

/// Returns the header name prefix under which the SQS or AMQP gateway stores its protocol's message
/// properties. The gateway itself filters client headers with this prefix.
fn gateway_prefix(protocol: Protocol) -> Option<&'static str> {
    match protocol {
        Protocol::Sqs => Some("kontiki.sqs."),
        Protocol::Amqp => Some("kontiki.amqp."),
        Protocol::Grpc
        | Protocol::Kafka
        | Protocol::Http
        | Protocol::Kurrent
        | Protocol::Registry => None,
    }
}

/// Removes or renames the headers that only nodes may set.
///
/// # Errors
/// A header has a reserved name that no node writes.
pub(crate) fn sanitize(protocol: Protocol, headers: &mut Vec<Header>) -> Result<(), Error> {
    reserved::sanitize(headers, gateway_prefix(protocol)).map(drop)
}

/// Like [`sanitize`]. A message without a key or group first takes them from its headers, so that a
/// FIFO queue accepts a message that was forwarded with only its body and headers.
pub(crate) fn sanitize_message(protocol: Protocol, message: &mut NewMessage) -> Result<(), Error> {
    let NewMessage { key, group, headers, .. } = message;
    let value = |name: &str| headers.iter().rfind(|header| header.name == name)?.value.clone();
    if key.is_none() {
        *key = value(KEY);
    }
    if group.is_empty()
        && let Some(name) = value(GROUP).filter(|name| name.len() <= ID_BYTES_MAX)
    {
        str::from_utf8(&name).unwrap_or_default().clone_into(group);
    }
    sanitize(protocol, headers)
}

/// Calls [`sanitize_message`] for all messages of a request.
pub(crate) fn sanitize_all<'a>(
    protocol: Protocol,
    messages: impl IntoIterator<Item = &'a mut NewMessage>,
) -> Result<(), Error> {
    for (index, message) in messages.into_iter().enumerate() {
        sanitize_message(protocol, message)
            .map_err(|error| error.about(format_args!("messages[{index}]")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &'static str) -> NewMessage {
        NewMessage {
            headers: vec![Header::new("color", "red"), Header::new(name, "1")],
            ..NewMessage::default()
        }
    }

    #[test]
    fn an_unknown_reserved_name_is_rejected_with_its_message_index() {
        let plain = &mut [with("kontikiX"), with("a kontiki.")];
        assert_eq!(sanitize_all(Protocol::Grpc, plain), Ok(()));
        let error = sanitize_all(Protocol::Grpc, &mut [with("b"), with("kontiki.other")])
            .expect_err("the name is reserved");
        let expected = "messages[1]: header name is kontiki.other, expected a name that does not \
                        start with kontiki.";
        assert!(error.detail.starts_with(expected), "{}", error.detail);
    }

    #[test]
    fn only_its_gateway_names_the_sender() {
        for (name, own) in
            [("kontiki.sqs.sender", Protocol::Sqs), ("kontiki.amqp.user-id", Protocol::Amqp)]
        {
            for protocol in [Protocol::Grpc, Protocol::Kafka, Protocol::Sqs, Protocol::Amqp] {
                let mut message = with(name);
                sanitize_message(protocol, &mut message).unwrap();
                assert_eq!(message.headers.len(), 1 + usize::from(protocol == own), "{name}");
            }
        }
    }

    #[test]
    fn headers_give_a_key_and_a_group_only_to_a_message_without_them() {
        let headers = vec![Header::new(KEY, "k"), Header::new(GROUP, "g")];
        let bare = NewMessage { headers, ..NewMessage::default() };
        let own = NewMessage { key: Some("own".into()), group: "own".to_owned(), ..bare.clone() };
        let mut messages = [bare, own];
        sanitize_all(Protocol::Grpc, &mut messages).unwrap();
        let found = messages.map(|it| (it.key.unwrap(), it.group, it.headers.len()));
        assert_eq!(found, [("k".into(), "g".into(), 0), ("own".into(), "own".into(), 0)]);
    }
}
