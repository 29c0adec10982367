//! A read model: a compacted topic of JSON values, and the group that holds its checkpoint.

use std::time::Duration;

use bytes::Bytes;
use kontiki_client::events::{EventStore, Read, Selection};
use kontiki_client::{Lookups, v1};
use serde::de::DeserializeOwned;
use v1::fetch_stable_offsets_response::Position;

use crate::{Error, json};

/// Interval at which a checkpoint is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The API's limit on the number of records in a page.
const PAGE_RECORDS_MAX: u32 = 1_000;

/// Reads the values that a [`Projector`](crate::Projector) writes. The name is that of both the
/// topic and the consumer group.
///
/// To rebuild a model, run a projector under a new name, [wait](Self::wait_until_current) for it,
/// switch the readers, then stop the old projector and [delete](Self::delete) its model.
#[derive(Debug, Clone)]
pub struct ReadModel {
    pub(crate) store: EventStore,
    pub(crate) name: String,
    pub(crate) lookups: Lookups,
}

/// The keys and values of a range, in key order. Created by [`ReadModel::list`] and
/// [`ReadModel::range`].
#[derive(Debug)]
pub struct Entries {
    lookups: Lookups,
    /// The request for the next page; `None` after the last.
    request: Option<v1::ListRecordsRequest>,
}

impl ReadModel {
    /// Returns a handle to the model `name`, which is projected from `store`.
    #[must_use]
    pub fn new(store: &EventStore, name: &str) -> Self {
        Self { store: store.clone(), name: name.to_owned(), lookups: store.client().lookups(name) }
    }

    /// Returns a reader that sees the effects of all events up to `position`, such as that of a
    /// [`Receipt`](crate::Receipt). Its reads fail with code 1131 if the projector does not get
    /// there within `timeout` (at most 60 s).
    #[must_use]
    pub fn after(&self, position: u64, timeout: Duration) -> Self {
        let mut lookups = self.store.client().lookups(&self.name);
        if position > 0 {
            let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1);
            lookups = lookups.after(&self.name, self.store.name(), position, timeout_ms);
        }
        Self { store: self.store.clone(), name: self.name.clone(), lookups }
    }

    /// Returns the value of a key.
    ///
    /// # Errors
    /// Returns the client's error, or [`Error::Invalid`] if the value is not a `T`.
    pub async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        let value = self.lookups.get(key.to_owned()).await?.and_then(|record| record.value);
        value.map(|value| json::decode(key, &value)).transpose()
    }

    /// Lists the keys that start with `prefix`.
    #[must_use]
    pub fn list(&self, prefix: &str) -> Entries {
        self.entries(prefix, "", "")
    }

    /// Lists the keys from `start`, inclusive, to `end`, exclusive.
    #[must_use]
    pub fn range(&self, start: &str, end: &str) -> Entries {
        self.entries("", start, end)
    }

    /// Creates the topic, unless it exists. A projector does this itself; call it if readers may
    /// start first.
    pub async fn create(&self) -> Result<(), Error> {
        if self.exists().await? {
            return Ok(());
        }
        let settings = [("cleanup_policy", "compact"), ("lookups", "true")];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let request =
            v1::CreateTopicRequest { topic: self.name.clone(), settings, ..Default::default() };
        let created = self.store.client().admin().create_topic(request).await;
        succeeded_unless(created, v1::ErrorKind::Exists).map(|_| ())
    }

    /// Deletes the topic and the checkpoint, if they exist. Stop the projector first.
    pub async fn delete(&self) -> Result<(), Error> {
        let admin = self.store.client().admin();
        let topic = admin.delete_topic(v1::DeleteTopicRequest { topic: self.name.clone() }).await;
        succeeded_unless(topic, v1::ErrorKind::NotFound)?;
        let group = admin.delete_group(v1::DeleteGroupRequest { group: self.name.clone() }).await;
        succeeded_unless(group, v1::ErrorKind::NotFound).map(|_| ())
    }

    /// Returns the position up to which events are projected, or `None` before the first commit.
    /// It waits for a commit that is in progress.
    pub async fn checkpoint(&self) -> Result<Option<u64>, Error> {
        Ok(self.stable_offset().await?.0)
    }

    /// Like [`checkpoint`](Self::checkpoint), with the metadata.
    pub(crate) async fn stable_offset(&self) -> Result<(Option<u64>, String), Error> {
        loop {
            let (position, metadata) = self.fetch_offset().await?;
            if !position.pending {
                return Ok((position.offset, metadata));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits, without a time limit, until all events stored before the call are projected.
    pub async fn wait_until_current(&self) -> Result<(), Error> {
        let head = self.head().await?;
        // A busy projector nearly always has a commit in progress, so do not wait for those.
        while self.fetch_offset().await?.0.offset.unwrap_or(0) < head {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the position of the store's last event.
    pub(crate) async fn head(&self) -> Result<u64, Error> {
        Ok(self.store.read(Read::new(Selection::all()).backward().limit(1)).await?.head)
    }

    /// Returns the number of the store's removals so far.
    pub(crate) async fn removals(&self) -> Result<u64, Error> {
        Ok(self.store.read(Read::new(Selection::all().complete()).start(u64::MAX)).await?.removals)
    }

    pub(crate) async fn exists(&self) -> Result<bool, Error> {
        let request = v1::DescribeTopicRequest { topic: self.name.clone() };
        let described = self.store.client().admin().describe_topic(request).await;
        succeeded_unless(described, v1::ErrorKind::NotFound)
    }

    pub(crate) async fn is_empty(&self) -> Result<bool, Error> {
        let mut entries = self.list("");
        while let Some(records) = entries.next_records().await? {
            if !records.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn fetch_offset(&self) -> Result<(Position, String), Error> {
        let partition = v1::TopicPartition { topic: self.store.name().to_owned(), partition: 0 };
        let (client, name) = (self.store.client(), &self.name);
        let mut found = client.fetch_stable_offsets_with_metadata(name, vec![partition]).await?;
        Ok((found.positions.pop().unwrap_or_default(), found.metadata.pop().unwrap_or_default()))
    }

    fn entries(&self, prefix: &str, start: &str, end: &str) -> Entries {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let mut request = v1::ListRecordsRequest::default();
        (request.prefix, request.start, request.end) = (bytes(prefix), bytes(start), bytes(end));
        request.limit = PAGE_RECORDS_MAX;
        Entries { lookups: self.lookups.clone(), request: Some(request) }
    }
}

impl Entries {
    /// Returns the next entries, at most 1,000, or `None` after the last page.
    ///
    /// # Errors
    /// Same as [`ReadModel::get`].
    pub async fn next_page<T: DeserializeOwned>(
        &mut self,
    ) -> Result<Option<Vec<(String, T)>>, Error> {
        let Some(records) = self.next_records().await? else { return Ok(None) };
        let mut entries = Vec::with_capacity(records.len());
        for record in records.into_iter().filter_map(|found| found.record) {
            let key = crate::message::utf8("key", &record.key.unwrap_or_default())?;
            let value = json::decode(&key, &record.value.unwrap_or_default())?;
            entries.push((key, value));
        }
        Ok(Some(entries))
    }

    /// Returns the entries of all remaining pages.
    ///
    /// # Errors
    /// Same as [`ReadModel::get`].
    pub async fn all<T: DeserializeOwned>(mut self) -> Result<Vec<(String, T)>, Error> {
        let mut entries = Vec::new();
        while let Some(page) = self.next_page().await? {
            entries.extend(page);
        }
        Ok(entries)
    }

    async fn next_records(&mut self) -> Result<Option<Vec<v1::KeyedRecord>>, Error> {
        let Some(request) = &mut self.request else { return Ok(None) };
        let page = self.lookups.list(request.clone()).await?;
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            self.request = None;
        }
        Ok(Some(page.records))
    }
}

/// Returns whether a call succeeded. An error of the kind `tolerated` gives `false`.
fn succeeded_unless<T>(
    result: Result<T, kontiki_client::Error>,
    tolerated: v1::ErrorKind,
) -> Result<bool, Error> {
    match result {
        Ok(_) => Ok(true),
        Err(error) if error.kind == tolerated => Ok(false),
        Err(error) => Err(error.into()),
    }
}
