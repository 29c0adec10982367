//! Fans a fetch of several partitions out to the leaders of their shards, concurrently.
//!
//! If all partitions are on one shard, its leader long-polls for `min_bytes`. Otherwise each shard
//! is first read once without waiting. If that yields less than `min_bytes` in total, the shards
//! are then long-polled for the records after those. A fetch that meets a moving partition waits
//! for it, and starts again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_base::Error;
use kontiki_base::options::bounds;
use kontiki_shards::Routing;
use kontiki_shards::wire::{Fetch, FetchPart};
use kontiki_storage::id::ShardId;
use tokio::time::{Instant, timeout_at};

use super::{ByteBudget, FetchedRecords, Isolation, Request, base_offset, wire_isolation};
use crate::Log;
use crate::moves::is_moved;
use crate::offsets::{OffsetSpec, Query};
use crate::serve::PartitionBatches;

/// Once one shard has responded to a fetch, the other shards get this much more time.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for which a moving partition may delay the records of others. It exceeds the default
/// limit of a move's pause.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3);

type Outcomes = Vec<Result<FetchedRecords, Error>>;

pub(crate) async fn fetch(log: &Arc<Log>, request: &Request) -> Result<Outcomes, Error> {
    let started = Instant::now();
    let outcomes = attempt(log, request, started).await?;
    // A client that finds leaders itself treats a move like a leader change.
    if request.routing == Routing::LeaderOnly || !outcomes.iter().any(is_moved) {
        return Ok(outcomes);
    }
    Box::pin(follow_moves(log, request, started, outcomes)).await
}

/// Repeats a fetch once its moving partitions are available again.
async fn follow_moves(
    log: &Arc<Log>,
    request: &Request,
    first_started: Instant,
    mut outcomes: Outcomes,
) -> Result<Outcomes, Error> {
    let deadline = match outcomes.iter().all(is_moved) {
        true => log.node.default_deadline(),
        false => Instant::now() + MOVE_TIMEOUT,
    };
    while outcomes.iter().any(is_moved) && log.node.await_move(deadline).await {
        // An offset lookup waits for the move without loading the other partitions' records.
        let moved = request.partitions.iter().zip(&outcomes).filter(|(_, it)| is_moved(it));
        let queries = moved.map(|(it, _)| Query {
            topic: it.topic.clone(),
            partition: it.partition,
            at: OffsetSpec::Latest,
        });
        log.list_offsets_until(queries.collect(), Routing::Forward, deadline).await?;
        drop(outcomes);
        outcomes = attempt(log, request, first_started).await?;
    }
    Ok(outcomes)
}

async fn attempt(
    log: &Arc<Log>,
    request: &Request,
    first_started: Instant,
) -> Result<Outcomes, Error> {
    let mut fan_out = FanOut::new(log, request, first_started)?;
    match fan_out.shard_fetches.len() {
        0 => {}
        1 => fan_out.fetch_single_shard().await,
        _ => {
            fan_out.read_all().await;
            fan_out.wait_for_min_bytes().await;
        }
    }
    let outcomes = fan_out.finish();
    let with_partition = |(at, outcome): (usize, Result<FetchedRecords, Error>)| {
        let requested = &request.partitions[at];
        outcome.map_err(|error| match error.code {
            // The error already names the topic.
            kontiki_base::Code::UNKNOWN_TOPIC => error,
            _ => error.about(format_args!("{}/{}", requested.topic, requested.partition)),
        })
    };
    Ok(outcomes.into_iter().enumerate().map(with_partition).collect())
}

type ShardResponse = (usize, Result<Vec<Result<PartitionBatches, Error>>, Error>);

/// The fetches of the shards that have not responded.
#[derive(Default)]
struct InFlight {
    responses: FuturesUnordered<BoxFuture<'static, ShardResponse>>,
    pending: BTreeSet<usize>,
}

impl InFlight {
    fn push(&mut self, at: usize, response: BoxFuture<'static, ShardResponse>) {
        self.pending.insert(at);
        self.responses.push(response);
    }
}

struct FanOut<'a> {
    log: &'a Arc<Log>,
    routing: Routing,
    isolation: Isolation,
    min_bytes: u32,
    max_bytes: u32,
    started: Instant,
    until: Instant,
    shard_fetches: Vec<ShardFetch>,
    /// One result per partition of the request; `None` until its shard has responded.
    outcomes: Vec<Option<Result<PartitionBatches, Error>>>,
}

/// The part of a fetch that belongs to one shard.
struct ShardFetch {
    shard: ShardId,
    /// For each partition fetched from this shard, its index in the client's request.
    indexes: Vec<usize>,
    parts: Vec<FetchPart>,
    max_bytes: u32,
}

impl<'a> FanOut<'a> {
    fn new(log: &'a Arc<Log>, request: &Request, first_started: Instant) -> Result<Self, Error> {
        let (min_bytes, max_bytes) = validated_limits(request)?;
        let mut shards: BTreeMap<ShardId, ShardFetch> = BTreeMap::new();
        let mut outcomes = Vec::with_capacity(request.partitions.len());
        for (at, requested) in request.partitions.iter().enumerate() {
            let bytes = requested.bytes_max()?;
            let location = match log.node.catalog.locate(&requested.topic, requested.partition) {
                Ok(location) => location,
                Err(error) => {
                    outcomes.push(Some(Err(error)));
                    continue;
                }
            };
            outcomes.push(None);
            let shard = location.shard;
            let shard_fetch = shards.entry(shard).or_insert_with(|| ShardFetch {
                shard,
                indexes: Vec::new(),
                parts: Vec::new(),
                max_bytes,
            });
            shard_fetch.indexes.push(at);
            let (partition, offset) = (location.partition.0, requested.offset);
            shard_fetch.parts.push(FetchPart { partition, offset, max_bytes: bytes });
        }
        let mut shard_fetches: Vec<ShardFetch> = shards.into_values().collect();
        let count = u32::try_from(shard_fetches.len()).expect("at most one shard per partition");
        let share = max_bytes.checked_div(count).unwrap_or(0);
        for shard_fetch in &mut shard_fetches {
            shard_fetch.max_bytes = share.max(max_bytes.min(bounds::PARTITION_BYTES_DEFAULT));
        }
        let started = Instant::now();
        Ok(Self {
            log,
            routing: request.routing,
            isolation: request.isolation,
            min_bytes,
            max_bytes,
            started,
            until: started.max(first_started + request.max_wait),
            shard_fetches,
            outcomes,
        })
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.log.node.options.route.timeout_ms)
    }

    /// Fetches the records after the buffered ones from one shard. If `wait` is set, the shard's
    /// leader long-polls until it has `min_bytes` or the request's wait time is over.
    fn fetch_shard(
        &self,
        at: usize,
        min_bytes: u32,
        wait: bool,
    ) -> BoxFuture<'static, ShardResponse> {
        let shard_fetch = &self.shard_fetches[at];
        let left = self.until.saturating_duration_since(Instant::now());
        let wait_ms = u32::try_from(left.as_millis()).unwrap_or(bounds::WAIT_MS_MAX);
        let less = |limit: u32, used| limit.saturating_sub(u32::try_from(used).unwrap_or(limit));
        let rest = |(index, part): (&usize, &FetchPart)| match &self.outcomes[*index] {
            Some(Ok(found)) if !found.batches.is_empty() => FetchPart {
                offset: found.fetched.next_offset,
                max_bytes: less(part.max_bytes, bytes(&found.batches)),
                ..*part
            },
            Some(_) | None => *part,
        };
        let fetch = Fetch {
            partitions: shard_fetch.indexes.iter().zip(&shard_fetch.parts).map(rest).collect(),
            min_bytes,
            max_bytes: less(shard_fetch.max_bytes, self.buffered_bytes(at)),
            wait_ms: if wait { wait_ms } else { 0 },
            isolation: wire_isolation(self.isolation),
        };
        let (log, shard, routing) = (Arc::clone(self.log), shard_fetch.shard, self.routing);
        let deadline = if wait { self.until } else { self.started } + self.timeout();
        Box::pin(async move { (at, log.read_records(shard, fetch, deadline, routing).await) })
    }

    fn record_response(
        &mut self,
        at: usize,
        response: Result<Vec<Result<PartitionBatches, Error>>, Error>,
    ) -> Progress {
        let ShardFetch { indexes, parts: requested, .. } = &self.shard_fetches[at];
        let mut progress = Progress::None;
        match response {
            Ok(parts) => {
                for ((index, requested), part) in indexes.iter().zip(requested).zip(parts) {
                    progress = progress.max(merge(&mut self.outcomes[*index], part, requested));
                }
            }
            Err(error) => {
                for index in indexes {
                    // If the shard responded successfully earlier in this fetch, keep that result.
                    self.outcomes[*index].get_or_insert_with(|| Err(error.clone()));
                }
            }
        }
        progress
    }

    /// Fetches when all partitions are on one shard.
    async fn fetch_single_shard(&mut self) {
        let failed = self.outcomes.iter().any(Option::is_some);
        let (at, response) = self.fetch_shard(0, self.min_bytes, !failed).await;
        self.record_response(at, response);
    }

    /// Reads all shards once, without waiting for new records.
    async fn read_all(&mut self) {
        let mut in_flight = InFlight::default();
        for at in 0..self.shard_fetches.len() {
            in_flight.push(at, self.fetch_shard(at, 0, false));
        }
        let mut deadline = self.started + self.timeout();
        while let Some((at, response)) = self.next_response(&mut in_flight, deadline).await {
            self.record_response(at, response);
            deadline = deadline.min(self.until.max(Instant::now() + STRAGGLER_TIMEOUT));
        }
    }

    /// Long-polls all shards until their records add up to `min_bytes`, or the wait times out.
    async fn wait_for_min_bytes(&mut self) {
        if !self.should_wait() {
            return;
        }
        let mut in_flight = InFlight::default();
        for at in 0..self.shard_fetches.len() {
            in_flight.push(at, self.fetch_shard(at, 1, true));
        }
        while self.needs_more()
            && let Some((at, response)) = self.next_response(&mut in_flight, self.until).await
        {
            let failed = response.is_err();
            let progress = self.record_response(at, response);
            if failed || progress == Progress::Complete {
                return;
            }
            // Poll the shard again only if it returned new records. A shard ends a long poll early
            // without records only when it is shutting down.
            let full = self.buffered_bytes(at) >= u64::from(self.shard_fetches[at].max_bytes);
            if progress == Progress::Advanced && !full && self.should_wait() {
                in_flight.push(at, self.fetch_shard(at, 1, true));
            }
        }
    }

    /// Returns the next response, or `None` at `deadline`. That is extended while the link from a
    /// pending shard's leader is full, because every fetch would otherwise cancel that shard.
    async fn next_response(
        &self,
        in_flight: &mut InFlight,
        mut deadline: Instant,
    ) -> Option<ShardResponse> {
        loop {
            if let Ok(response) = timeout_at(deadline, in_flight.responses.next()).await {
                let response = response?;
                in_flight.pending.remove(&response.0);
                return Some(response);
            }
            let router = &self.log.node.router;
            let delayed = |at: &usize| router.last_delayed_response(self.shard_fetches[*at].shard);
            deadline = in_flight.pending.iter().filter_map(delayed).max()? + STRAGGLER_TIMEOUT;
            if deadline <= Instant::now() {
                return None;
            }
        }
    }

    fn should_wait(&self) -> bool {
        Instant::now() < self.until && self.needs_more()
    }

    /// Whether `min_bytes` is not reached, and no partition has an error or skipped offsets to
    /// report.
    fn needs_more(&self) -> bool {
        let good =
            |outcome: &Option<Result<PartitionBatches, Error>>| matches!(outcome, Some(Ok(_)));
        let all: u64 = (0..self.shard_fetches.len()).map(|at| self.buffered_bytes(at)).sum();
        self.outcomes.iter().all(good) && all < u64::from(self.min_bytes) && !self.has_skipped()
    }

    /// Whether a filtered partition has advanced without returning a batch. Its leader would answer
    /// a long poll from the same offset at once.
    fn has_skipped(&self) -> bool {
        let has_skipped = |(index, part): (&usize, &FetchPart)| match &self.outcomes[*index] {
            Some(Ok(found)) => found.batches.is_empty() && found.fetched.next_offset > part.offset,
            Some(Err(_)) | None => false,
        };
        let mut parts = self.shard_fetches.iter().flat_map(|it| it.indexes.iter().zip(&it.parts));
        self.isolation == Isolation::Filtered && parts.any(has_skipped)
    }

    fn buffered_bytes(&self, at: usize) -> u64 {
        let outcomes = self.shard_fetches[at].indexes.iter().map(|index| &self.outcomes[*index]);
        outcomes.flatten().flatten().map(|part| bytes(&part.batches)).sum()
    }

    fn finish(self) -> Vec<Result<FetchedRecords, Error>> {
        let or_timeout = |outcome: Option<Result<PartitionBatches, Error>>| {
            outcome.unwrap_or_else(|| Err(Error::leader_timeout("the partition's shard")))
        };
        let outcomes = self.outcomes.into_iter().map(or_timeout);
        let mut outcomes: Vec<_> = outcomes.map(|part| part.map(FetchedRecords::from)).collect();
        if self.shard_fetches.len() > 1 {
            let mut offsets = vec![0; outcomes.len()];
            for shard_fetch in &self.shard_fetches {
                for (index, part) in shard_fetch.indexes.iter().zip(&shard_fetch.parts) {
                    offsets[*index] = part.offset;
                }
            }
            trim_to_limit(&mut outcomes, &offsets, self.max_bytes, self.log.node.reads.rotation());
        }
        outcomes
    }
}

/// The effect of a response on a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    None,
    Advanced,
    /// A partition has records that this fetch cannot return, so it must not wait.
    Complete,
}

/// Adds a partition's next response to its `outcome`.
fn merge(
    outcome: &mut Option<Result<PartitionBatches, Error>>,
    response: Result<PartitionBatches, Error>,
    requested: &FetchPart,
) -> Progress {
    let earlier = outcome.iter_mut().flatten().find(|it| !it.batches.is_empty());
    let (earlier, PartitionBatches { mut fetched, batches }) = match (earlier, response) {
        (Some(earlier), Ok(later)) => (earlier, later),
        // The batches before a damaged one are returned first.
        (Some(_), Err(error)) if error.is_damaged_batch() => return Progress::Complete,
        (_, response) => {
            let has_batches =
                outcome.insert(response).as_ref().is_ok_and(|it| !it.batches.is_empty());
            return if has_batches { Progress::Advanced } else { Progress::None };
        }
    };
    // A leader exempts its first batch from the limit, and may have compacted or deleted records
    // since its last response. Such batches are left for the next fetch.
    let next = earlier.fetched.next_offset;
    let fits = bytes(&earlier.batches) + bytes(&batches) <= u64::from(requested.max_bytes);
    if batches.first().is_some_and(|first| !fits || base_offset(first) < next)
        || fetched.log_start_offset > requested.offset
    {
        return Progress::Complete;
    }
    if let Some(known) = earlier.fetched.aborted.take() {
        let aborted = fetched.aborted.get_or_insert_default();
        aborted.extend(known);
        aborted.sort_unstable_by_key(|&(producer, first_offset)| (first_offset, producer));
        aborted.dedup();
    }
    earlier.batches.extend(batches);
    earlier.fetched = fetched;
    if earlier.fetched.next_offset > next { Progress::Advanced } else { Progress::None }
}

fn bytes(batches: &[Bytes]) -> u64 {
    batches.iter().map(|batch| batch.len() as u64).sum()
}

/// Validates a request's limits, and returns its effective `min_bytes` and `max_bytes`.
fn validated_limits(request: &Request) -> Result<(u32, u32), Error> {
    let count = request.partitions.len();
    if count == 0 || count > bounds::PARTITIONS_MAX {
        let expected = format!("1 to {}", bounds::PARTITIONS_MAX);
        return Err(Error::invalid("the number of partitions", count, &expected));
    }
    if request.max_bytes > bounds::FETCH_BYTES_MAX {
        let expected = format!("0 to {}", bounds::FETCH_BYTES_MAX);
        return Err(Error::invalid("max_bytes", request.max_bytes, &expected));
    }
    let wait = request.max_wait.as_millis();
    if wait > u128::from(bounds::WAIT_MS_MAX) {
        let expected = format!("0 to {}", bounds::WAIT_MS_MAX);
        return Err(Error::invalid("max_wait_ms", wait, &expected));
    }
    let max_bytes = match request.max_bytes {
        0 => bounds::FETCH_BYTES_DEFAULT,
        bytes => bytes,
    };
    Ok((request.min_bytes.clamp(1, max_bytes), max_bytes))
}

/// Drops batches from the combined responses of several shards until they fit in `max_bytes`. The
/// client gets the dropped batches with its next fetch.
fn trim_to_limit(
    outcomes: &mut [Result<FetchedRecords, Error>],
    offsets: &[u64],
    max_bytes: u32,
    turn: usize,
) {
    let buffered = |outcome: &Result<FetchedRecords, Error>| match outcome {
        Ok(fetched) => u32::try_from(bytes(&fetched.batches)).unwrap_or(u32::MAX),
        Err(_) => 0,
    };
    let wanted: Vec<u32> = outcomes.iter().map(buffered).collect();
    if wanted.iter().copied().map(u64::from).sum::<u64>() <= u64::from(max_bytes) {
        return;
    }
    let mut budget = ByteBudget::new(max_bytes.into(), wanted, turn);
    while let Some((at, allowed)) = budget.next() {
        let Ok(fetched) = &mut outcomes[at] else { continue };
        let count = allowed.count(fetched.batches.iter().map(|batch| batch.len() as u64));
        fetched.truncate(count, offsets[at]);
        budget.consume(bytes(&fetched.batches));
    }
}

#[cfg(test)]
mod tests;
