//! Reads pages of events from a store's leader. A subscription is a loop of reads that wait.
//!
//! * `query`: the request and response between nodes; `serve`: the leader's handler
//! * `snapshot`: the rows of one read, and its bounds
//! * `scan`, `tags`: find the events of a source; `page`: collects them
//! * `complete`: adds the hidden and the removed events to a read

mod complete;
mod page;
mod query;
mod scan;
mod serve;
mod snapshot;
mod tags;

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{PartitionLocation, boxed};
use kontiki_state::mutant::{self, Mutant};
use tokio::time::Instant;

use self::query::{LIMIT_MAX, Query, ReadEvents, end_cursor};
use crate::request::{Page, Poll, Polled, Read, Source, StreamRow};
use crate::{Events, validate};

/// Maximum time that a poll waits.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Minimum time between the attempts of a throttled poll.
const RETRY_MIN: Duration = Duration::from_millis(10);
/// A poll that finds only other events pauses for a millisecond per this many polls on the node.
const POLLS_PER_PAUSE_MS: usize = 20;
/// Maximum length of that pause.
const PAUSE_MAX: Duration = Duration::from_millis(250);

impl Events {
    /// Returns one page of events. It reflects every append that was acknowledged before the call.
    #[boxed]
    pub async fn read(&self, store: &str, read: Read) -> Result<Page, Error> {
        loop {
            match self.query(store, &read, false, Duration::ZERO).await {
                // A streamed read must not end because one of its pages has had no turn.
                Err(error) if error.code == Code::LINK_FULL => {}
                result => return result,
            }
        }
    }

    /// Returns the next events of a subscription, and waits for them if there are none. While a
    /// node lacks memory for reads, it returns no events instead of failing.
    pub async fn poll(&self, store: &str, poll: Poll) -> Result<Polled, Error> {
        let Poll { source, filter, start, limit, wait, complete_from } = poll;
        let read = Read { source, filter, start, limit, complete_from, ..Read::default() };
        let until = Instant::now() + wait.min(WAIT_MAX);
        let polls = Arc::clone(&self.polls);
        let page = loop {
            let wait = until.saturating_duration_since(Instant::now());
            match (self.query(store, &read, start.is_none(), wait).await, start) {
                (Err(error), Some(next)) if error.kind == Kind::Throttled => {
                    tokio::time::sleep(error.retry_after().unwrap_or(RETRY_MIN)).await;
                    if Instant::now() >= until {
                        return Ok(Polled { next, complete_from, ..Polled::default() });
                    }
                }
                (result, _) => break result?,
            }
        };
        let Page { events, next, head, stream, removed, .. } = page;
        let complete_from = complete_from.or(Some(end_cursor(head, stream)));
        let is_caught_up = next.is_none();
        if events.is_empty() && is_caught_up && start.is_some() {
            // Every append wakes every tag and filtered subscription. The pause lets many appends
            // share the next poll.
            let pause_ms = Arc::strong_count(&polls) / POLLS_PER_PAUSE_MS;
            let pause = Duration::from_millis(pause_ms as u64).min(PAUSE_MAX);
            let pause = pause.min(until.saturating_duration_since(Instant::now()));
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
        let next = next.unwrap_or_else(|| end_cursor(head, stream)).max(start.unwrap_or(0));
        let next =
            next + u64::from(mutant::is(Mutant::EventsSubscriptionSkips) && !events.is_empty());
        Ok(Polled { events, next, is_caught_up, stream, removed, complete_from })
    }

    /// Returns the state and the limits of a stream, which need not exist.
    #[boxed]
    pub async fn describe_stream(&self, store: &str, stream: &str) -> Result<StreamRow, Error> {
        let read = Read { source: Source::Stream(stream.to_owned()), ..Read::default() };
        let page = self.query(store, &read, true, Duration::ZERO).await?;
        Ok(page.stream.unwrap_or_default())
    }

    async fn query(
        &self,
        store: &str,
        read: &Read,
        omits_events: bool,
        wait: Duration,
    ) -> Result<Page, Error> {
        self.check_read(read)?;
        let location = self.locate(store).await?;
        self.query_at(location, read, omits_events, wait).await
    }

    /// Sends a valid read to the store's leader.
    pub(crate) async fn query_at(
        &self,
        location: PartitionLocation,
        read: &Read,
        omits_events: bool,
        wait: Duration,
    ) -> Result<Page, Error> {
        let query = Query { partition: location.partition.0, read: read.clone(), omits_events };
        // Rounded up, so that a poll does not return before its time.
        let wait_ms = u32::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(u32::MAX);
        let wait_ms = if omits_events { 0 } else { wait_ms };
        let request = ReadEvents(query, wait_ms);
        let deadline = self.node.default_deadline() + wait;
        let (summary, payloads) = self.node.read_partition(location, request, deadline).await?;
        query::decode_page(summary, payloads)
    }

    fn check_read(&self, read: &Read) -> Result<(), Error> {
        if read.limit > LIMIT_MAX {
            return Err(Error::invalid("limit", read.limit, &format!("at most {LIMIT_MAX}")));
        }
        let has_times = read.since_ms.is_some() || read.as_of_ms.is_some();
        if read.complete_from.is_some() && (read.is_backward || has_times) {
            let expected = "false in a read that is backward or bounded by time";
            return Err(Error::invalid("complete", true, expected));
        }
        match &read.source {
            Source::All => {}
            Source::Stream(stream) => validate::stream(stream)?,
            Source::Tags(query) => validate::tag_query(query)?,
        }
        self.filters.compile(&read.filter).map(drop)
    }
}
