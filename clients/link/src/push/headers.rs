//! The request headers that describe a message, under names that cannot affect HTTP itself.
//!
//! Each header of a message is sent twice: under its exact name, and under a plain name, because
//! proxies drop names with anything but letters, digits and hyphens.

use std::fmt::Write as _;

use http::{HeaderMap, HeaderName, HeaderValue};
use kontiki_client::v1::{Header, IncomingMessage};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

/// The limits in bytes and headers of the exact names, and of those and the plain names together.
/// Common servers accept 8 KiB and 100 headers.
const EXACT_MAX: (usize, usize) = (6 << 10, 64);
const TOTAL_MAX: (usize, usize) = (7 << 10, 80);
/// The bytes that a header takes besides its name and value.
const SEPARATOR_BYTES: usize = 4;
/// The bytes that are percent-encoded in a header's value, besides those that are not ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',');
/// The prefix of the headers that nodes set.
const RESERVED: &str = "kontiki.";
/// The header with a moved message's id in its first queue. For a link, nodes put another one
/// before all headers, in which `_` and a hash of the cluster follow the id.
pub(super) const FIRST_ID: &str = "kontiki.dlq.message-id";

pub(super) fn find<'a>(message: &'a IncomingMessage, name: &str) -> Option<&'a [u8]> {
    message.headers.iter().find(|header| header.name == name)?.value.as_deref()
}

pub(super) fn encoded(value: &[u8]) -> HeaderValue {
    let text = percent_encode(value, ENCODED).to_string();
    text.try_into().expect("percent-encoded text is visible ASCII")
}

/// Returns a message's key, group, headers and number of deliveries.
pub(super) fn of(message: &IncomingMessage) -> HeaderMap {
    let key = message.key.as_ref().map(|key| ("kontiki-key".to_owned(), &key[..]));
    let group = Some(message.group.as_bytes()).filter(|group| !group.is_empty());
    let group = group.map(|group| ("kontiki-group".to_owned(), group));
    // The node's headers come first, so that a sender's cannot displace them.
    let is_for_link = |it: &&Header| it.name == FIRST_ID && value(it).contains(&b'_');
    let mut own: Vec<&Header> = message.headers.iter().skip_while(is_for_link).collect();
    own.sort_by_key(|it| !it.name.starts_with(RESERVED));
    let exact = own.iter().map(|it| (exact_name(&it.name), value(it)));
    let (mut headers, mut bytes) = (HeaderMap::new(), 0);
    let exact = key.into_iter().chain(group).chain(exact);
    append(&mut headers, &mut bytes, exact, EXACT_MAX, "kontiki-omitted-headers");

    // A dead letter's history is long, and matters least.
    own.sort_by_key(|it| it.name.starts_with("kontiki.dlq."));
    own.retain(|it| !["kontiki.key", "kontiki.group"].contains(&it.name.as_str()));
    let plain = own.iter().map(|it| (plain_name(&it.name), value(it)));
    bytes += SEPARATOR_BYTES * TOTAL_MAX.1;
    append(&mut headers, &mut bytes, plain, TOTAL_MAX, "kontiki-omitted-meta");
    headers.insert("kontiki-deliveries", message.deliveries.into());
    headers
}

fn value(header: &Header) -> &[u8] {
    header.value.as_deref().unwrap_or_default()
}

fn exact_name(name: &str) -> String {
    let mut text = "kontiki-header-".to_owned();
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' => text.push(byte.into()),
            // HTTP ignores the case of names.
            _ => drop(write!(text, "%{byte:02x}")),
        }
    }
    text
}

/// A sender's names have their own prefix, so that they cannot pass for a node's.
fn plain_name(name: &str) -> String {
    let prefix = if name.starts_with(RESERVED) { "" } else { "kontiki-meta-" };
    let plain = |it: char| if it.is_ascii_alphanumeric() { it.to_ascii_lowercase() } else { '-' };
    prefix.chars().chain(name.chars().map(plain)).collect()
}

/// Appends the entries that fit, and counts the others in the header `counter`.
fn append<'a>(
    headers: &mut HeaderMap,
    bytes: &mut usize,
    entries: impl Iterator<Item = (String, &'a [u8])>,
    (bytes_max, count_max): (usize, usize),
    counter: &'static str,
) {
    let mut omitted = 0_u32;
    for (name, value) in entries {
        let value = encoded(&value[..value.len().min(bytes_max)]);
        let size = name.len() + value.len();
        match HeaderName::try_from(name) {
            Ok(name) if *bytes + size <= bytes_max && headers.len() < count_max => {
                *bytes += size;
                headers.append(name, value);
            }
            Ok(_) | Err(_) => omitted += 1,
        }
    }
    if omitted > 0 {
        headers.insert(counter, omitted.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_prefixed_encoded_and_bounded() {
        let header = |name: &str, value: &[u8]| Header {
            name: name.to_owned(),
            value: Some(value.to_vec().into()),
        };
        let mut message = IncomingMessage {
            key: Some("a b".into()),
            headers: vec![
                header("Host", b"x\r\nAuthorization: y"),
                header("large", &[b'x'; 10_000]),
                header("é", "é,%".as_bytes()),
            ],
            ..IncomingMessage::default()
        };
        let headers = of(&message);
        assert_eq!(headers["kontiki-key"], "a%20b");
        assert_eq!(headers["kontiki-header-%48ost"], "x%0D%0AAuthorization:%20y");
        assert_eq!(headers["kontiki-header-%c3%a9"], "%C3%A9%2C%25");
        assert_eq!(headers["kontiki-omitted-headers"], "1");
        assert_eq!(headers["kontiki-meta-host"], "x%0D%0AAuthorization:%20y");
        assert_eq!(headers["kontiki-omitted-meta"], "1");

        message.headers = vec![header("a", b""); 1_000];
        message.headers.push(header("kontiki.source.offset", b"7"));
        let headers = of(&message);
        assert_eq!(headers.len(), TOTAL_MAX.1 + 2);
        assert_eq!(headers["kontiki-header-kontiki.source.offset"], "7");
        assert_eq!(headers["kontiki-source-offset"], "7");

        message.group = "g".to_owned();
        message.headers = vec![header("kontiki-event-type", b"a"), header("kontiki.group", b"g")];
        let headers = of(&message);
        assert!(!headers.contains_key("kontiki-event-type"), "a sender cannot forge it");
        assert_eq!(headers.get_all("kontiki-group").iter().count(), 1);
    }
}
