//! The isolation level of a client's reads, which is sent as request metadata.

use kontiki_proto::isolation::{KEY, READ_COMMITTED, READ_UNCOMMITTED};
use kontiki_proto::v1;
use tonic::codegen::http::{HeaderMap, HeaderValue};

use crate::{Client, Error};

/// Determines which records of Kafka transactions consumers read; see [`Client::with_isolation`].
/// Units of work need no isolation, because their records are appended only when they commit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    /// Skips aborted transactions, and stops at the last stable offset: the first offset of the
    /// oldest open transaction.
    #[default]
    ReadCommitted,
    /// Reads all records, including those of open and aborted transactions.
    ReadUncommitted,
}

impl Isolation {
    /// Adds this isolation level to the headers of a request. Both levels are named, because the
    /// default of a node depends on its release.
    pub(crate) fn apply(self, headers: &mut HeaderMap) {
        let level = match self {
            Self::ReadCommitted => READ_COMMITTED,
            Self::ReadUncommitted => READ_UNCOMMITTED,
        };
        headers.insert(KEY, HeaderValue::from_static(level));
    }
}

impl Client {
    /// Looks up offsets as this client's consumers see them. With [`Isolation::ReadCommitted`], a
    /// partition ends at its last stable offset, and otherwise at its high watermark. Partitions
    /// fail individually, so check every result.
    ///
    /// # Errors
    /// Returns the node's error if the request is rejected, and UNAVAILABLE or UNKNOWN if no node
    /// responds within `retry_timeout_ms`.
    pub async fn list_offsets(
        &self,
        request: v1::ListOffsetsRequest,
    ) -> Result<v1::ListOffsetsResponse, Error> {
        self.admin().list_offsets(request).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_level_is_left_to_the_default_of_the_node() {
        let mut headers = HeaderMap::new();
        Isolation::default().apply(&mut headers);
        assert_eq!(headers[KEY], "read_committed");
        Isolation::ReadUncommitted.apply(&mut headers);
        assert_eq!(headers[KEY], "read_uncommitted");
    }
}
