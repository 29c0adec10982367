//! Converts a transform's response to its output.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use kontiki_client::v1::{Header, IncomingMessage};
use percent_encoding::{percent_decode, percent_decode_str};

use super::headers::find;

const TOMBSTONE: &str = "kontiki-output-tombstone";
const TIMESTAMP: &str = "kontiki-output-timestamp";
const COPY_HEADERS: &str = "kontiki-output-copy-headers";
const HEADER_PREFIX: &str = "kontiki-output-header-";

/// The output of one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reply {
    /// `None` is a tombstone.
    pub body: Option<Bytes>,
    pub headers: Vec<Header>,
    pub timestamp_ms: Option<i64>,
}

impl Reply {
    /// Returns `None` if the response filters out its input. Errors do not quote the response.
    pub(super) fn parse(
        input: &IncomingMessage,
        response: &HeaderMap,
        body: Bytes,
        bytes_max: usize,
        is_compacted: bool,
    ) -> Result<Option<Self>, String> {
        let body = decode(response, body, bytes_max)?;
        // Without the deletion, a compacted topic would keep the key's last value forever.
        let is_deletion = is_compacted && find(input, "kontiki.source.tombstone").is_some();
        let is_tombstone = field(response, TOMBSTONE, "true or false")?;
        let body = match (is_tombstone.unwrap_or(is_deletion && body.is_empty()), body.is_empty()) {
            (true, true) => None,
            (true, false) => return Err(format!("{TOMBSTONE} needs an empty body")),
            (false, true) => return Ok(None),
            (false, false) => Some(body),
        };
        let timestamp_ms = field::<u64>(response, TIMESTAMP, "milliseconds since 1970")?;
        let timestamp_ms = timestamp_ms.map(|it| i64::try_from(it).unwrap_or(i64::MAX));
        Ok(Some(Self { body, headers: headers(input, response)?, timestamp_ms }))
    }

    pub(super) fn bytes(&self) -> usize {
        self.body.as_ref().map_or(0, Bytes::len) + header_bytes(&self.headers)
    }
}

pub(super) fn header_bytes(headers: &[Header]) -> usize {
    headers.iter().map(|it| it.name.len() + it.value.as_ref().map_or(0, Bytes::len)).sum()
}

fn field<T: std::str::FromStr>(
    response: &HeaderMap,
    name: &str,
    expected: &str,
) -> Result<Option<T>, String> {
    let parsed = response.get(name).map(|value| value.to_str().ok()?.parse().ok());
    parsed.map(|it| it.ok_or_else(|| format!("{name} must be {expected}"))).transpose()
}

fn decode(response: &HeaderMap, body: Bytes, bytes_max: usize) -> Result<Bytes, String> {
    let encoding = response.get(CONTENT_ENCODING).filter(|_| !body.is_empty());
    match encoding.map(|it| it.as_bytes().to_ascii_lowercase()).as_deref() {
        None | Some(b"identity") => Ok(body),
        Some(b"gzip" | b"x-gzip") => {
            let mut plain = Vec::new();
            let mut decoder = MultiGzDecoder::new(&body[..]).take(bytes_max as u64 + 1);
            match decoder.read_to_end(&mut plain) {
                Ok(bytes) if bytes <= bytes_max => Ok(plain.into()),
                Ok(_) => Err(format!("it exceeds {bytes_max} bytes")),
                Err(_) => Err("it is not valid gzip".to_owned()),
            }
        }
        Some(_) => Err("its content-encoding must be gzip or identity".to_owned()),
    }
}

/// Returns the input's headers if the response asks for them, replaced by those that it sets.
fn headers(input: &IncomingMessage, response: &HeaderMap) -> Result<Vec<Header>, String> {
    let mut own = Vec::new();
    for (name, value) in response {
        if let Some(name) = name.as_str().strip_prefix(HEADER_PREFIX) {
            let Ok(decoded) = percent_decode_str(name).decode_utf8() else {
                return Err(format!("{HEADER_PREFIX}{name} must have a name in UTF-8"));
            };
            let name = decoded.into_owned();
            own.push(Header { name, value: Some(percent_decode(value.as_bytes()).collect()) });
        } else if name == CONTENT_TYPE {
            let value = Some(Bytes::copy_from_slice(value.as_bytes()));
            own.push(Header { name: name.to_string(), value });
        }
    }
    let copies = field(response, COPY_HEADERS, "true or false")?.unwrap_or(false);
    // An AMQP property would override the header of the same name.
    let is_replaced = |header: &Header| {
        let name = header.name.strip_prefix("kontiki.amqp.").unwrap_or(&header.name);
        own.iter().any(|it| it.name == name || it.name == header.name)
    };
    let copied = input.headers.iter().filter(|it| copies && !is_replaced(it));
    Ok(copied.chain(&own).cloned().collect())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::write::GzEncoder;

    use super::*;

    type Pairs<'a> = &'a [(&'static str, &'static str)];

    fn list(pairs: Pairs<'_>) -> Vec<Header> {
        let header = |(name, value): &(&str, &'static str)| Header {
            name: (*name).to_owned(),
            value: Some((*value).into()),
        };
        pairs.iter().map(header).collect()
    }

    fn parse(
        input: Pairs<'_>,
        response: Pairs<'_>,
        body: &[u8],
        is_compacted: bool,
    ) -> Result<Option<Reply>, String> {
        let input = IncomingMessage { headers: list(input), ..IncomingMessage::default() };
        let response = response.iter().map(|(k, v)| (k.parse().unwrap(), v.parse().unwrap()));
        Reply::parse(&input, &response.collect(), body.to_vec().into(), 100, is_compacted)
    }

    #[test]
    fn an_empty_body_filters_unless_it_is_a_deletion() {
        let deleted: Pairs<'_> = &[("kontiki.source.tombstone", "true")];
        let body = |input, response, is_compacted| {
            parse(input, response, b"", is_compacted).unwrap().map(|it| it.body)
        };
        assert_eq!(body(&[], &[], true), None);
        assert_eq!(body(deleted, &[], false), None);
        assert_eq!(body(deleted, &[], true), Some(None));
        assert_eq!(body(deleted, &[(TOMBSTONE, "false")], true), None);
        assert_eq!(body(&[], &[(TOMBSTONE, "true")], false), Some(None));
        assert!(parse(deleted, &[], b"x", true).unwrap().unwrap().body.is_some());
        for invalid in [(TOMBSTONE, "true"), (TOMBSTONE, "yes"), (TIMESTAMP, "-1")] {
            assert!(parse(&[], &[invalid], b"x", true).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn a_header_name_must_be_utf8() {
        let error = parse(&[], &[("kontiki-output-header-%ff", "1")], b"x", false).unwrap_err();
        assert_eq!(error, "kontiki-output-header-%ff must have a name in UTF-8");
    }

    #[test]
    fn headers_are_copied_only_on_request() {
        let input = [("X-Tenant", "a"), ("Step", "1"), ("kontiki.amqp.content-type", "text/csv")];
        let mut response = vec![("content-type", "a/b"), ("kontiki-output-header-%53tep", "2%20")];
        let output = |response: Pairs<'_>| parse(&input, response, b"x", false).unwrap().unwrap();
        let expected = list(&[("X-Tenant", "a"), ("content-type", "a/b"), ("Step", "2 ")]);
        assert_eq!(output(&response).headers, expected[1..]);
        response.extend([(COPY_HEADERS, "true"), (TIMESTAMP, "7")]);
        assert_eq!(
            (output(&response).headers, output(&response).timestamp_ms),
            (expected, Some(7))
        );
    }

    #[test]
    fn gzip_is_decoded_within_the_limit() {
        let decoded = |encoding, bytes| {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(&vec![b'x'; bytes]).unwrap();
            let reply =
                parse(&[], &[("content-encoding", encoding)], &encoder.finish().unwrap(), false);
            reply.map(|it| it.unwrap().bytes())
        };
        assert_eq!(decoded("gzip", 100), Ok(100));
        assert!(decoded("gzip", 101).is_err() && decoded("br", 1).is_err());
    }
}
