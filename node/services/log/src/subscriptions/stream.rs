//! An open subscription, which merges the records of all partitions of all matching topics.
//!
//! Partitions are polled in groups, with one request in flight per group. Each request waits on the
//! shard's leader until there are records to examine. Responses are buffered, still encoded, up to
//! `broker.subscribe.buffer_bytes`, and delivered as the client's credit allows. All work except
//! renewing the attachment happens while [`Subscribed::next`] is polled.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, Aborted, BoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_shards::wire::{Request, Response, Select, SelectPart, Selected, SelectedPart};
use kontiki_shards::{Error, Kind};
use kontiki_state::catalog::{CatalogVersion, Subscription};
use kontiki_state::filter::FilterText;
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::commit::{self, ByShard, Committer};
use super::keep::{Attachment, taken_over};
use super::parts::{Change, Parts};
use super::ready::Ready;
use super::sessions::{Counts, Session};
use super::{CREDIT_MAX, Output, PositionAt, unknown};
use crate::Log;

/// Maximum number of partitions per request.
const GROUP_MAX: usize = 1_024;
/// Maximum number of records per output.
const AT_ONCE: usize = 256;
/// Maximum bytes per output; a single record may exceed it.
const AT_ONCE_BYTES: usize = 1 << 20;
/// Maximum number of positions per update, except for the initial one.
const TOLD_AT_ONCE: usize = 1_000;
/// Interval of position updates for partitions that advanced over non-matching records.
const TELL: Duration = Duration::from_secs(1);
/// Delay between a catalog change and the refresh of the partitions, which coalesces changes.
const LOOK: Duration = Duration::from_millis(250);
/// Minimum byte limit of one request.
const SHARE_MIN: u32 = 64 << 10;

/// An open subscription. Call [`close`](Self::close), or the latest acknowledgments may be lost.
pub struct Subscribed {
    log: Arc<Log>,
    filter: Option<FilterText>,
    session: Session,
    durable: Option<Durable>,
    parts: Parts,
    groups: Vec<Group>,
    asks: FuturesUnordered<BoxFuture<'static, Result<Answered, Aborted>>>,
    serial: u64,
    ready: VecDeque<Ready>,
    buffered: u64,
    credit: u32,
    catalog: watch::Receiver<CatalogVersion>,
    look_at: Option<Instant>,
    tell_at: Instant,
    told: bool,
}

struct Durable {
    row: Subscription,
    attachment: Attachment,
    commit_at: Instant,
    committing: Option<BoxFuture<'static, Result<(), ByShard<u64>>>>,
}

impl Durable {
    fn committer(&self) -> Committer {
        let generation = self.attachment.generation();
        Committer { subscription: self.row.id, generation, reset: false }
    }
}

/// Partitions of one shard that are polled in one request.
struct Group {
    shard: ShardId,
    members: Vec<PartitionId>,
    /// Serial number and abort handle of the request in flight.
    ask: Option<(u64, AbortHandle)>,
}

/// The result of a request, or the end of a retry backoff.
struct Answered {
    serial: u64,
    outcome: Result<(Vec<SelectedPart>, Vec<bytes::Bytes>), Error>,
    /// Whether the leader responded without waiting.
    at_once: bool,
}

/// The components from which an open subscription is built.
pub(super) struct Begun {
    pub(super) filter: Option<FilterText>,
    pub(super) session: Session,
    pub(super) durable: Option<(Subscription, Attachment)>,
    /// The partitions, with their start offsets set.
    pub(super) parts: Parts,
    pub(super) joined: ByShard<()>,
    /// Created before the catalog was read, so that no change is missed.
    pub(super) catalog: watch::Receiver<CatalogVersion>,
}

/// Checks that a subscription does not exceed its partition limit.
pub(super) fn few(count: usize, limit: usize) -> Result<(), Error> {
    if count <= limit {
        return Ok(());
    }
    let expected = format!(
        "a pattern that matches at most {limit} partitions (broker.subscribe.partitions_max), not \
         {count}"
    );
    Err(Error::invalid("pattern", "too broad", &expected))
}

impl Subscribed {
    pub(super) fn new(log: &Arc<Log>, begun: Begun) -> Self {
        let Begun { filter, session, durable, parts, joined, catalog } = begun;
        let now = Instant::now();
        let durable = durable.map(|(row, attachment)| Durable {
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
            parts,
            groups: Vec::new(),
            asks: FuturesUnordered::new(),
            serial: 0,
            ready: VecDeque::new(),
            buffered: 0,
            credit: 0,
            catalog,
            look_at: None,
            tell_at: now,
            told: false,
        };
        subscribed.group(joined);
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

    /// Acknowledges all delivered records below a position. Positions of topics that do not match,
    /// or no longer match, are ignored.
    pub fn acknowledge(&mut self, position: &PositionAt) {
        self.parts.acknowledge(position);
    }

    /// Returns the next records or position update, or `None` when the node stops.
    ///
    /// Cancel safe: no records are lost if the future is dropped before it completes.
    ///
    /// # Errors
    /// The subscription has ended: another consumer took it over, it was deleted, or it matches too
    /// many partitions.
    pub async fn next(&mut self) -> Result<Option<Output>, Error> {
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
            self.ask_all();
            self.begin_commit();
            let wake = self.wakes_at();
            tokio::select! {
                Some(answered) = self.asks.next(), if !self.asks.is_empty() => {
                    if let Ok(answered) = answered {
                        self.settle(answered)?;
                    }
                }
                changed = self.catalog.changed(), if self.look_at.is_none() => {
                    if changed.is_ok() {
                        self.look_at = Some(Instant::now() + LOOK);
                    }
                }
                ended = kept(&mut self.durable) => self.kept(ended)?,
                () = tokio::time::sleep_until(wake) => self.look()?,
                () = &mut stopped => return Ok(None),
            }
        }
    }

    /// Buffers the responses of in-flight requests without sending new ones. Call it while the
    /// client is not reading, so that leaders are not blocked on their responses. Returns only if
    /// the subscription ends with an error.
    pub async fn absorb(&mut self) -> Error {
        loop {
            match self.asks.next().await {
                Some(Ok(answered)) => {
                    if let Err(error) = self.settle(answered) {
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

    /// Commits the remaining positions, unless another consumer has taken over. That consumer keeps
    /// the positions that it started with.
    async fn commit_last(&mut self, durable: &mut Durable) -> Result<(), Error> {
        let Durable { row, attachment, committing, .. } = durable;
        let committing = committing.take();
        if let (Some(node), Some(_)) = (attachment.lost_to(), &committing) {
            // The commit in flight is abandoned, and its outcome is unknown.
            return Err(taken_over(&row.name, node));
        }
        if let Some(committing) = committing
            && let Err(positions) = committing.await
        {
            self.parts.put_back(&positions);
        }
        let positions = self.parts.take_uncommitted();
        if positions.is_empty() {
            return Ok(());
        }
        if let Some(node) = attachment.lost_to() {
            return Err(taken_over(&row.name, node));
        }
        let deadline = self.log.node.default_deadline();
        commit::commit(&self.log, durable.committer(), positions, deadline).await
    }

    /// Returns the next output that is available without waiting.
    fn output(&mut self) -> Result<Option<Output>, Error> {
        while let Some(ready) = self.ready.front_mut() {
            let (id, next) = (ready.partition, ready.next);
            let Some(part) = self.parts.all.get(&id) else {
                self.drop_ready();
                continue;
            };
            if ready.is_empty() {
                self.drop_ready();
                self.parts.deliver(id, next, None);
                continue;
            }
            // The initial positions are sent before any records.
            if self.credit == 0 || !self.told {
                break;
            }
            let mut position = part.position();
            self.buffered -= ready.bytes();
            let records = ready.take(AT_ONCE.min(self.credit as usize), AT_ONCE_BYTES)?;
            self.buffered += ready.bytes();
            let Some((last, _)) = records.last() else { continue };
            let after = last + 1;
            position.offset = if ready.is_empty() { next } else { after };
            if ready.is_empty() {
                self.drop_ready();
            }
            self.credit -= u32::try_from(records.len()).expect("at most OUTPUT_RECORDS_MAX");
            self.log.metrics.subscriptions.delivered.inc_by(records.len() as u64);
            let bytes = records.iter().filter_map(|(_, record)| record.value.as_ref());
            let bytes = bytes.map(|value| value.len() as u64).sum();
            self.log.traffic.fetched(&position.topic, records.len() as u64, bytes);
            self.parts.deliver(id, position.offset, Some(after));
            return Ok(Some(Output::Records { position, records }));
        }
        if Instant::now() < self.tell_at {
            return Ok(None);
        }
        // Send the initial positions in one update: a client needs all of them to resume elsewhere.
        let at_once = if self.told { TOLD_AT_ONCE } else { usize::MAX };
        let positions = self.parts.take_moved(at_once);
        if positions.len() < at_once {
            let first = !std::mem::replace(&mut self.told, true);
            self.tell_at = Instant::now() + TELL;
            if positions.is_empty() && !first {
                return Ok(None);
            }
        }
        Ok(Some(Output::Positions(positions)))
    }

    fn drop_ready(&mut self) {
        if let Some(ready) = self.ready.pop_front() {
            self.buffered -= ready.bytes();
        }
    }

    fn wakes_at(&self) -> Instant {
        let look = self.look_at.map_or(self.tell_at, |at| at.min(self.tell_at));
        match &self.durable {
            Some(durable) if durable.committing.is_none() => look.min(durable.commit_at),
            Some(_) | None => look,
        }
    }

    /// Updates the partitions from the catalog, if a refresh is due.
    fn look(&mut self) -> Result<(), Error> {
        if self.look_at.is_none_or(|at| Instant::now() < at) {
            return Ok(());
        }
        self.look_at = None;
        let log = Arc::clone(&self.log);
        let (change, exists) = log.node.catalog.look(|catalog| {
            let durable = self.durable.as_ref();
            let exists = self.parts.is_ahead_of(catalog)
                || durable.is_none_or(|one| catalog.subscription(one.row.id).is_some());
            (self.parts.look(catalog), exists)
        });
        if let Some(durable) = self.durable.as_ref().filter(|_| !exists) {
            return Err(unknown(&durable.row.name));
        }
        few(self.parts.all.len(), log.node.options.subscribe.partitions_max)?;
        let Change { joined, left } = change;
        if !left.is_empty() {
            for group in &mut self.groups {
                group.members.retain(|id| !left.contains(id));
            }
            self.groups.retain(|group| !group.members.is_empty() || group.ask.is_some());
        }
        self.group(joined);
        Ok(())
    }

    /// Adds partitions to request groups. A group's in-flight request is aborted, so that the next
    /// one includes the new partitions.
    fn group(&mut self, joined: ByShard<()>) {
        for (shard, ids) in joined {
            for (id, ()) in ids {
                let fits =
                    |group: &&mut Group| group.shard == shard && group.members.len() < GROUP_MAX;
                match self.groups.iter_mut().find(fits) {
                    Some(group) => {
                        group.members.push(id);
                        if let Some((_, handle)) = group.ask.take() {
                            handle.abort();
                        }
                    }
                    None => self.groups.push(Group { shard, members: vec![id], ask: None }),
                }
            }
        }
    }

    /// Sends a request for each group that has none in flight, unless the prefetch buffer is full.
    fn ask_all(&mut self) {
        let buffer_bytes =
            self.log.node.memory.portion(self.log.node.options.subscribe.buffer_bytes);
        if self.buffered >= u64::from(buffer_bytes) {
            return;
        }
        let count = u32::try_from(self.groups.len()).unwrap_or(u32::MAX).max(1);
        let share = (buffer_bytes / count).max(SHARE_MIN);
        for group in &mut self.groups {
            let wanted = group.members.iter().filter_map(|id| {
                let part = self.parts.all.get(id).filter(|part| !part.refused)?;
                Some(SelectPart { partition: id.0, offset: part.next })
            });
            if group.ask.is_some() {
                continue;
            }
            let partitions: Vec<SelectPart> = wanted.collect();
            if partitions.is_empty() {
                continue;
            }
            self.serial += 1;
            let wait_ms =
                u32::try_from(self.log.node.reads.check().as_millis()).unwrap_or(u32::MAX);
            let filter = self.filter.clone();
            let select = Select { partitions, filter, max_bytes: share, wait_ms };
            let asked = ask(Arc::clone(&self.log), group.shard, select, self.serial);
            let (asked, handle) = abortable(asked);
            group.ask = Some((self.serial, handle));
            self.asks.push(Box::pin(asked));
        }
    }

    fn settle(&mut self, answered: Answered) -> Result<(), Error> {
        let Answered { serial, outcome, at_once } = answered;
        let is_it = |group: &Group| group.ask.as_ref().is_some_and(|ask| ask.0 == serial);
        let Some(at) = self.groups.iter().position(is_it) else { return Ok(()) };
        self.groups[at].ask = None;
        let (selected, payloads) = match outcome {
            Ok(answer) => answer,
            Err(error) if error.kind == Kind::Internal || error.kind == Kind::Invalid => {
                return Err(error);
            }
            Err(error) => {
                tracing::debug!(%error, "retrying subscription request");
                self.pause(at, serial, error.retry_after());
                return Ok(());
            }
        };
        let mut payloads = payloads.into_iter();
        let mut moves = !at_once;
        for part in selected {
            match part {
                SelectedPart::Done(selected) => moves |= self.take(selected, &mut payloads)?,
                SelectedPart::Failed { partition, failed } => {
                    let error = Error::from(failed);
                    tracing::debug!(partition, %error, "subscription skips failed partition");
                    if let Some(part) = self.parts.all.get_mut(&PartitionId(partition)) {
                        part.refused = true;
                        moves = true;
                    }
                    // The partition was deleted, or the leader's catalog copy is stale.
                    self.look_at.get_or_insert(Instant::now() + TELL);
                }
            }
        }
        if !moves {
            // Back off: an immediate retry would get the same response.
            self.pause(at, serial, None);
        }
        Ok(())
    }

    /// Delays a group's next request by a retry backoff.
    fn pause(&mut self, at: usize, serial: u64, pause: Option<Duration>) {
        let pause = pause.unwrap_or(Duration::from_millis(self.log.node.options.route.retry_ms));
        let paused = async move {
            tokio::time::sleep(pause).await;
            Answered { serial, outcome: Ok((Vec::new(), Vec::new())), at_once: false }
        };
        let (paused, handle) = abortable(paused);
        self.groups[at].ask = Some((serial, handle));
        self.asks.push(Box::pin(paused));
    }

    /// Buffers the records selected from one partition. Returns whether the partition's next offset
    /// changed.
    fn take(
        &mut self,
        selected: Selected,
        payloads: &mut impl Iterator<Item = bytes::Bytes>,
    ) -> Result<bool, Error> {
        let id = PartitionId(selected.partition);
        let (next, mut matched) = (selected.next_offset, 0);
        let mut ready = Ready::new(id, next);
        for offsets in selected.batches {
            let payload = payloads
                .next()
                .ok_or_else(|| Error::internal("select response is missing a batch"))?;
            matched += ready.push(payload, offsets)?;
        }
        if mutant::is(Mutant::SubscriptionSkips) && next % 5 == 2 {
            (ready, matched) = (Ready::new(id, next), 0);
        }
        let (unmatched, failed) = (selected.unmatched, selected.failed);
        self.session.count(Counts { matched, unmatched, failed });
        let Some(part) = self.parts.all.get_mut(&id) else { return Ok(false) };
        let asked = part.next;
        if next < asked {
            self.parts.go_back(id, next);
            return Ok(true);
        }
        part.next = next;
        self.buffered += ready.bytes();
        self.ready.push_back(ready);
        Ok(next > asked)
    }

    fn begin_commit(&mut self) {
        let Some(durable) = &mut self.durable else { return };
        let is_lost = durable.attachment.lost_to().is_some();
        if is_lost || durable.committing.is_some() || Instant::now() < durable.commit_at {
            return;
        }
        let every = Duration::from_millis(self.log.node.options.subscribe.commit_ms);
        durable.commit_at = Instant::now() + every;
        let positions = self.parts.take_uncommitted();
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

    fn kept(&mut self, ended: Kept) -> Result<(), Error> {
        let Some(durable) = &mut self.durable else { return Ok(()) };
        match ended {
            Kept::Lost(node) => {
                self.log.metrics.subscriptions.taken_over.inc();
                return Err(taken_over(&durable.row.name, node));
            }
            Kept::Committed(done) => {
                durable.committing = None;
                if let Err(positions) = done {
                    self.log.metrics.subscriptions.commit_failures.inc();
                    self.parts.put_back(&positions);
                }
            }
        }
        Ok(())
    }
}

/// A background event of a durable subscription: a takeover, or a completed commit.
enum Kept {
    Lost(u32),
    Committed(Result<(), ByShard<u64>>),
}

async fn kept(durable: &mut Option<Durable>) -> Kept {
    let Some(Durable { attachment, committing, .. }) = durable else {
        return std::future::pending().await;
    };
    let committed = async {
        match committing {
            Some(committing) => committing.await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        node = attachment.lost() => Kept::Lost(node),
        done = committed => Kept::Committed(done),
    }
}

async fn ask(log: Arc<Log>, shard: ShardId, select: Select, serial: u64) -> Answered {
    let wait = Duration::from_millis(select.wait_ms.into());
    let begun = Instant::now();
    let deadline = begun + wait + Duration::from_millis(log.node.options.route.timeout_ms);
    let outcome = match log.node.read_shard(shard, Request::Select(select), deadline).await {
        Ok((Response::Selected(selected), payloads)) => Ok((selected, payloads)),
        Ok(_) => Err(Error::internal("unexpected response to a select request")),
        Err(error) => Err(error),
    };
    Answered { serial, outcome, at_once: begun.elapsed() < wait / 2 }
}
