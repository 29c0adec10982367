//! The headers that record how a message was routed.

use bytes::Bytes;
use kontiki_records::Header;

/// Header with the exchange that a message was published to.
pub const EXCHANGE: &str = "kontiki.exchange";
/// Header with the routing key that a message was published with.
pub const ROUTING_KEY: &str = "kontiki.routing-key";

/// Header with a CC key; repeated for each key.
pub const CC: &str = "kontiki.cc";
/// Header with a BCC key; repeated for each key. It only routes dead letters, and must be hidden
/// from consumers and filters.
pub const BCC: &str = "kontiki.dlq.bcc";

/// Header with a message's exchange before it was first dead-lettered through an exchange.
pub const ORIGINAL_EXCHANGE: &str = "kontiki.dlq.original-exchange";
/// Header with a message's routing key before it was first dead-lettered through an exchange.
pub const ORIGINAL_ROUTING_KEY: &str = "kontiki.dlq.original-routing-key";
/// Header that preserves a CC key when dead-lettering gives the message a new routing key.
pub const ORIGINAL_CC: &str = "kontiki.dlq.original-cc";

/// Returns the CC keys stored in a message's headers, in order.
pub fn cc_keys(headers: &[Header]) -> Vec<String> {
    values(headers, CC)
}

/// Stores BCC keys in a message's headers.
pub fn store_bcc(headers: &mut Vec<Header>, keys: &[String]) {
    headers.extend(keys.iter().map(|key| Header::new(BCC, key.clone())));
}

/// Removes the BCC keys from a message's headers, and returns them.
pub fn take_bcc(headers: &mut Vec<Header>) -> Vec<String> {
    let keys = values(headers, BCC);
    if !keys.is_empty() {
        headers.retain(|header| header.name != BCC.as_bytes());
    }
    keys
}

pub(crate) fn values(headers: &[Header], name: &str) -> Vec<String> {
    let kept = headers.iter().filter(|header| header.name == name.as_bytes());
    let text = |value: &Bytes| String::from_utf8_lossy(value).into_owned();
    kept.filter_map(|header| header.value.as_ref().map(text)).collect()
}
