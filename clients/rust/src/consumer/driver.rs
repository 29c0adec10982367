//! The consumer's background task: routes each partition to a node and handles fetch errors.
//!
//! This task never blocks on a full channel. It retries a command for a node's fetch task shortly
//! after, and holds an error for the application until the prefetch buffer has room.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio::time::Instant;
use v1::ErrorKind;

use super::reader::{READER_COMMANDS_MAX, Reader, ReaderCommand, ReaderEvent};
use super::{ConsumerOptions, OutOfRange, PartitionKey, Position, PrefetchItem, offsets};
use crate::backoff::Backoff;
use crate::{Client, Error, codes};

/// Capacity of the command channel from the consumer to its background task.
pub(crate) const COMMANDS_MAX: usize = 64;
/// Capacity of the event channel from the per-node fetch tasks to the consumer's background task.
const EVENTS_MAX: usize = 256;
/// Maximum retries after NOT_FOUND. A node that has just started may not know the topic yet.
const NOT_FOUND_MAX: u32 = 4;
/// Timeout for looking up a partition's leader or an offset. A lookup blocks the consumer's
/// background task.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Retry delay when the command channel of a node's fetch task is full.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// Interval between checks that each partition is read from its leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the consumer refreshes metadata to notice a leader change, while it is fetching from a
/// partition's leader.
const LEADER_AGE_MAX: Duration = Duration::from_millis(1_500);
/// After fetching from a partition's leader has failed, the minimum interval between attempts to
/// use that leader again.
const FAILBACK_INTERVAL: Duration = Duration::from_secs(5);
/// The API's limit on the number of topics in a metadata request.
const METADATA_TOPICS_MAX: usize = 10_000;

/// A command from the consumer to its background task.
#[derive(Debug)]
pub(crate) enum DriverCommand {
    Assign { key: PartitionKey, generation: u64, offset: u64 },
    Unassign { key: PartitionKey },
}

/// Whether a partition is being fetched from a node, or is waiting for the consumer to pick one.
#[derive(Debug)]
enum Route {
    /// The partition is waiting until the given time, when the consumer picks a node to fetch it
    /// from.
    Pending(Instant),
    /// The partition is being fetched from the node at this address.
    Active(Arc<str>),
}

#[derive(Debug)]
struct PartitionState {
    generation: u64,
    offset: u64,
    route: Route,
    backoff: Backoff,
    failing_since: Option<Instant>,
    not_found: u32,
    /// Where to restart reading after an out-of-range error. Its offset is looked up before the
    /// next fetch.
    reset: Option<Position>,
    /// The node from which the last fetch of this partition failed. Other nodes are preferred over
    /// it.
    avoided: Option<Arc<str>>,
}

#[derive(Debug)]
struct ReaderHandle {
    id: u64,
    commands: mpsc::Sender<ReaderCommand>,
}

/// The background task of a consumer. Owns one fetch task per node.
#[derive(Debug)]
pub(crate) struct Driver {
    client: Client,
    options: ConsumerOptions,
    commands: mpsc::Receiver<DriverCommand>,
    items: mpsc::Sender<PrefetchItem>,
    events: (mpsc::Sender<ReaderEvent>, mpsc::Receiver<ReaderEvent>),
    partitions: HashMap<PartitionKey, PartitionState>,
    readers: HashMap<Arc<str>, ReaderHandle>,
    next_reader: u64,
    /// Errors that are waiting to be passed to the application until the prefetch buffer has room;
    /// at most one per partition.
    failures: VecDeque<PrefetchItem>,
}

impl Driver {
    pub(crate) fn new(
        client: Client,
        options: ConsumerOptions,
        commands: mpsc::Receiver<DriverCommand>,
        items: mpsc::Sender<PrefetchItem>,
    ) -> Self {
        Self {
            client,
            options,
            commands,
            items,
            events: mpsc::channel(EVENTS_MAX),
            partitions: HashMap::new(),
            readers: HashMap::new(),
            next_reader: 0,
            failures: VecDeque::new(),
        }
    }

    /// Runs until the consumer is dropped.
    pub(crate) async fn run(mut self) {
        let mut leader_check = tokio::time::interval(LEADER_CHECK_INTERVAL);
        let mut failback = tokio::time::interval(FAILBACK_INTERVAL);
        loop {
            self.route_due().await;
            let next = self.next_due();
            let at = next.unwrap_or_else(Instant::now);
            tokio::select! {
                command = self.commands.recv() => match command {
                    Some(command) => self.handle_command(command),
                    None => return,
                },
                event = self.events.1.recv() => {
                    self.handle_event(event.expect("the driver holds a sender"));
                }
                permit = self.items.clone().reserve_owned(), if !self.failures.is_empty() => {
                    let Ok(permit) = permit else { return };
                    if let Some(failure) = self.failures.pop_front() {
                        permit.send(failure);
                    }
                    continue;
                }
                _ = leader_check.tick() => self.check_leaders(),
                _ = failback.tick() => {
                    let placed = self.partitions.values_mut();
                    for part in placed.filter(|part| matches!(part.route, Route::Active(_))) {
                        part.avoided = None;
                    }
                }
                () = tokio::time::sleep_until(at), if next.is_some() => {}
            }
        }
    }

    fn handle_command(&mut self, command: DriverCommand) {
        let (key, assignment) = match command {
            DriverCommand::Assign { key, generation, offset } => (key, Some((generation, offset))),
            DriverCommand::Unassign { key } => (key, None),
        };
        let previous = self.partitions.remove(&key);
        if let Some(PartitionState { generation, route: Route::Active(address), .. }) = previous {
            // The close command is lost if the channel is full. That is harmless: the consumer
            // discards records of a previous assignment.
            self.send_to_reader(&address, ReaderCommand::Close { key: key.clone(), generation });
        }
        self.failures.retain(|item| match item {
            PrefetchItem::Failed { key: other, .. } => *other != key,
            PrefetchItem::Fetched { .. } => true,
        });
        if let Some((generation, offset)) = assignment {
            let part = PartitionState {
                generation,
                offset,
                route: Route::Pending(Instant::now()),
                backoff: Backoff::new(self.client.options()),
                failing_since: None,
                not_found: 0,
                reset: None,
                avoided: None,
            };
            self.partitions.insert(key, part);
        }
    }

    fn handle_event(&mut self, event: ReaderEvent) {
        let (key, generation, next, error) = match event {
            ReaderEvent::Exited { address, id } => {
                if self.readers.get(&address).is_some_and(|reader| reader.id == id) {
                    self.readers.remove(&address);
                }
                return;
            }
            ReaderEvent::PartitionClosed { key, generation, next, error } => {
                (key, generation, next, error)
            }
        };
        let Some(part) = self.partitions.get_mut(&key) else { return };
        if part.generation != generation {
            return;
        }
        if next > part.offset {
            part.offset = next;
            part.backoff.reset();
            part.failing_since = None;
            part.not_found = 0;
            part.avoided = None;
        }
        match error {
            None => part.route = Route::Pending(Instant::now()),
            Some(error) => self.handle_error(key, error),
        }
    }

    /// Handles a fetch error: schedules a retry, or stops reading the partition if the error is
    /// permanent.
    fn handle_error(&mut self, key: PartitionKey, error: Error) {
        let Some(part) = self.partitions.get_mut(&key) else { return };
        if let Route::Active(address) = &part.route {
            let cache = self.client.cache();
            match &error.leader {
                Some(leader) if error.kind == ErrorKind::NotLeader => {
                    cache.update_leader(&key.0, key.1, leader);
                }
                _ => cache.invalidate_leader(&key.0, key.1, address),
            }
            part.avoided = Some(address.clone());
        }
        part.not_found += u32::from(error.kind == ErrorKind::NotFound);
        let position = match self.options.on_out_of_range {
            OutOfRange::Error => None,
            OutOfRange::Earliest => Some(Position::Earliest),
            OutOfRange::Latest => Some(Position::Latest),
        };
        let out_of_range = error.code == codes::OFFSET_OUT_OF_RANGE;
        let retryable = match error.kind {
            ErrorKind::NotFound if out_of_range => position.is_some(),
            ErrorKind::NotFound => part.not_found <= NOT_FOUND_MAX,
            // An internal error is local to one node, so another node may succeed.
            ErrorKind::Internal => true,
            ErrorKind::Unspecified
            | ErrorKind::Invalid
            | ErrorKind::Exists
            | ErrorKind::Denied
            | ErrorKind::Fenced
            | ErrorKind::Conflict
            | ErrorKind::NotLeader
            | ErrorKind::Throttled
            | ErrorKind::Unavailable
            | ErrorKind::Unknown => error.is_retriable(),
        };
        let generation = part.generation;
        if !retryable {
            self.partitions.remove(&key);
            self.failures.push_back(PrefetchItem::Failed {
                key,
                generation,
                error,
                is_final: true,
            });
            return;
        }
        if out_of_range {
            part.reset = position;
        }
        let now = Instant::now();
        part.route = Route::Pending(now + part.backoff.next(error.retry_after_ms));
        let since = *part.failing_since.get_or_insert(now);
        let retry_timeout = Duration::from_millis(self.client.options().retry_timeout_ms);
        if now.duration_since(since) > retry_timeout {
            part.failing_since = None;
            self.failures.push_back(PrefetchItem::Failed {
                key,
                generation,
                error,
                is_final: false,
            });
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let pending = self.partitions.values().filter_map(|part| match part.route {
            Route::Pending(at) => Some(at),
            Route::Active(_) => None,
        });
        pending.min()
    }

    /// Picks a node to fetch from for each partition whose wait for one is over.
    async fn route_due(&mut self) {
        let now = Instant::now();
        let is_due = |part: &PartitionState| matches!(part.route, Route::Pending(at) if at <= now);
        let due: Vec<PartitionKey> = self
            .partitions
            .iter()
            .filter(|(_, part)| is_due(part))
            .map(|(key, _)| key.clone())
            .collect();
        for key in due {
            self.refresh_leader(&key).await;
            let Some(part) = self.partitions.get_mut(&key) else { continue };
            if let Some(position) = part.reset {
                let lookup = offsets::find(&self.client, &key.0, key.1, position);
                match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
                    Ok(Ok(offset)) => {
                        part.offset = offset;
                        part.reset = None;
                    }
                    Ok(Err(error)) => {
                        self.handle_error(key, error);
                        continue;
                    }
                    Err(_) => {
                        let message = format!("offset lookup for {}/{} timed out", key.0, key.1);
                        self.handle_error(key, Error::new(ErrorKind::Unavailable, message));
                        continue;
                    }
                }
            }
            let Some(part) = self.partitions.get(&key) else { continue };
            let (generation, offset) = (part.generation, part.offset);
            let address = self.node_for(&key, part);
            let sent = self.send_to_reader(
                &address,
                ReaderCommand::Open { key: key.clone(), generation, offset },
            );
            if let Some(part) = self.partitions.get_mut(&key) {
                part.route = if sent {
                    Route::Active(address)
                } else {
                    Route::Pending(Instant::now() + RETRY_DELAY)
                };
            }
        }
    }

    /// Refreshes the topic's metadata if the partition's leader is unknown or the cache is stale.
    async fn refresh_leader(&self, key: &PartitionKey) {
        let cache = self.client.cache();
        if cache.leader(&key.0, key.1).is_some() && !cache.is_stale(&key.0)
            || !cache.is_older(&key.0, Duration::from_millis(100))
        {
            return;
        }
        let refreshed = tokio::time::timeout(LOOKUP_TIMEOUT, self.client.refresh(&key.0)).await;
        if refreshed.is_err() {
            // The lookup timed out. Assume that the first node it tried is unresponsive, and try
            // other nodes first next time.
            cache.candidates().first().inspect(|first| cache.avoid(first));
        }
    }

    /// Returns the partition's leader. If the leader is unknown or has just failed, returns another
    /// node, which forwards the fetch.
    fn node_for(&self, key: &PartitionKey, part: &PartitionState) -> Arc<str> {
        let cache = self.client.cache();
        let is_avoided = |address: &Arc<str>| part.avoided.as_ref() == Some(address);
        if let Some(leader) = cache.leader(&key.0, key.1).filter(|its| !is_avoided(its)) {
            return leader;
        }
        let candidates = cache.candidates();
        let other = candidates.iter().find(|address| !is_avoided(address));
        other.or(candidates.first()).expect("there is at least one bootstrap address").clone()
    }

    /// Sends a command to the task that fetches from a node, starting the task if needed. Returns
    /// false if its channel is full.
    fn send_to_reader(&mut self, address: &Arc<str>, command: ReaderCommand) -> bool {
        let is_open = matches!(command, ReaderCommand::Open { .. });
        let ended = self.readers.get(address).is_none_or(|reader| reader.commands.is_closed());
        if ended && !is_open {
            return true;
        }
        if ended {
            let reader = self.start_reader(address);
            self.readers.insert(address.clone(), reader);
        }
        let reader = self.readers.get(address).expect("the reader exists or was just inserted");
        reader.commands.try_send(command).is_ok()
    }

    fn start_reader(&mut self, address: &Arc<str>) -> ReaderHandle {
        let id = self.next_reader;
        self.next_reader += 1;
        let (commands, receiver) = mpsc::channel(READER_COMMANDS_MAX);
        let reader = Reader {
            client: self.client.clone(),
            address: address.clone(),
            id,
            options: self.options.clone(),
            commands: receiver,
            events: self.events.0.clone(),
            items: self.items.clone(),
        };
        tokio::spawn(reader.run());
        ReaderHandle { id, commands }
    }

    /// Switches each partition that is being fetched from a non-leader to its leader, and refreshes
    /// stale metadata.
    fn check_leaders(&mut self) {
        let mut moves = Vec::new();
        let mut stale = Vec::new();
        for (key, part) in &self.partitions {
            let Route::Active(address) = &part.route else { continue };
            let cache = self.client.cache();
            let leader = cache.leader(&key.0, key.1);
            // Check for a new leader even without errors: a deposed leader that is cut off keeps
            // the stream open but sends no records.
            let age = if leader.as_ref() == Some(address) {
                LEADER_AGE_MAX
            } else {
                LEADER_CHECK_INTERVAL / 2
            };
            if cache.is_older(&key.0, age) || cache.is_stale(&key.0) {
                stale.push(key.0.clone());
            }
            if leader != part.avoided && leader.is_some_and(|leader| leader != *address) {
                moves.push((address.clone(), key.clone(), part.generation));
            }
        }
        stale.sort_unstable();
        stale.dedup();
        stale.truncate(METADATA_TOPICS_MAX);
        self.client.refresh_all_soon(&stale);
        for (address, key, generation) in moves {
            self.send_to_reader(&address, ReaderCommand::Close { key, generation });
        }
    }
}
