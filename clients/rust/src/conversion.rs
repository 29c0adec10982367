//! The request metadata with which a client asks for converted or decoded values. It is sent with
//! every call, and nodes ignore it in calls that read no values.

use std::sync::Arc;

use kontiki_proto::conversion::{
    DECODE_JSON, DECODE_JSON_DECIMALS, DECODE_KEY, SUBJECT_KEY, VERSION_KEY,
};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tonic::codegen::http::{HeaderMap, HeaderValue};

/// Names are cut to this length, which no valid name reaches. The node then refuses the name,
/// whereas oversized metadata would look like a broken connection.
const NAME_BYTES_MAX: usize = 256;

/// The metadata of a client; by default none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Conversion(Option<Arc<HeaderMap>>);

impl Conversion {
    pub(crate) fn converting(&self, subject: &str, version: &str) -> Self {
        self.with(SUBJECT_KEY, subject).with(VERSION_KEY, version)
    }

    pub(crate) fn decoding(&self) -> Self {
        self.with(DECODE_KEY, DECODE_JSON)
    }

    pub(crate) fn decoding_decimals(&self) -> Self {
        self.with(DECODE_KEY, DECODE_JSON_DECIMALS)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Adds the metadata to the headers of a request.
    pub(crate) fn apply(&self, headers: &mut HeaderMap) {
        if let Some(metadata) = &self.0 {
            headers.extend(HeaderMap::clone(metadata));
        }
    }

    fn with(&self, key: &'static str, name: &str) -> Self {
        let name = &name.as_bytes()[..name.len().min(NAME_BYTES_MAX)];
        let value = HeaderValue::try_from(percent_encode(name, NON_ALPHANUMERIC).to_string());
        let mut metadata: HeaderMap = self.0.as_deref().cloned().unwrap_or_default();
        metadata.insert(key, value.expect("percent-encoded text is ASCII"));
        Self(Some(Arc::new(metadata)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(conversion: &Conversion) -> HeaderMap {
        let mut headers = HeaderMap::new();
        conversion.apply(&mut headers);
        headers
    }

    #[test]
    fn any_name_becomes_bounded_metadata_and_the_last_version_counts() {
        assert!(headers(&Conversion::default()).is_empty());
        let first = Conversion::default().converting("old", "1").decoding();
        let sent = headers(&first.converting("ü %\n", &"9".repeat(100_000)));
        assert_eq!(sent.len(), 3);
        assert_eq!(sent[SUBJECT_KEY], "%C3%BC%20%25%0A");
        assert_eq!(sent[VERSION_KEY].len(), NAME_BYTES_MAX);
        assert_eq!(sent[DECODE_KEY], DECODE_JSON);
        assert_eq!(headers(&first)[SUBJECT_KEY], "old");
    }
}
