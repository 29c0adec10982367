//! The headers that record how a message was routed.

use bytes::Bytes;
use kontiki_records::Header;

/// Header with the exchange that a message was published to.
pub const EXCHANGE: &str = "kontiki.exchange";
/// Header with the routing key that a message was published with.
pub const ROUTING_KEY: &str = "kontiki.routing-key";

/// Header with a CC key; repeated for each key.
pub const CC: &str = "kontiki.cc";

/// Returns the CC keys stored in a message's headers, in order.
pub fn cc_keys(headers: &[Header]) -> Vec<String> {
    let kept = headers.iter().filter(|header| header.name == CC.as_bytes());
    let text = |value: &Bytes| String::from_utf8_lossy(value).into_owned();
    kept.filter_map(|header| header.value.as_ref().map(text)).collect()
}
