//! Reserved header names. Only nodes may set them, so no client can impersonate a node.

use kontiki_queues::NewMessage;
use kontiki_records::Header;
use kontiki_shards::Error;
use kontiki_shards::options::bounds::RESERVED_PREFIX;

use crate::session::Protocol;

/// Returns the header name prefix under which the SQS or AMQP gateway stores its protocol's message
/// properties. The gateway itself rejects client headers with this prefix.
fn gateway_prefix(protocol: Protocol) -> Option<&'static [u8]> {
    match protocol {
        Protocol::Sqs => Some(b"kontiki.sqs"),
        Protocol::Amqp => Some(b"kontiki.amqp"),
        Protocol::Grpc
        | Protocol::Kafka
        | Protocol::Http
        | Protocol::Kurrent
        | Protocol::Registry => None,
    }
}

/// # Errors
/// Fails if a header has a name that is reserved for the broker.
pub(crate) fn check(protocol: Protocol, headers: &[Header]) -> Result<(), Error> {
    let reserved = |header: &&Header| {
        header.name.starts_with(RESERVED_PREFIX.as_bytes())
            && !gateway_prefix(protocol).is_some_and(|own| header.name.starts_with(own))
    };
    match headers.iter().find(reserved) {
        None => Ok(()),
        Some(header) => {
            let expected = format!("a name that does not start with {RESERVED_PREFIX}");
            Err(Error::invalid("header name", header.name_lossy(), &expected))
        }
    }
}

/// Checks the header names of all messages in a request.
pub(crate) fn check_all<'a>(
    protocol: Protocol,
    messages: impl IntoIterator<Item = &'a NewMessage>,
) -> Result<(), Error> {
    for (index, message) in messages.into_iter().enumerate() {
        check(protocol, &message.headers)
            .map_err(|error| error.about(format_args!("messages[{index}]")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_name_is_rejected_with_its_message_index() {
        let with = |name: &'static str| NewMessage {
            headers: vec![Header::new("color", "red"), Header::new(name, "1")],
            ..NewMessage::default()
        };
        assert_eq!(check_all(Protocol::Grpc, &[with("kontikiX"), with("a kontiki.")]), Ok(()));
        assert_eq!(check_all(Protocol::Sqs, &[with("kontiki.sqs.types")]), Ok(()));
        assert!(check_all(Protocol::Amqp, &[with("kontiki.sqs.types")]).is_err());
        let error = check_all(Protocol::Grpc, &[with("b"), with("kontiki.group")])
            .expect_err("the name is reserved");
        let expected = "messages[1]: header name is kontiki.group, expected a name that does not \
                        start with kontiki.";
        assert!(error.detail.starts_with(expected), "{}", error.detail);
    }
}
