//! An open subscription, which merges the records of all partitions of all matching topics.
//!
//! Partitions of the same shard are read together, with one long poll to their leader. Responses
//! are buffered up to `broker.subscribe.buffer_bytes`, and delivered as the client's credit allows.
//! Records are read only while [`SubscriptionStream::next`] is polled.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, Aborted, BoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_base::{Code, Error, Kind, filters};
use kontiki_shards::boxed;
use kontiki_shards::wire::{Select, SelectPart, SelectedPart, SelectedRecords};
use kontiki_state::catalog::{CatalogVersion, Subscription};
use kontiki_state::filter::FilterText;
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::attachment::{Attachment, taken_over};
use super::commit::{self, ByShard, Committer, Progress};
use super::cursors::{Cursors, PartitionChanges, check_partition_limit};
use super::prefetch::{PrefetchBuffer, trace_delivery};
use super::select::{SelectResult, send_select};
use super::sessions::{MatchCounts, Session};
use super::{CREDIT_MAX, PartitionPosition, SubscriptionOutput, unknown_subscription};
use crate::Log;

/// Maximum number of partitions per request.
const GROUP_PARTITIONS_MAX: usize = 1_024;
/// Maximum number of records that one call to [`SubscriptionStream::next`] returns.
const OUTPUT_RECORDS_MAX: usize = 256;
/// Maximum bytes that one call to [`SubscriptionStream::next`] returns; a single record may exceed
/// it.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Maximum number of partitions whose read offsets are reported to the client in one update. Does
/// not apply to the first update.
const OUTPUT_POSITIONS_MAX: usize = 1_000;
/// How often the client is told the new offsets of partitions in which records were skipped because
/// they did not match.
const POSITIONS_INTERVAL: Duration = Duration::from_secs(1);
/// Delay between a catalog change and the refresh of the partitions, which coalesces changes.
const REFRESH_DELAY: Duration = Duration::from_millis(250);
/// Minimum byte limit of one request.
const REQUEST_BYTES_MIN: u32 = 64 << 10;

/// An open subscription. Call [`close`](Self::close), or the latest acknowledgments may be lost.
pub struct SubscriptionStream {
    log: Arc<Log>,
    filter: Option<FilterText>,
    session: Session,
    durable: Option<DurableState>,
    cursors: Cursors,
    groups: Vec<RequestGroup>,
    in_flight: FuturesUnordered<BoxFuture<'static, Result<SelectResult, Aborted>>>,
    serial: u64,
    prefetched: VecDeque<PrefetchBuffer>,
    buffered: u64,
    credit: u32,
    catalog: watch::Receiver<CatalogVersion>,
    refresh_at: Option<Instant>,
    /// A lost batch or a filter's resource limit; ends the stream once `prefetched` is delivered.
    lost: Option<Error>,
    positions_due: Instant,
    positions_sent: bool,
}

struct DurableState {
    row: Subscription,
    attachment: Attachment,
    commit_at: Instant,
    committing: Option<BoxFuture<'static, Result<(), ByShard<Progress>>>>,
}

impl DurableState {
    fn committer(&self) -> Committer {
        let generation = self.attachment.generation();
        Committer { subscription: self.row.id, generation, reset: false }
    }
}

/// Partitions of one shard that are polled in one request.
struct RequestGroup {
    shard: ShardId,
    partitions: Vec<PartitionId>,
    /// The pending read request for these partitions, if any: its serial number and a handle to
    /// abort it.
    request: Option<(u64, AbortHandle)>,
}

/// The components from which an open subscription is built.
pub(super) struct StreamSetup {
    pub(super) filter: Option<FilterText>,
    pub(super) session: Session,
    pub(super) durable: Option<(Subscription, Attachment)>,
    /// The partitions that the subscription reads, each with the offset to start from.
    pub(super) cursors: Cursors,
    pub(super) joined: ByShard<()>,
    /// Signals catalog changes. Created before the subscription's topics were looked up, so that no
    /// change is missed.
    pub(super) catalog: watch::Receiver<CatalogVersion>,
}

impl SubscriptionStream {
    pub(super) fn new(log: &Arc<Log>, setup: StreamSetup) -> Self {
        let StreamSetup { filter, session, durable, cursors, joined, catalog } = setup;
        let now = Instant::now();
        let durable = durable.map(|(row, attachment)| DurableState {
            row,
            attachment,
            commit_at: now,
            committing: None,
        });
        let mut subscribed = Self {
            log: Arc::clone(log),
            filter,
            session,
            durable,
            cursors,
            groups: Vec::new(),
            in_flight: FuturesUnordered::new(),
            serial: 0,
            prefetched: VecDeque::new(),
            buffered: 0,
            credit: 0,
            catalog,
            refresh_at: None,
            lost: None,
            positions_due: now,
            positions_sent: false,
        };
        subscribed.add_to_groups(joined);
        subscribed
    }

    /// Grants credit for this many more messages.
    ///
    /// # Errors
    /// The total credit would exceed [`CREDIT_MAX`].
    pub fn credit(&mut self, messages: u32) -> Result<(), Error> {
        let left = self.credit;
        let sum = left.checked_add(messages).filter(|sum| *sum <= CREDIT_MAX);
        self.credit = sum.ok_or_else(|| {
            let expected = format!("at most {CREDIT_MAX} including the unused credit of {left}");
            Error::invalid("credit", messages, &expected)
        })?;
        Ok(())
    }

    /// Acknowledges the delivered records of one partition up to, but excluding, an offset. Does
    /// nothing if the partition's topic does not match the subscription's pattern.
    pub fn acknowledge(&mut self, position: &PartitionPosition) {
        self.cursors.acknowledge(position);
    }

    /// Returns the next records or position update, or `None` when the node stops.
    ///
    /// Cancel safe: no records are lost if the future is dropped before it completes.
    ///
    /// # Errors
    /// The subscription has ended: another consumer took it over, it was deleted, it matches too
    /// many partitions, or it has reached a lost batch.
    pub async fn next(&mut self) -> Result<Option<SubscriptionOutput>, Error> {
        let log = Arc::clone(&self.log);
        let stopped = log.node.stopped();
        tokio::pin!(stopped);
        loop {
            if log.node.is_stopping() {
                return Ok(None);
            }
            if let Some(output) = self.output()? {
                return Ok(Some(output));
            }
            self.lost.take_if(|_| self.prefetched.is_empty()).map_or(Ok(()), Err)?;
            self.send_requests();
            self.begin_commit();
            let wake = self.wakes_at();
            tokio::select! {
                Some(result) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    if let Ok(result) = result {
                        self.handle_response(result)?;
                    }
                }
                changed = self.catalog.changed(), if self.refresh_at.is_none() => {
                    if changed.is_ok() {
                        self.refresh_at = Some(Instant::now() + REFRESH_DELAY);
                    }
                }
                event = next_durable_event(&mut self.durable) => self.handle_durable_event(event)?,
                () = tokio::time::sleep_until(wake) => self.refresh_partitions()?,
                () = &mut stopped => return Ok(None),
            }
        }
    }

    /// Buffers the responses to pending reads from shard leaders, without starting new reads. Call
    /// it while the client is not consuming, so that the leaders can finish sending. Returns only
    /// if the subscription fails.
    pub async fn drain_in_flight(&mut self) -> Error {
        loop {
            match self.in_flight.next().await {
                Some(Ok(result)) => {
                    if let Err(error) = self.handle_response(result) {
                        return error;
                    }
                }
                Some(Err(Aborted)) => {}
                None => return std::future::pending().await,
            }
        }
    }

    /// Closes the subscription: commits the acknowledged positions and detaches the consumer.
    ///
    /// # Errors
    /// The latest acknowledgments could not be committed, so those records may be redelivered.
    #[boxed]
    pub async fn close(mut self) -> Result<(), Error> {
        let Some(mut durable) = self.durable.take() else { return Ok(()) };
        let done = self.commit_last(&mut durable).await;
        if let Err(error) = &done {
            self.log.metrics.subscriptions.commit_failures.inc();
            let name = &durable.row.name;
            tracing::debug!(name, %error, "final commit failed; acknowledged records may be \
                 redelivered");
        }
        durable.attachment.end().await;
        done
    }

    /// Commits the acknowledged positions that are still uncommitted. Fails instead if another
    /// consumer has taken over the subscription.
    async fn commit_last(&mut self, durable: &mut DurableState) -> Result<(), Error> {
        let DurableState { row, attachment, committing, .. } = durable;
        let committing = committing.take();
        if let (Some(node), Some(_)) = (attachment.lost_to(), &committing) {
            // Another consumer took over the subscription while an offset commit was in flight. The
            // commit may or may not have been applied.
            return Err(taken_over(&row.name, node));
        }
        if let Some(committing) = committing
            && let Err(positions) = committing.await
        {
            self.cursors.mark_uncommitted(&positions);
        }
        let positions = self.cursors.take_uncommitted();
        if positions.is_empty() {
            return Ok(());
        }
        if let Some(node) = attachment.lost_to() {
            return Err(taken_over(&row.name, node));
        }
        let deadline = self.log.node.default_deadline();
        commit::commit(&self.log, durable.committer(), positions, deadline).await
    }

    /// Returns the next records or position update, if available without waiting.
    fn output(&mut self) -> Result<Option<SubscriptionOutput>, Error> {
        while let Some(prefetched) = self.prefetched.front_mut() {
            let (id, next) = (prefetched.partition, prefetched.next);
            let Some(part) = self.cursors.all.get(&id) else {
                self.pop_prefetched();
                continue;
            };
            if prefetched.is_empty() {
                self.pop_prefetched();
                self.cursors.deliver(id, next, None);
                continue;
            }
            // The initial positions are sent before any records.
            if self.credit == 0 || !self.positions_sent {
                break;
            }
            let mut position = part.position();
            self.buffered -= prefetched.bytes();
            let records =
                prefetched.take(OUTPUT_RECORDS_MAX.min(self.credit as usize), OUTPUT_BYTES_MAX)?;
            self.buffered += prefetched.bytes();
            let Some((last, _)) = records.last() else { continue };
            let after = last + 1;
            position.offset = if prefetched.is_empty() { next } else { after };
            if prefetched.is_empty() {
                self.pop_prefetched();
            }
            self.credit -= u32::try_from(records.len()).expect("at most OUTPUT_RECORDS_MAX");
            self.log.metrics.subscriptions.delivered.inc_by(records.len() as u64);
            let bytes = records.iter().filter_map(|(_, record)| record.value.as_ref());
            let bytes = bytes.map(|value| value.len() as u64).sum();
            self.log.traffic.fetched(&position.topic, records.len() as u64, bytes);
            trace_delivery(&position.topic, &records);
            self.cursors.deliver(id, position.offset, Some(after));
            return Ok(Some(SubscriptionOutput::Records { position, records }));
        }
        if Instant::now() < self.positions_due {
            return Ok(None);
        }
        // The first update lists the offsets of all partitions, because a client needs them all to
        // resume on another node.
        let limit = if self.positions_sent { OUTPUT_POSITIONS_MAX } else { usize::MAX };
        let positions = self.cursors.take_moved(limit);
        if positions.len() < limit {
            let first = !std::mem::replace(&mut self.positions_sent, true);
            self.positions_due = Instant::now() + POSITIONS_INTERVAL;
            if positions.is_empty() && !first {
                return Ok(None);
            }
        }
        Ok(Some(SubscriptionOutput::Positions(positions)))
    }

    fn pop_prefetched(&mut self) {
        if let Some(prefetched) = self.prefetched.pop_front() {
            self.buffered -= prefetched.bytes();
        }
    }

    fn wakes_at(&self) -> Instant {
        let due = self.refresh_at.map_or(self.positions_due, |at| at.min(self.positions_due));
        match &self.durable {
            Some(durable) if durable.committing.is_none() => due.min(durable.commit_at),
            Some(_) | None => due,
        }
    }

    /// Updates the partitions from the catalog, if a refresh is due.
    fn refresh_partitions(&mut self) -> Result<(), Error> {
        if self.refresh_at.is_none_or(|at| Instant::now() < at) {
            return Ok(());
        }
        self.refresh_at = None;
        let log = Arc::clone(&self.log);
        let (change, exists) = log.node.catalog.read(|catalog| {
            let durable = self.durable.as_ref();
            let exists = self.cursors.is_ahead_of(catalog)
                || durable.is_none_or(|one| catalog.subscription(one.row.id).is_some());
            (self.cursors.refresh(catalog), exists)
        });
        if let Some(durable) = self.durable.as_ref().filter(|_| !exists) {
            return Err(unknown_subscription(&durable.row.name));
        }
        check_partition_limit(self.cursors.all.len(), log.node.options.subscribe.partitions_max)?;
        let PartitionChanges { joined, left } = change;
        if !left.is_empty() {
            for group in &mut self.groups {
                // A late response of a former shard would repeat the records of the new one.
                if group.partitions.extract_if(.., |id| left.contains(id)).count() > 0
                    && let Some((_, handle)) = group.request.take()
                {
                    handle.abort();
                }
            }
            self.groups.retain(|group| !group.partitions.is_empty());
        }
        self.add_to_groups(joined);
        Ok(())
    }

    /// Adds new partitions to groups, each of which is read with one request. If a group changes,
    /// its pending request is aborted, so that the next request covers the new partitions.
    fn add_to_groups(&mut self, joined: ByShard<()>) {
        for (shard, ids) in joined {
            for (id, ()) in ids {
                let fits = |group: &&mut RequestGroup| {
                    group.shard == shard && group.partitions.len() < GROUP_PARTITIONS_MAX
                };
                match self.groups.iter_mut().find(fits) {
                    Some(group) => {
                        group.partitions.push(id);
                        if let Some((_, handle)) = group.request.take() {
                            handle.abort();
                        }
                    }
                    None => self.groups.push(RequestGroup {
                        shard,
                        partitions: vec![id],
                        request: None,
                    }),
                }
            }
        }
    }

    /// Sends a read request for each group of partitions that has none in flight, unless the
    /// prefetch buffer is full.
    fn send_requests(&mut self) {
        let buffer_bytes =
            self.log.node.memory.read_size(self.log.node.options.subscribe.buffer_bytes);
        if self.buffered >= u64::from(buffer_bytes) || self.lost.is_some() {
            return;
        }
        let count = u32::try_from(self.groups.len()).unwrap_or(u32::MAX).max(1);
        let share = (buffer_bytes / count).max(REQUEST_BYTES_MIN);
        for group in &mut self.groups {
            let wanted = group.partitions.iter().filter_map(|id| {
                let part = self.cursors.all.get(id).filter(|part| !part.failed)?;
                Some(SelectPart { partition: id.0, offset: part.next })
            });
            if group.request.is_some() {
                continue;
            }
            let partitions: Vec<SelectPart> = wanted.collect();
            if partitions.is_empty() {
                continue;
            }
            self.serial += 1;
            let wait_ms = u32::try_from(self.log.node.reads.recheck_interval().as_millis())
                .unwrap_or(u32::MAX);
            let filter = self.filter.clone();
            let subscription = self.durable.as_ref().map(|durable| durable.row.id.0);
            let select = Select {
                partitions,
                filter,
                max_bytes: share,
                wait_ms,
                is_uncommitted: false,
                subscription,
            };
            let select_future =
                send_select(Arc::clone(&self.log), group.shard, select, self.serial);
            let (select_future, handle) = abortable(select_future);
            group.request = Some((self.serial, handle));
            self.in_flight.push(Box::pin(select_future));
        }
    }

    fn handle_response(&mut self, result: SelectResult) -> Result<(), Error> {
        let SelectResult { serial, outcome, immediate } = result;
        let is_requester = |group: &RequestGroup| {
            group.request.as_ref().is_some_and(|request| request.0 == serial)
        };
        let Some(at) = self.groups.iter().position(is_requester) else { return Ok(()) };
        self.groups[at].request = None;
        let (selected, payloads) = match outcome {
            Ok(response) => response,
            Err(error) if error.kind == Kind::Internal || error.kind == Kind::Invalid => {
                return Err(error);
            }
            Err(error) => {
                tracing::debug!(%error, "retrying subscription request");
                self.back_off(at, serial, error.retry_after());
                return Ok(());
            }
        };
        let mut payloads = payloads.into_iter();
        let mut progressed = !immediate;
        for part in selected {
            match part {
                SelectedPart::Done(selected) => {
                    progressed |= self.buffer_selected(selected, &mut payloads)?
                }
                SelectedPart::Failed { partition, failed } => {
                    let error = Error::from(failed);
                    if error.is_moved() {
                        // Keep polling it, until the shard reopens it or the catalog names another.
                        continue;
                    }
                    if error.code == Code::BATCH_LOST {
                        self.lost = Some(error.clone());
                    }
                    tracing::debug!(partition, %error, "skipping a failed partition of a \
                         subscription");
                    if let Some(part) = self.cursors.all.get_mut(&PartitionId(partition)) {
                        if filters::is_limit(&error) {
                            self.lost = Some(error.about(format_args!("offset {}", part.next)));
                        }
                        part.failed = true;
                        progressed = true;
                    }
                    // The partition was deleted, or its leader has a stale catalog. Look up the
                    // subscription's partitions again soon.
                    self.refresh_at.get_or_insert(Instant::now() + POSITIONS_INTERVAL);
                }
            }
        }
        if !progressed {
            // The response contained nothing new, so wait before reading these partitions again.
            self.back_off(at, serial, None);
        }
        Ok(())
    }

    /// Waits for the retry delay before the partitions in `self.groups[at]` are read again.
    fn back_off(&mut self, at: usize, serial: u64, pause: Option<Duration>) {
        let pause = pause.unwrap_or(Duration::from_millis(self.log.node.options.route.retry_ms));
        let paused = async move {
            tokio::time::sleep(pause).await;
            SelectResult { serial, outcome: Ok((Vec::new(), Vec::new())), immediate: false }
        };
        let (paused, handle) = abortable(paused);
        self.groups[at].request = Some((serial, handle));
        self.in_flight.push(Box::pin(paused));
    }

    /// Buffers the records of one partition that matched the subscription's filter. Returns whether
    /// the next offset to read has changed.
    fn buffer_selected(
        &mut self,
        selected: SelectedRecords,
        payloads: &mut impl Iterator<Item = bytes::Bytes>,
    ) -> Result<bool, Error> {
        let id = PartitionId(selected.partition);
        let (next, mut matched) = (selected.next_offset, 0);
        let mut prefetched = PrefetchBuffer::new(id, next);
        for offsets in selected.batches {
            let payload = payloads
                .next()
                .ok_or_else(|| Error::internal("select response is missing a batch"))?;
            matched += prefetched.push(payload, offsets)?;
        }
        if mutant::is(Mutant::SubscriptionSkips) && next % 5 == 2 {
            (prefetched, matched) = (PrefetchBuffer::new(id, next), 0);
        }
        let (unmatched, failed) = (selected.unmatched, selected.failed);
        self.session.count(MatchCounts { matched, unmatched, failed });
        let Some(part) = self.cursors.all.get_mut(&id) else { return Ok(false) };
        self.session.count_missed(&part.topic, selected.missed);
        part.skip_expired(selected.expired_to);
        let requested_offset = part.next;
        if next < requested_offset {
            self.cursors.rewind(id, next);
            return Ok(true);
        }
        part.next = next;
        self.buffered += prefetched.bytes();
        self.prefetched.push_back(prefetched);
        Ok(next > requested_offset)
    }

    fn begin_commit(&mut self) {
        let Some(durable) = &mut self.durable else { return };
        let is_lost = durable.attachment.lost_to().is_some();
        if is_lost || durable.committing.is_some() || Instant::now() < durable.commit_at {
            return;
        }
        let interval = Duration::from_millis(self.log.node.options.subscribe.commit_ms);
        durable.commit_at = Instant::now() + interval;
        let positions = self.cursors.take_uncommitted();
        if positions.is_empty() {
            return;
        }
        let (log, committer) = (Arc::clone(&self.log), durable.committer());
        durable.committing = Some(Box::pin(async move {
            let deadline = log.node.default_deadline();
            let done = commit::commit(&log, committer, positions.clone(), deadline).await;
            done.map_err(|error| {
                tracing::debug!(%error, "failed to commit subscription positions; retrying");
                positions
            })
        }));
    }

    fn handle_durable_event(&mut self, event: DurableEvent) -> Result<(), Error> {
        let Some(durable) = &mut self.durable else { return Ok(()) };
        match event {
            DurableEvent::Lost(node) => {
                self.log.metrics.subscriptions.taken_over.inc();
                return Err(taken_over(&durable.row.name, node));
            }
            DurableEvent::Committed(done) => {
                durable.committing = None;
                if let Err(positions) = done {
                    self.log.metrics.subscriptions.commit_failures.inc();
                    self.cursors.mark_uncommitted(&positions);
                }
            }
        }
        Ok(())
    }
}

/// An event that a durable subscription waits for: another consumer took it over, or an offset
/// commit completed.
enum DurableEvent {
    Lost(u32),
    Committed(Result<(), ByShard<Progress>>),
}

async fn next_durable_event(durable: &mut Option<DurableState>) -> DurableEvent {
    let Some(DurableState { attachment, committing, .. }) = durable else {
        return std::future::pending().await;
    };
    let committed = async {
        match committing {
            Some(committing) => committing.await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        node = attachment.lost() => DurableEvent::Lost(node),
        done = committed => DurableEvent::Committed(done),
    }
}
