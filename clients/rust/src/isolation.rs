//! The isolation level of a client's reads, which is sent as request metadata.

use kontiki_proto::isolation::{KEY, READ_COMMITTED};
use kontiki_proto::v1;
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::client::RetryPolicy;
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
    /// Adds this isolation level to a request of the log service.
    pub(crate) fn apply<T>(self, mut request: Request<T>) -> Request<T> {
        if self == Self::ReadCommitted {
            request.metadata_mut().insert(KEY, MetadataValue::from_static(READ_COMMITTED));
        }
        request
    }
}

impl Client {
    /// Looks up offsets as this client's consumers see them. With [`Isolation::ReadCommitted`], a
    /// partition ends at its last stable offset, whereas [`Admin::list_offsets`](crate::Admin)
    /// returns the high watermark. Partitions fail individually, so check every result.
    ///
    /// # Errors
    /// Returns the node's error if the request is rejected, and UNAVAILABLE or UNKNOWN if no node
    /// responds within `retry_timeout_ms`.
    pub async fn list_offsets(
        &self,
        request: v1::ListOffsetsRequest,
    ) -> Result<v1::ListOffsetsResponse, Error> {
        self.call(RetryPolicy::Always)
            .custom(request, |channel, request| async move {
                self.log(channel).list_offsets(self.isolation().apply(request)).await
            })
            .await
    }
}
