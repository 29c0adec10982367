//! Serves a read on the store's leader: waits for new events if asked to, then builds the page.

use std::iter::once;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::decode;
use kontiki_state::catalog::CatalogVersion;
use kontiki_state::partition::events::watch_id;
use kontiki_storage::id::PartitionId;
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use super::complete::Completion;
use super::page::PageBuilder;
use super::query::{Query, Summary, end_cursor};
use super::snapshot::Snapshot;
use super::{scan, tags};
use crate::Events;
use crate::request::{Source, StreamStatus};

impl Events {
    /// Serves an encoded read from this node or another one.
    pub async fn serve_read(
        &self,
        reading: &ReadContext<'_>,
        request: &[u8],
        wait_ms: u32,
        bytes_max: Option<u32>,
    ) -> Result<ReadOutput, Error> {
        let mut query: Query = decode(request)?;
        query.read.filter.include_system |= matches!(query.read.source, Source::Stream(_));
        let snapshot = wait_for_events(reading, &query, wait_ms).await?;
        if query.omits_events {
            let (head, stream) = (snapshot.head(), snapshot.stream);
            return Ok(Summary { head, stream, ..Summary::default() }.with_batch(None));
        }
        let (read, now_ms) = (&query.read, reading.node.time_ms());
        let mut filter = self.filters.compile(&read.filter)?;
        filter.include_lost = read.complete_from == Some(0);
        let mut bounds = reading.check_corruption(snapshot.bounds(read, now_ms)).await?;
        let completion = Completion::find(reading, &snapshot, &filter, read, &mut bounds).await?;
        let mut page = PageBuilder::new(reading, &snapshot, &filter, read, bounds, bytes_max);
        let scanned = match &read.source {
            Source::All => scan::store(&mut page).await,
            Source::Stream(stream) => scan::stream(&mut page, stream).await,
            Source::Tags(items) => tags::scan(&mut page, items, now_ms, read.complete_from).await,
        };
        match scanned {
            // The events before a damaged batch are returned first.
            Err(error) if error.is_damaged_batch() && page.has_events() => {}
            scanned => scanned?,
        }
        let (mut summary, batch) = page.finish()?;
        completion.add_to(&mut summary);
        self.metrics.read.inc_by(summary.positions.len() as u64);
        Ok(summary.with_batch(batch))
    }
}

/// Returns the store's rows once the source has reached the read's start, or after `wait_ms`.
async fn wait_for_events(
    reading: &ReadContext<'_>,
    query: &Query,
    wait_ms: u32,
) -> Result<Snapshot, Error> {
    let (node, partition) = (reading.node, PartitionId(query.partition));
    let until = (reading.started + Duration::from_millis(wait_ms.into())).min(reading.deadline);
    let (stream, watched) = match &query.read.source {
        Source::Stream(stream) => (Some(stream.as_str()), watch_id(partition, stream)),
        Source::All | Source::Tags(_) => (None, partition),
    };
    // Revisions begin at 0, and positions at 1.
    let start = query.read.start.unwrap_or(0).max(u64::from(stream.is_none()));
    let mut waiter = None;
    loop {
        let snapshot = Snapshot::take(reading, partition, stream).await?;
        let now = Instant::now();
        let is_ready = start < end_cursor(snapshot.head(), snapshot.stream)
            || snapshot.stream.is_some_and(|stream| stream.status == StreamStatus::Tombstoned);
        if is_ready || now >= until || node.is_stopping() {
            return Ok(snapshot);
        }
        // A snapshot keeps removed rows and payloads on disk.
        drop(snapshot);
        match &mut waiter {
            // Read again without waiting, because an append may have preceded the watch.
            None => {
                let (watch, changes) =
                    (reading.watch(once(watched.0)), node.catalog.watch_streams());
                waiter = Some((watch, changes, node.reads.wait_permit()?));
            }
            Some((watch, changes, _)) => tokio::select! {
                biased;
                () = reading.wait(watch, until.min(now + node.reads.recheck_interval())) => {}
                // A move wakes only the watchers of the whole store.
                () = wait_for_move(reading, partition, changes), if stream.is_some() => {}
            },
        }
    }
}

/// Returns after a change of the catalog that leaves the store on another shard.
async fn wait_for_move(
    reading: &ReadContext<'_>,
    partition: PartitionId,
    changes: &mut Receiver<CatalogVersion>,
) {
    let shard = reading.replica.id();
    // The wait cannot fail, because the node owns the sender.
    while changes.changed().await.is_ok() && reading.node.shard_of(partition, shard) == shard {}
}
