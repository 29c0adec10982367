//! Copies the matching records of one partition to a feed's queue.
//!
//! Each unit of work sends messages, and advances the position from the value that the copier last
//! saw. A unit of a former leader, or one with an unknown outcome, either changes or pins the
//! position, so the next unit is refused. After any failure, the copier reads the position again.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::batch::replication_time;
use kontiki_base::trace::{MessageSpan, Operation};
use kontiki_base::{Error, Kind};
use kontiki_log::subscriptions::MatchCounts;
use kontiki_queues::{MESSAGES_MAX, NewMessage, staging};
use kontiki_records::Record;
use kontiki_shards::leader_read::ReadContext;
use kontiki_state::Rejection;
use kontiki_state::partition::ExpiredRange;
use kontiki_state::partition::transaction::AdvancePosition;
use kontiki_state::rejection::TransactionRejection;
use kontiki_transactions::unit::{Unit, UnitWrite};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::pacing::{self, Pacing};
use crate::source::{self, RECORDS_MAX, Selection, Source};
use crate::window::Turns;
use crate::{Feeds, skip};

/// The size at which a unit of work takes no further message.
const UNIT_BYTES: usize = 1 << 20;
/// The timeout of a unit of work. If its node fails, the position stays pinned for this long.
pub(super) const UNIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which an idle copier checks for records, in case it has missed a notification.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before a copier waits for demand, which lets several signals share the next pass.
const DEMAND_DELAY: Duration = Duration::from_millis(2);
/// Minimum time between two log lines of a copier. A queue with slow consumers is full repeatedly.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

/// The result of a successful pass.
enum Progress {
    /// More records may follow.
    Behind,
    /// All records that existed at the start of the pass are copied.
    CaughtUp,
    /// Like `CaughtUp`, but none of the new records matched.
    Unmatched,
    /// A share group does not need the remaining records yet.
    Ahead,
}

/// The task of one feed in one partition.
pub(crate) struct Copier {
    service: Arc<Feeds>,
    source: Source,
    pacing: Pacing,
    /// Set for the feed of a share group.
    demand: Option<watch::Receiver<Instant>>,
    /// The stored position; `None` if it must be read.
    stored: Option<u64>,
    /// All records below this offset were copied or do not match.
    next: u64,
    /// The offsets below `next` that were deleted before they were read.
    skipped: ExpiredRange,
    /// The earliest time at which `next` is stored without any message.
    checkpoint_at: Instant,
    /// Whether the pass failed only because a share group's queue is full, which is no pause.
    awaits_room: bool,
    /// Whether the last pass has found the window full, and left records behind.
    is_delayed: bool,
    is_paused: bool,
    logged_at: Option<Instant>,
}

impl Copier {
    pub(crate) fn new(service: &Arc<Feeds>, source: Source) -> Self {
        let demand = source.row.share().map(|_| service.demands.watch(source.row.id));
        Self {
            service: Arc::clone(service),
            // A share group has few copies in reserve, so larger units let its copier catch up.
            pacing: Pacing::new(if demand.is_some() { RECORDS_MAX } else { MESSAGES_MAX }),
            demand,
            stored: None,
            next: source.first_offset(),
            skipped: ExpiredRange::default(),
            checkpoint_at: Instant::now(),
            awaits_room: false,
            is_delayed: false,
            is_paused: false,
            logged_at: None,
            source,
        }
    }

    /// Copies records until the task is aborted or the node stops.
    pub(crate) async fn run(mut self) {
        let partition = self.source.location.partition;
        let appends = self.service.node.hub.watch(vec![partition]);
        while !self.service.node.is_stopping() {
            // The pass is boxed, so that an idle copier does not hold its memory.
            let progress = match Box::pin(self.pass()).await {
                Ok(progress) => progress,
                Err(error) => {
                    let delay = self.fail(error);
                    sleep(delay).await;
                    continue;
                }
            };
            self.pacing.succeed();
            self.resume();
            match progress {
                Progress::Behind => {
                    tokio::task::yield_now().await;
                    continue;
                }
                Progress::CaughtUp => {}
                Progress::Ahead => sleep(DEMAND_DELAY).await,
                Progress::Unmatched => {
                    let delay = pacing::unmatched_delay(self.service.statuses.readers(partition));
                    if !delay.is_zero() {
                        sleep(delay).await;
                    }
                }
            }
            let is_ahead = matches!(progress, Progress::Ahead);
            let wake_at = match self.needs_checkpoint() {
                true => self.checkpoint_at,
                false => Instant::now() + RECHECK_INTERVAL,
            };
            // A timeout only starts the next pass.
            match self.demand.as_mut().filter(|_| is_ahead) {
                Some(demand) => _ = timeout_at(wake_at, demand.changed()).await,
                None => _ = timeout_at(wake_at, appends.changed()).await,
            }
        }
    }

    /// Reads once, and copies the records that match.
    async fn pass(&mut self) -> Result<Progress, Error> {
        let service = Arc::clone(&self.service);
        self.source.follow_changes(&service.node);
        self.source.authorize(&service.node)?;
        let (target, _) = service.queues.queue(&self.source.feed().queue)?;
        let window = service.windows.to(service.node.router.leader(target.shard));
        let mut turns = window.turns(std::mem::take(&mut self.is_delayed)).await;
        let _permit = service.active.acquire().await.expect("the semaphore is never closed");
        let replica = self.source.replica(&service.node)?;
        let reading = source::context(&service.node, &replica);
        let Some(Range { start: expired_to, mut end }) = self.source.range(&reading).await? else {
            // A deleted partition needs no checkpoint.
            self.stored = None;
            return Ok(Progress::CaughtUp);
        };
        if self.stored.is_none() {
            self.load(&reading, expired_to).await?;
        }
        let mut progress = Progress::CaughtUp;
        let mut capacity = if self.next < end { RECORDS_MAX } else { 0 };
        let until = self.demand.as_mut().map(|it| *it.borrow_and_update());
        if let Some(until) = until.filter(|_| capacity > 0) {
            capacity = service.share_capacity(&self.source.feed().queue, until).await?;
        }
        if capacity > 0 {
            let limits = (self.pacing.read_bytes(capacity), capacity);
            let selection = self.source.select(&service, &reading, self.next, limits).await?;
            if let Some(error) = selection.exceeded {
                return Err(self.stop_at(self.next, error).await);
            }
            if selection.records.is_empty() {
                progress = Progress::Unmatched;
            }
            let Selection { records, next, returned, failed, unmatched, expired_to, .. } =
                selection;
            self.skipped.add(self.next, expired_to, self.stored.unwrap_or(0));
            // Records that expire while they are being copied are no loss, unless that fails.
            service.log.note_reader(self.source.key(), next, self.skipped);
            let copied = self.copy(&records, next, &mut turns).await;
            service.log.note_reader(self.source.key(), self.next, self.skipped);
            // The records from `self.next` on are read again, and counted then.
            let passed = |offsets: &[u64]| offsets.partition_point(|at| *at < self.next) as u64;
            service.loops.inc_by(passed(&returned));
            let matched = records.partition_point(|(at, _)| *at < self.next) as u64;
            let unmatched = if copied.is_ok() && self.next == next { unmatched } else { 0 };
            let counts = MatchCounts { matched, unmatched, failed: passed(&failed) };
            service.log.count_examined(&self.source.row.name, counts);
            copied?;
            end = end.max(next);
            self.is_delayed = turns.is_delayed && self.next < end;
        }
        if self.needs_checkpoint() && Instant::now() >= self.checkpoint_at {
            self.commit(Vec::new(), self.next).await?;
        }
        let remaining = if capacity > 0 { Progress::Behind } else { Progress::Ahead };
        Ok(if self.next < end { remaining } else { progress })
    }

    fn needs_checkpoint(&self) -> bool {
        self.stored.is_some_and(|stored| stored < self.next)
    }

    /// Reads the position. If there is none, stores the feed's start.
    async fn load(&mut self, reading: &ReadContext<'_>, expired_to: u64) -> Result<(), Error> {
        let position = self.source.position(reading).await?;
        // Deleting a feed deletes its positions, which must not be taken for a new start.
        self.check_exists()?;
        let Some(position) = position else {
            let (row, location) = (&self.source.row, self.source.location);
            let start =
                self.service.log.subscription_start(row, location, reading.deadline).await?;
            // The records that expired before the feed was created are no loss.
            let lowest = if self.source.is_older_than_feed() { expired_to } else { 0 };
            self.commit(Vec::new(), start.max(lowest)).await?;
            return self.check_exists();
        };
        if position.pinned_by.is_some() {
            let contended = TransactionRejection::Contended("the feed's position".to_owned());
            return Err(Rejection::from(contended).into());
        }
        self.stored = Some(position.offset.0);
        self.next = self.next.max(position.offset.0);
        Ok(())
    }

    fn check_exists(&self) -> Result<(), Error> {
        let catalog = &self.service.node.catalog;
        catalog.require_current()?;
        let exists = catalog.read(|catalog| catalog.subscription(self.source.row.id).is_some());
        // The error is transient, because the scheduler is about to abort this task.
        exists.then_some(()).ok_or_else(Error::not_ready)
    }

    /// Sends the matching records below the offset `end`, in as few units of work as the queue
    /// accepts. Stops early if a unit can get no turn.
    async fn copy(
        &mut self,
        mut records: &[(u64, Record)],
        end: u64,
        turns: &mut Turns<'_>,
    ) -> Result<(), Error> {
        let selected = records.len();
        while let Some(&(first, _)) = records.first() {
            self.next = first;
            let messages = self.batch(records, turns.room().min(UNIT_BYTES))?;
            let (count, first_bytes) = (messages.len(), staging::bytes_of(&messages[0]));
            let next = records.get(count).map_or(end, |(offset, _)| *offset);
            let bytes = messages.iter().map(staging::bytes_of).sum();
            let Some(turn) = turns.next(bytes, count == selected).await else { return Ok(()) };
            // The permission or the queue may have changed during the wait.
            self.source.authorize(&self.service.node)?;
            self.check_queue()?;
            let queue = &self.source.feed().queue;
            let span = MessageSpan::start(Operation::Send, None, queue, |summary| {
                summary.add_headers(messages.iter().map(|it| &it.headers));
            });
            let committed = self.commit(messages, next).await;
            turn.finish(committed.is_ok());
            span.finish(committed.as_ref().err());
            match committed {
                Ok(()) => {
                    self.service.copied.inc_by(count as u64);
                    self.pacing.succeed();
                    records = &records[count..];
                }
                Err(error) if self.pacing.shrink(count, &error) => {}
                Err(error) => {
                    self.awaits_room =
                        self.demand.is_some() && pacing::is_full(&error) && self.fits(first_bytes);
                    return Err(self.stop_at(first, error).await);
                }
            }
        }
        self.next = end;
        Ok(())
    }

    /// Whether the queue has room for a message of this size once it is empty.
    fn fits(&self, bytes: usize) -> bool {
        self.service.queues.queue(&self.source.feed().queue).is_ok_and(|(_, settings)| {
            bytes <= usize::try_from(settings.bytes_max).unwrap_or(usize::MAX)
        })
    }

    /// Returns the reason why copying stops at `offset`. If that record itself is the cause,
    /// first stores its offset as the position, which a [`skip`] expects.
    async fn stop_at(&mut self, offset: u64, error: Error) -> Error {
        let mut error = error.about(format_args!("record at offset {offset}"));
        if error.kind != Kind::Invalid {
            return error;
        }
        if self.needs_checkpoint()
            && let Err(failure) = Box::pin(self.commit(Vec::new(), offset)).await
        {
            return failure;
        }
        let Source { row, topic, number, .. } = &self.source;
        error.detail.push_str(&skip::hint(&row.name, topic, *number, offset));
        error
    }

    /// A share group's reset gives the queue's name to a new queue, for a new feed.
    fn check_queue(&self) -> Result<(), Error> {
        if self.source.row.share().is_some() { self.check_exists() } else { Ok(()) }
    }

    /// Returns the messages for the first of `records`: at least one.
    fn batch(&self, records: &[(u64, Record)], bytes_max: usize) -> Result<Vec<NewMessage>, Error> {
        self.check_queue()?;
        let (_, settings) = self.service.queues.queue(&self.source.feed().queue)?;
        let (mut messages, mut bytes) = (Vec::new(), 0);
        for (offset, record) in records.iter().take(self.pacing.batch_max()) {
            let message = self.source.converter.message(*offset, record, &settings);
            bytes += staging::bytes_of(&message);
            messages.push(message);
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(messages)
    }

    /// Sends `messages`, if there are any, and advances the position to `offset`.
    async fn commit(&mut self, messages: Vec<NewMessage>, offset: u64) -> Result<(), Error> {
        let timeout = UNIT_TIMEOUT + replication_time(messages.iter().map(staging::bytes_of).sum());
        let mut writes = Vec::with_capacity(2);
        let (sends, mut rest) = (messages.len().div_ceil(MESSAGES_MAX), messages.into_iter());
        for _ in 0..sends {
            let messages = rest.by_ref().take(MESSAGES_MAX).collect();
            writes.push(UnitWrite::Send { queue: self.source.feed().queue.clone(), messages });
        }
        let key = self.source.key();
        let skipped = Some(self.skipped);
        let advance = AdvancePosition { key, expected: self.stored, offset, skipped };
        writes.push(UnitWrite::Position { shard: self.source.location.shard, advance });
        let longest = Duration::from_millis(self.service.node.options.transactions.timeout_ms_max);
        let unit = Unit { writes, timeout: Some(timeout.min(longest)), ..Unit::default() };
        self.service.transactions.commit_unit(unit).await?;
        (self.stored, self.next) = (Some(offset), self.next.max(offset));
        let readers = self.service.statuses.readers(key.partition);
        self.checkpoint_at = Instant::now() + pacing::shared_interval(readers);
        Ok(())
    }

    /// Records a failed pass, and returns the delay before the next one.
    fn fail(&mut self, error: Error) -> Duration {
        self.stored = None;
        let (delay, is_paused) = self.pacing.fail(&error, self.service.statuses.retrying());
        if std::mem::take(&mut self.awaits_room) || !is_paused {
            self.resume();
            return delay;
        }
        if !self.is_paused && self.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            let Source { row, topic, number, .. } = &self.source;
            let (feed, partition) = (&row.name, *number);
            tracing::warn!(%feed, ?topic, partition, %error, "feed paused; retrying");
            self.logged_at = Some(Instant::now());
        }
        self.is_paused = true;
        self.service.statuses.pause(self.source.key(), error.detail);
        delay
    }

    fn resume(&mut self) {
        if std::mem::take(&mut self.is_paused) {
            self.service.statuses.resume(self.source.key());
        }
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        self.resume();
    }
}
