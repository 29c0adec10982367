//! Names of headers that only nodes may give: no client may pass for a node, whatever its protocol.

use kontiki_queues::Outgoing;
use kontiki_records::Header;
use kontiki_shards::Error;
use kontiki_shards::options::bounds::RESERVED_PREFIX;

use crate::session::Protocol;

/// Under this prefix, a gateway keeps what records have no place for: types and properties. It lets
/// no client give such a name.
fn own_prefix(protocol: Protocol) -> Option<&'static [u8]> {
    match protocol {
        Protocol::Sqs => Some(b"kontiki.sqs"),
        Protocol::Amqp => Some(b"kontiki.amqp"),
        Protocol::Grpc | Protocol::Kafka | Protocol::Http => None,
    }
}

/// # Errors
/// The first header whose name is reserved.
pub(crate) fn check(protocol: Protocol, headers: &[Header]) -> Result<(), Error> {
    let reserved = |header: &&Header| {
        header.name.starts_with(RESERVED_PREFIX.as_bytes())
            && !own_prefix(protocol).is_some_and(|own| header.name.starts_with(own))
    };
    match headers.iter().find(reserved) {
        None => Ok(()),
        Some(header) => {
            let expected = format!("a name that doesn't begin with {RESERVED_PREFIX}");
            Err(Error::invalid("the name of a header", header.name_lossy(), &expected))
        }
    }
}

/// The same for all messages of a call.
pub(crate) fn check_all<'a>(
    protocol: Protocol,
    messages: impl IntoIterator<Item = &'a Outgoing>,
) -> Result<(), Error> {
    for (at, message) in messages.into_iter().enumerate() {
        check(protocol, &message.headers)
            .map_err(|error| error.about(format_args!("messages[{at}]")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_name_is_refused_with_its_place() {
        let with = |name: &'static str| Outgoing {
            headers: vec![Header::new("color", "red"), Header::new(name, "1")],
            ..Outgoing::default()
        };
        assert_eq!(check_all(Protocol::Grpc, &[with("kontikiX"), with("a kontiki.")]), Ok(()));
        assert_eq!(check_all(Protocol::Sqs, &[with("kontiki.sqs.types")]), Ok(()));
        assert!(check_all(Protocol::Amqp, &[with("kontiki.sqs.types")]).is_err());
        let error = check_all(Protocol::Grpc, &[with("b"), with("kontiki.group")])
            .expect_err("it is reserved");
        let expected = "messages[1]: the name of a header is kontiki.group, expected a name that \
                        doesn't begin with kontiki.";
        assert!(error.detail.starts_with(expected), "{}", error.detail);
    }
}
