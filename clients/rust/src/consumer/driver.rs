//! The consumer's background task: routes each partition to a node and handles fetch errors.
//!
//! The driver never blocks on a reader or on the application. If a reader's channel is full, the
//! command is retried shortly after. Errors are buffered until the prefetch queue has capacity.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio::time::Instant;
use v1::ErrorKind;

use super::reader::{Event, ORDERS_MAX, Order, Reader};
use super::{ConsumerOptions, Item, Key, OutOfRange, Position, offsets};
use crate::backoff::Backoff;
use crate::error::code;
use crate::{Client, Error};

/// Capacity of the command channel from the consumer to the driver.
pub(crate) const COMMANDS_MAX: usize = 64;
/// Capacity of the event channel from the readers to the driver.
const EVENTS_MAX: usize = 256;
/// Maximum retries after NOT_FOUND. A node that has just started may not know the topic yet.
const NOT_FOUND_MAX: u32 = 4;
/// Timeout of a leader or offset lookup, during which the driver serves no other partition.
const LOOKUP_MAX: Duration = Duration::from_secs(3);
/// Retry delay when a reader's command channel is full.
const AGAIN: Duration = Duration::from_millis(10);
/// Interval between checks that each partition is read from its leader.
const REVIEW: Duration = Duration::from_secs(1);
/// Maximum age of the metadata of a partition that is read from its leader.
const LEADER_AGE: Duration = Duration::from_millis(1_500);
/// Minimum interval between attempts to move a partition back to a leader that failed.
const RETURN_INTERVAL: Duration = Duration::from_secs(5);
/// The API's limit on the number of topics in a metadata request.
const REVIEW_TOPICS_MAX: usize = 10_000;

/// A command from the consumer to the driver.
#[derive(Debug)]
pub(crate) enum Command {
    Assign { key: Key, generation: u64, offset: u64 },
    Unassign { key: Key },
}

/// The routing state of a partition.
#[derive(Debug)]
enum Place {
    /// Not being fetched; to be routed to a node at this time.
    Wanted(Instant),
    /// Being fetched from the node at this address.
    At(Arc<str>),
}

#[derive(Debug)]
struct Part {
    generation: u64,
    offset: u64,
    place: Place,
    backoff: Backoff,
    failing_since: Option<Instant>,
    not_found: u32,
    /// A position to resolve to an offset before fetching resumes, after an out-of-range error.
    reset: Option<Position>,
    /// The node that last failed to serve the partition. Routing avoids it.
    shunned: Option<Arc<str>>,
}

#[derive(Debug)]
struct Handle {
    id: u64,
    orders: mpsc::Sender<Order>,
}

/// The background task of a consumer. Owns one reader per node.
#[derive(Debug)]
pub(crate) struct Driver {
    client: Client,
    options: ConsumerOptions,
    commands: mpsc::Receiver<Command>,
    items: mpsc::Sender<Item>,
    events: (mpsc::Sender<Event>, mpsc::Receiver<Event>),
    parts: HashMap<Key, Part>,
    readers: HashMap<Arc<str>, Handle>,
    next_reader: u64,
    /// Errors not yet in the prefetch queue, at most one per partition.
    failures: VecDeque<Item>,
}

impl Driver {
    pub(crate) fn new(
        client: Client,
        options: ConsumerOptions,
        commands: mpsc::Receiver<Command>,
        items: mpsc::Sender<Item>,
    ) -> Self {
        Self {
            client,
            options,
            commands,
            items,
            events: mpsc::channel(EVENTS_MAX),
            parts: HashMap::new(),
            readers: HashMap::new(),
            next_reader: 0,
            failures: VecDeque::new(),
        }
    }

    /// Runs until the consumer is dropped.
    pub(crate) async fn run(mut self) {
        let mut review = tokio::time::interval(REVIEW);
        let mut returns = tokio::time::interval(RETURN_INTERVAL);
        loop {
            self.place_wanted().await;
            let next = self.next_wanted();
            let at = next.unwrap_or_else(Instant::now);
            tokio::select! {
                command = self.commands.recv() => match command {
                    Some(command) => self.obey(command),
                    None => return,
                },
                event = self.events.1.recv() => {
                    self.take(event.expect("the driver holds a sender"));
                }
                room = self.items.clone().reserve_owned(), if !self.failures.is_empty() => {
                    let Ok(room) = room else { return };
                    if let Some(failure) = self.failures.pop_front() {
                        room.send(failure);
                    }
                    continue;
                }
                _ = review.tick() => self.review(),
                _ = returns.tick() => {
                    let placed = self.parts.values_mut();
                    for part in placed.filter(|part| matches!(part.place, Place::At(_))) {
                        part.shunned = None;
                    }
                }
                () = tokio::time::sleep_until(at), if next.is_some() => {}
            }
        }
    }

    fn obey(&mut self, command: Command) {
        let (key, assignment) = match command {
            Command::Assign { key, generation, offset } => (key, Some((generation, offset))),
            Command::Unassign { key } => (key, None),
        };
        let former = self.parts.remove(&key);
        if let Some(Part { generation, place: Place::At(address), .. }) = former {
            // If the reader's channel is full, the consumer discards the stale records instead.
            self.order(&address, Order::Close { key: key.clone(), generation });
        }
        self.failures.retain(|item| match item {
            Item::Failed { key: its, .. } => *its != key,
            Item::Fetched { .. } => true,
        });
        if let Some((generation, offset)) = assignment {
            let part = Part {
                generation,
                offset,
                place: Place::Wanted(Instant::now()),
                backoff: Backoff::new(self.client.options()),
                failing_since: None,
                not_found: 0,
                reset: None,
                shunned: None,
            };
            self.parts.insert(key, part);
        }
    }

    fn take(&mut self, event: Event) {
        let (key, generation, next, error) = match event {
            Event::Gone { address, id } => {
                if self.readers.get(&address).is_some_and(|reader| reader.id == id) {
                    self.readers.remove(&address);
                }
                return;
            }
            Event::Off { key, generation, next, error } => (key, generation, next, error),
        };
        let Some(part) = self.parts.get_mut(&key) else { return };
        if part.generation != generation {
            return;
        }
        if next > part.offset {
            part.offset = next;
            part.backoff.reset();
            part.failing_since = None;
            part.not_found = 0;
            part.shunned = None;
        }
        match error {
            None => part.place = Place::Wanted(Instant::now()),
            Some(error) => self.failed(key, error),
        }
    }

    /// Handles a fetch error: schedules a retry, or drops the partition if the error is permanent.
    fn failed(&mut self, key: Key, error: Error) {
        let Some(part) = self.parts.get_mut(&key) else { return };
        if let Place::At(address) = &part.place {
            let cache = self.client.cache();
            match &error.leader {
                Some(leader) if error.kind == ErrorKind::NotLeader => {
                    cache.learn_leader(&key.0, key.1, leader);
                }
                _ => cache.forget_leader(&key.0, key.1, address),
            }
            part.shunned = Some(address.clone());
        }
        part.not_found += u32::from(error.kind == ErrorKind::NotFound);
        let position = match self.options.on_out_of_range {
            OutOfRange::Error => None,
            OutOfRange::Earliest => Some(Position::Earliest),
            OutOfRange::Latest => Some(Position::Latest),
        };
        let out_of_range = error.code == code::OFFSET_OUT_OF_RANGE;
        let may_pass = match error.kind {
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
        if !may_pass {
            self.parts.remove(&key);
            self.failures.push_back(Item::Failed { key, generation, error, is_final: true });
            return;
        }
        if out_of_range {
            part.reset = position;
        }
        let now = Instant::now();
        part.place = Place::Wanted(now + part.backoff.next(error.retry_after_ms));
        let since = *part.failing_since.get_or_insert(now);
        let patience = Duration::from_millis(self.client.options().retry_timeout_ms);
        if now.duration_since(since) > patience {
            part.failing_since = None;
            self.failures.push_back(Item::Failed { key, generation, error, is_final: false });
        }
    }

    fn next_wanted(&self) -> Option<Instant> {
        let wanted = self.parts.values().filter_map(|part| match part.place {
            Place::Wanted(at) => Some(at),
            Place::At(_) => None,
        });
        wanted.min()
    }

    /// Routes each pending partition that is due to a node.
    async fn place_wanted(&mut self) {
        let now = Instant::now();
        let is_due = |part: &Part| matches!(part.place, Place::Wanted(at) if at <= now);
        let due: Vec<Key> = self
            .parts
            .iter()
            .filter(|(_, part)| is_due(part))
            .map(|(key, _)| key.clone())
            .collect();
        for key in due {
            self.learn_about(&key).await;
            let Some(part) = self.parts.get_mut(&key) else { continue };
            if let Some(position) = part.reset {
                let finding = offsets::find(&self.client, &key.0, key.1, position);
                match tokio::time::timeout(LOOKUP_MAX, finding).await {
                    Ok(Ok(offset)) => {
                        part.offset = offset;
                        part.reset = None;
                    }
                    Ok(Err(error)) => {
                        self.failed(key, error);
                        continue;
                    }
                    Err(_) => {
                        let message = format!("offset lookup for {}/{} timed out", key.0, key.1);
                        self.failed(key, Error::new(ErrorKind::Unavailable, message));
                        continue;
                    }
                }
            }
            let Some(part) = self.parts.get(&key) else { continue };
            let (generation, offset) = (part.generation, part.offset);
            let address = self.node_for(&key, part);
            let told = self.order(&address, Order::Open { key: key.clone(), generation, offset });
            if let Some(part) = self.parts.get_mut(&key) {
                part.place =
                    if told { Place::At(address) } else { Place::Wanted(Instant::now() + AGAIN) };
            }
        }
    }

    /// Refreshes the topic's metadata if the partition's leader is unknown or the cache is stale.
    async fn learn_about(&self, key: &Key) {
        let cache = self.client.cache();
        if cache.leader(&key.0, key.1).is_some() && !cache.is_stale(&key.0)
            || !cache.is_older(&key.0, Duration::from_millis(100))
        {
            return;
        }
        let asked = tokio::time::timeout(LOOKUP_MAX, self.client.refresh(&key.0)).await;
        if asked.is_err() {
            // The lookup timed out on the first candidate, so try other nodes first next time.
            cache.candidates().first().inspect(|first| cache.avoid(first));
        }
    }

    /// Returns the partition's leader. If the leader is unknown or has just failed, returns another
    /// node, which forwards the fetch.
    fn node_for(&self, key: &Key, part: &Part) -> Arc<str> {
        let cache = self.client.cache();
        let is_shunned = |address: &Arc<str>| part.shunned.as_ref() == Some(address);
        if let Some(leader) = cache.leader(&key.0, key.1).filter(|its| !is_shunned(its)) {
            return leader;
        }
        let candidates = cache.candidates();
        let other = candidates.iter().find(|address| !is_shunned(address));
        other.or(candidates.first()).expect("there is at least one bootstrap address").clone()
    }

    /// Sends a command to a node's reader, starting the reader if needed. Returns false if its
    /// channel is full.
    fn order(&mut self, address: &Arc<str>, order: Order) -> bool {
        let is_open = matches!(order, Order::Open { .. });
        let ended = self.readers.get(address).is_none_or(|reader| reader.orders.is_closed());
        if ended && !is_open {
            return true;
        }
        if ended {
            let reader = self.start_reader(address);
            self.readers.insert(address.clone(), reader);
        }
        let reader = self.readers.get(address).expect("the reader exists or was just inserted");
        reader.orders.try_send(order).is_ok()
    }

    fn start_reader(&mut self, address: &Arc<str>) -> Handle {
        let id = self.next_reader;
        self.next_reader += 1;
        let (orders, receiver) = mpsc::channel(ORDERS_MAX);
        let reader = Reader {
            client: self.client.clone(),
            address: address.clone(),
            id,
            options: self.options.clone(),
            orders: receiver,
            events: self.events.0.clone(),
            items: self.items.clone(),
        };
        tokio::spawn(reader.run());
        Handle { id, orders }
    }

    /// Refreshes stale metadata and moves partitions that are read from other nodes to their
    /// leaders.
    fn review(&mut self) {
        let mut moves = Vec::new();
        let mut stale = Vec::new();
        for (key, part) in &self.parts {
            let Place::At(address) = &part.place else { continue };
            let cache = self.client.cache();
            let leader = cache.leader(&key.0, key.1);
            // A deposed leader that is cut off from the others keeps the stream open and empty,
            // so the leader is checked even while nothing fails.
            let age = if leader.as_ref() == Some(address) { LEADER_AGE } else { REVIEW / 2 };
            if cache.is_older(&key.0, age) || cache.is_stale(&key.0) {
                stale.push(key.0.clone());
            }
            if leader != part.shunned && leader.is_some_and(|leader| leader != *address) {
                moves.push((address.clone(), key.clone(), part.generation));
            }
        }
        stale.sort_unstable();
        stale.dedup();
        stale.truncate(REVIEW_TOPICS_MAX);
        self.client.refresh_all_soon(&stale);
        for (address, key, generation) in moves {
            self.order(&address, Order::Close { key, generation });
        }
    }
}
