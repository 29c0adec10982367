//! Converts between the AWS X-Ray trace header and the W3C `traceparent` of other protocols.

use std::borrow::Cow;

use kontiki_broker::queues::Header;

use super::attributes::type_header;
use super::header;

/// The only system attribute that a sender may set.
pub(crate) const ATTRIBUTE: &str = "AWSTraceHeader";
const X_RAY_HEADER: &str = "kontiki.sqs.trace";
const W3C: &str = "traceparent";

/// Stores the X-Ray header unchanged, and also as `traceparent` unless the message has one.
pub(crate) fn store(text: &str, headers: &mut Vec<Header>) {
    headers.push(Header::new(X_RAY_HEADER, text.to_owned()));
    if let Some(parent) = to_w3c(text).filter(|_| headers.iter().all(|it| it.name != W3C)) {
        headers.extend([Header::new(W3C, parent), type_header(W3C, "")]);
    }
}

/// Returns the `AWSTraceHeader` of a stored message.
pub(crate) fn from_headers(headers: &[Header]) -> Option<Cow<'_, str>> {
    header(headers, X_RAY_HEADER)
        .map(Cow::from)
        .or_else(|| Some(from_w3c(header(headers, W3C)?)?.into()))
}

fn to_w3c(text: &str) -> Option<String> {
    let field = |name| text.split(';').find_map(|field| field.trim().strip_prefix(name));
    let (trace, parent) = (field("Root=1-")?.replacen('-', "", 1), field("Parent=")?);
    let sampled = u8::from(field("Sampled=") == Some("1"));
    (is_hex(&trace, 32) && is_hex(parent, 16)).then(|| format!("00-{trace}-{parent}-0{sampled}"))
}

fn from_w3c(text: &str) -> Option<String> {
    let ["00", trace, parent, flags] = text.splitn(4, '-').collect::<Vec<_>>()[..] else {
        return None;
    };
    let sampled = u8::from_str_radix(flags, 16).ok()? & 1;
    let (time, unique) = trace.split_at_checked(8)?;
    (is_hex(trace, 32) && is_hex(parent, 16))
        .then(|| format!("Root=1-{time}-{unique};Parent={parent};Sampled={sampled}"))
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
