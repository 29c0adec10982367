//! Rejects API versions that Kafka 4 has removed, but that old clients send without calling
//! `ApiVersions` first. Such clients retry forever if the connection is just closed, so they get a
//! hand-encoded response with `UNSUPPORTED_VERSION` for each partition.

use bytes::{Buf as _, BufMut as _, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use self::Field::{Fixed, Records, Text};
use crate::frame::{EncodedResponse, Frame};

/// Maximum size of the error response to an obsolete request. Without a limit, it could be much
/// larger than the request.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The Kafka encoding of -1, for an unknown offset or timestamp.
const UNKNOWN: &[u8] = &[0xff; 8];
/// Four zero bytes, which in Kafka's encoding can be an empty array, an empty record set, or a
/// throttle time of 0.
const ZERO: &[u8] = &[0; 4];
const EMPTY_TEXT: &[u8] = &[0; 2];

/// The type of a field in an obsolete Kafka request, which determines how many bytes to skip.
#[derive(Clone, Copy)]
enum Field {
    Fixed(usize),
    Text,
    Records,
}

/// Describes how to parse and reject one API version that Kafka 4 has removed. Its request and
/// response both list topics, each with a list of partitions.
#[derive(Default)]
pub(crate) struct Layout {
    /// The request fields to skip: first those before the list of topics, then those after each
    /// partition index.
    request: (&'static [Field], &'static [Field]),
    /// The fixed bytes that the response has before and after its list of topics.
    around_topics: (&'static [u8], &'static [u8]),
    /// The fixed bytes that the response has before and after each partition's error code.
    around_code: (&'static [&'static [u8]], &'static [&'static [u8]]),
    /// Whether the Kafka request begins with an `acks` field, as a produce request does.
    has_acks: bool,
}

impl Layout {
    /// Returns the wire layout of an API version that Kafka 4 has removed, or `None` for any other
    /// version.
    pub(crate) fn of(key: ApiKey, version: i16) -> Option<Self> {
        let throttle = if version >= 1 { ZERO } else { &[] };
        let plain = Self::default();
        Some(match (key, version) {
            (ApiKey::Produce, 0..=2) => Self {
                request: (&[Fixed(4)], &[Records]),
                around_topics: (&[], throttle),
                around_code: (&[], if version == 2 { &[UNKNOWN, UNKNOWN] } else { &[UNKNOWN] }),
                has_acks: true,
            },
            (ApiKey::Fetch, 0..=3) => Self {
                request: (if version == 3 { &[Fixed(16)] } else { &[Fixed(12)] }, &[Fixed(12)]),
                around_topics: (throttle, &[]),
                around_code: (&[], &[UNKNOWN, ZERO]),
                ..plain
            },
            (ApiKey::ListOffsets, 0) => {
                Self { request: (&[Fixed(4)], &[Fixed(12)]), around_code: (&[], &[ZERO]), ..plain }
            }
            (ApiKey::OffsetCommit, 0) => Self { request: (&[Text], &[Fixed(8), Text]), ..plain },
            (ApiKey::OffsetCommit, 1) => {
                Self { request: (&[Text, Fixed(4), Text], &[Fixed(16), Text]), ..plain }
            }
            (ApiKey::OffsetFetch, 0) => Self {
                request: (&[Text], &[]),
                around_code: (&[UNKNOWN, EMPTY_TEXT], &[]),
                ..plain
            },
            (_, _) => return None,
        })
    }

    /// Builds the error response. Returns `None` if the request is malformed or the client expects
    /// no response.
    pub(crate) fn reject(
        &self,
        correlation_id: i32,
        mut request: &[u8],
    ) -> Option<EncodedResponse> {
        let request = &mut request;
        skip(request, &[Fixed(8), Text])?;
        if self.has_acks && request.try_get_i16().ok()? == 0 {
            return None;
        }
        skip(request, self.request.0)?;
        let mut frame = Frame::new(correlation_id, 0);
        let response = frame.fields();
        response.put_slice(self.around_topics.0);
        for _ in 0..copy_i32(request, response)? {
            response.put_slice(skip(request, &[Text])?);
            for _ in 0..copy_i32(request, response)? {
                copy_i32(request, response)?;
                skip(request, self.request.1)?;
                self.around_code.0.iter().for_each(|field| response.put_slice(field));
                response.put_i16(ResponseError::UnsupportedVersion.code());
                self.around_code.1.iter().for_each(|field| response.put_slice(field));
            }
        }
        response.put_slice(self.around_topics.1);
        Some(frame.finish())
    }
}

fn copy_i32(request: &mut &[u8], response: &mut BytesMut) -> Option<i32> {
    let number = request.try_get_i32().ok()?;
    response.put_i32(number);
    (response.len() <= RESPONSE_BYTES_MAX).then_some(number)
}

/// Advances `request` past these fields, and returns the bytes that were skipped.
fn skip<'a>(request: &mut &'a [u8], fields: &[Field]) -> Option<&'a [u8]> {
    let whole = *request;
    for field in fields {
        // A negative length means null.
        let bytes = match field {
            Fixed(bytes) => *bytes,
            Text => usize::try_from(request.try_get_i16().ok()?).unwrap_or(0),
            Records => usize::try_from(request.try_get_i32().ok()?).unwrap_or(0),
        };
        *request = request.get(bytes..)?;
    }
    Some(&whole[..whole.len() - request.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_and_acks_0_requests_get_no_response() {
        let layout = Layout::of(ApiKey::Produce, 0).expect("the version is retired");
        let partition = [0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 5];
        let request = |acks| [&[0; 11][..], &[acks], ZERO, &partition, &[0, 0, 0, 1, 9]].concat();
        let mut response = layout.reject(0, &request(1)).expect("the request is complete");
        let response = response.copy_to_bytes(response.remaining());
        assert_eq!(response[8..], [&partition[..], &[0, 35], UNKNOWN].concat());
        assert!((0..request(1).len()).all(|end| layout.reject(0, &request(1)[..end]).is_none()));
        assert!(layout.reject(0, &request(0)).is_none());
    }
}
