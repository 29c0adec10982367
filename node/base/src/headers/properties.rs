//! Content type, correlation id and message id. AMQP has properties for them, which are stored
//! under reserved names. The other protocols use plain headers.

use bytes::Bytes;
use kontiki_records::Header;

/// The header with the media type of the body.
pub const CONTENT_TYPE: &str = "content-type";
/// The header that relates a message to a request or a conversation.
pub const CORRELATION_ID: &str = "correlation-id";
/// The header with the id that the sender gave a message.
pub const MESSAGE_ID: &str = "message-id";
/// The longest value of a property, in bytes: that of an AMQP short string.
pub const BYTES_MAX: usize = 255;

/// Each plain name, and the header that stores the same AMQP property.
const NAMES: [(&str, &str); 3] = [
    (CONTENT_TYPE, "kontiki.amqp.content-type"),
    (CORRELATION_ID, "kontiki.amqp.correlation-id"),
    (MESSAGE_ID, "kontiki.amqp.message-id"),
];

/// Returns the AMQP properties or an event's fields among `headers` under their plain names, unless
/// those are in use.
pub fn plain_copies(headers: &[Header]) -> [Option<(&'static str, Bytes)>; 3] {
    // An event stores no content type if it has this one.
    static JSON: Bytes = Bytes::from_static(b"application/json");
    let find = |name: &str| headers.iter().rfind(|header| header.name == name)?.value.as_ref();
    let event_id = find("kontiki.event.id");
    NAMES.map(|(plain, stored)| {
        let value = match (plain, event_id) {
            (MESSAGE_ID, Some(id)) => id,
            (CONTENT_TYPE, Some(_)) => find("kontiki.event.content-type").unwrap_or(&JSON),
            _ => find(stored)?,
        };
        let is_missing = !value.is_empty() && headers.iter().all(|header| header.name != plain);
        is_missing.then(|| (plain, value.clone()))
    })
}

/// Appends the [`plain_copies`] to `headers`.
pub fn add_plain_copies(headers: &mut Vec<Header>) {
    let copies = plain_copies(headers).into_iter().flatten();
    headers.extend(copies.map(|(name, value)| Header::new(name, value)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_added_once_and_replaces_no_header() {
        let stored = vec![
            Header::new("kontiki.amqp.content-type", "text/plain"),
            Header::new("kontiki.amqp.correlation-id", ""),
            Header::new("kontiki.amqp.message-id", "property"),
            Header::new(MESSAGE_ID, "header"),
        ];
        let mut headers = stored.clone();
        add_plain_copies(&mut headers);
        add_plain_copies(&mut headers);
        assert_eq!(headers, [stored, vec![Header::new(CONTENT_TYPE, "text/plain")]].concat());
    }

    #[test]
    fn an_event_has_its_id_and_content_type_under_plain_names() {
        let mut headers = vec![Header::new("kontiki.event.id", "e1")];
        let expected = |content_type: &'static str| {
            [Some((CONTENT_TYPE, Bytes::from(content_type))), None, Some((MESSAGE_ID, "e1".into()))]
        };
        assert_eq!(plain_copies(&headers), expected("application/json"));
        headers.push(Header::new("kontiki.event.content-type", "text/plain"));
        assert_eq!(plain_copies(&headers), expected("text/plain"));
    }
}
