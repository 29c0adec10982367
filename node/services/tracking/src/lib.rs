//! Tracking: finds a message, record or event by its id, and reports what happened to it.
//!
//! This crate only reads. The queue state machine records the histories.
//!
//! * `report`: the messages in a result; `id`: the forms of ids; `processing`: a queue's figures
//! * `search`: the state of one query, and its requests to shards; `limits`: their bounds
//! * `messages`: follows a message from queue to queue; `records`: finds records and their readers
//! * `wire`: requests to a shard's leader; `serve`: handles them

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

mod id;
mod limits;
mod messages;
mod processing;
mod records;
mod report;
mod search;
mod serve;
mod wire;

use std::sync::Arc;

use kontiki_base::{Backoff, Error};
use kontiki_events::event::STREAM_BYTES_MAX;
use kontiki_proto::v1::{FindMessageRequest, FindMessageResponse};
use kontiki_shards::{Node, boxed};
use tokio::sync::Semaphore;

use self::limits::{ID_BYTES_MAX, SEARCHES_MAX};
pub use self::processing::processing;
use self::records::Located;
use self::search::Search;
pub use self::search::Visibility;

const RETRY_AFTER_MS: u32 = 200;
/// The delays before a search is repeated because a partition is moving.
const MOVE_BACKOFF: Backoff = Backoff::from_millis(20, 500);

/// The tracking service of a node.
pub struct Tracking {
    node: Arc<Node>,
    searches: Semaphore,
}

impl Tracking {
    /// Creates the service.
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), searches: Semaphore::new(SEARCHES_MAX) }
    }

    /// Finds the messages, records and events that have an id. Objects that `visible` excludes
    /// affect neither the results nor the warnings, except `query.topic`, which the caller checks.
    ///
    /// # Errors
    /// The query is invalid, its topic does not exist, or this node runs too many searches. An
    /// unavailable shard causes only a warning.
    #[boxed]
    pub async fn find(
        &self,
        query: &FindMessageRequest,
        visible: &Visibility,
    ) -> Result<FindMessageResponse, Error> {
        validate(query)?;
        let busy = |_| Error::throttled("of concurrent searches", SEARCHES_MAX, RETRY_AFTER_MS);
        let _permit = self.searches.try_acquire().map_err(busy)?;
        Box::pin(self.node.ensure_current_catalog(self.node.default_deadline())).await?;

        let (deadline, mut backoff) = (self.node.default_deadline(), MOVE_BACKOFF);
        loop {
            let search = Search::new(&self.node, visible);
            let (report, has_met_move) = Self::search(search, query).await?;
            if !has_met_move || !backoff.wait_before(deadline).await {
                return Ok(report);
            }
        }
    }

    /// Runs one search. Also returns whether a moving partition made it incomplete.
    async fn search(
        mut search: Search<'_>,
        query: &FindMessageRequest,
    ) -> Result<(FindMessageResponse, bool), Error> {
        let texts = id::spellings(&query.id);
        let mut records = Box::pin(records::find(&mut search, query, &texts)).await?;
        let aliases = records.iter().map(Located::id).chain(texts.iter().cloned()).collect();
        let messages = Box::pin(messages::find(&mut search, &query.id, aliases)).await;
        if messages.is_empty() && records.is_empty() {
            if query.topic.is_empty() && query.stream.is_empty() && id::is_uuid(&query.id) {
                records = Box::pin(records::find_in_default_store(&mut search, &texts)).await;
            }
            if records.is_empty() {
                messages::warn_of_untracked_queues(&mut search);
            }
        }
        let records = Box::pin(records::with_readers(&mut search, records)).await;
        messages::warn_of_untracked_feeds(&mut search, &records);
        let (has_met_move, warnings) = (search.has_met_move, search.into_warnings());
        Ok((FindMessageResponse { messages, records, warnings }, has_met_move))
    }
}

fn validate(query: &FindMessageRequest) -> Result<(), Error> {
    if !(1..=ID_BYTES_MAX).contains(&query.id.len()) {
        let expected = format!("1 to {ID_BYTES_MAX} bytes");
        return Err(Error::invalid("the length of the id", query.id.len(), &expected));
    }
    if query.stream.len() > STREAM_BYTES_MAX {
        let expected = format!("at most {STREAM_BYTES_MAX} bytes");
        return Err(Error::invalid("the length of the stream", query.stream.len(), &expected));
    }
    Ok(())
}
