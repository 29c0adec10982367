//! Reads the newest record of each key in a compacted topic that has the setting `lookups=true`.

use std::time::Duration;

use bytes::Bytes;
use kontiki_proto::{details, v1};
use tonic::{Response, Status};
use v1::lookups_client::LookupsClient;

use crate::client::Caller;
use crate::client::RetryPolicy::Always;
use crate::security::Channel;
use crate::{Client, Error, codes};

/// The API's limit on the number of keys in a request.
const KEYS_MAX: usize = 1_000;

/// Reads a topic by key. Created by [`Client::lookups`].
///
/// A read includes every write that was acknowledged before it, except those behind an open Kafka
/// transaction.
#[derive(Debug, Clone)]
pub struct Lookups {
    client: Client,
    topic: String,
    partition: Option<u32>,
    after: Option<v1::AfterPosition>,
}

impl Client {
    /// Returns a reader for a compacted topic that has the setting `lookups=true`.
    #[must_use]
    pub fn lookups(&self, topic: &str) -> Lookups {
        Lookups { client: self.clone(), topic: topic.to_owned(), partition: None, after: None }
    }
}

impl Lookups {
    /// Gets keys only from this partition, instead of searching all of them.
    #[must_use]
    pub fn partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Makes each read wait until the projector with this `group` has processed the event at
    /// `position` of `store`. After `timeout_ms` (0 means 5,000; at most 60,000), the read fails
    /// with UNAVAILABLE and code 1131, and is not retried.
    #[must_use]
    pub fn after(mut self, group: &str, store: &str, position: u64, timeout_ms: u32) -> Self {
        let after = self.after.insert(v1::AfterPosition::default());
        (after.group, after.store) = (group.to_owned(), store.to_owned());
        (after.position, after.timeout_ms) = (position, timeout_ms);
        self
    }

    /// Returns the newest record of a key, or `None` if it has none or is deleted.
    ///
    /// # Errors
    /// Returns the node's error if the topic does not exist or has no lookups, and UNAVAILABLE or
    /// UNKNOWN if no node can serve the request within `retry_timeout_ms`.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<v1::Record>, Error> {
        Ok(self.get_many(&[key.into()]).await?.pop().and_then(|found| found.record))
    }

    /// Returns one entry for each key, in order. It makes as many requests as needed.
    ///
    /// # Errors
    /// Same as [`Lookups::get`].
    pub async fn get_many(&self, keys: &[Bytes]) -> Result<Vec<v1::KeyedRecord>, Error> {
        let mut records = Vec::with_capacity(keys.len());
        while records.len() < keys.len() {
            let mut request = v1::GetRecordsRequest::default();
            (request.topic, request.after) = (self.topic.clone(), self.after.clone());
            request.partition = self.partition;
            request.keys = keys[records.len()..].iter().take(KEYS_MAX).cloned().collect();
            let send = |channel, request| async move {
                without_retry_if_behind(self.service(channel).get(request).await)
            };
            let found = self.call().custom(request, send).await??.records;
            if found.is_empty() {
                return Err(Error::new(v1::ErrorKind::Internal, "lookup response has no entries"));
            }
            records.extend(found);
        }
        Ok(records)
    }

    /// Returns one page of records in key order. The request's `topic` and `after` are replaced
    /// with those of this reader. For the next page, set `page_token` to `next_page_token`.
    ///
    /// # Errors
    /// Same as [`Lookups::get`].
    pub async fn list(
        &self,
        mut request: v1::ListRecordsRequest,
    ) -> Result<v1::ListRecordsResponse, Error> {
        (request.topic, request.after) = (self.topic.clone(), self.after.clone());
        let send = |channel, request| async move {
            without_retry_if_behind(self.service(channel).list(request).await)
        };
        self.call().custom(request, send).await?
    }

    fn call(&self) -> Caller<'_> {
        let wait_ms = self.after.as_ref().map_or(0, |after| after.timeout_ms.max(5_000));
        let timeout = self.client.request_timeout() + Duration::from_millis(wait_ms.into());
        self.client.call(Always).near_cached(Some(&self.topic)).timeout(timeout)
    }

    fn service(&self, channel: Channel) -> LookupsClient<Channel> {
        let bytes_max = self.client.options().message_bytes_max;
        LookupsClient::new(channel)
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max)
    }
}

/// Moves the error of a projector that is behind into the response, where the retry loop does not
/// see it: the caller has chosen how long to wait.
fn without_retry_if_behind<A>(
    result: Result<Response<A>, Status>,
) -> Result<Response<Result<A, Error>>, Status> {
    result.map(|response| response.map(Ok)).or_else(|status| {
        let behind = details::error(&status).filter(|error| error.code == codes::PROJECTOR_BEHIND);
        behind.map(|error| Response::new(Err(error.into()))).ok_or(status)
    })
}
