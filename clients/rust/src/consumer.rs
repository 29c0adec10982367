//! The consumer: prefetches the records of its assigned partitions and returns them in order.
//!
//! | module | purpose |
//! |---|---|
//! | `driver` | one task that routes each partition to a node and handles fetch errors |
//! | `reader` | one task per node that runs the fetch stream |
//! | `decode` | decodes batches into records, without I/O |
//! | `offsets` | resolves a position to an offset |

mod decode;
mod driver;
pub(crate) mod offsets;
mod options;
mod reader;

use std::collections::HashMap;
use std::sync::Arc;

use kontiki_proto::v1;
use tokio::sync::mpsc;

pub use options::{ConsumerOptions, OutOfRange, Position};

use crate::{Client, ConsumedRecord, Error};
use driver::{Driver, DriverCommand};
use reader::FreedCredit;

/// A topic name and a partition number.
pub(crate) type PartitionKey = (Arc<str>, u32);

/// Records fetched from one partition, in offset order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fetched {
    /// The topic of the records.
    pub topic: Arc<str>,
    /// The partition of the records.
    pub partition: u32,
    /// The records. Empty if the consumer has only skipped transaction markers or aborted records.
    pub records: Vec<ConsumedRecord>,
    /// The partition's high watermark at the time of the fetch. All records below it are stored by
    /// a quorum.
    pub high_watermark: u64,
    /// The earliest offset that the partition still retains.
    pub log_start_offset: u64,
    /// The next offset to read. Store it to resume from this position later.
    pub next_offset: u64,
}

/// An entry in the prefetch queue: records, or the error of a partition.
#[derive(Debug)]
pub(crate) enum PrefetchItem {
    Fetched { fetched: Fetched, generation: u64, used: u32, freed_credit: Arc<FreedCredit> },
    Failed { key: PartitionKey, generation: u64, error: Error, is_final: bool },
}

/// A fetch error and the partition that it affects.
#[derive(Debug)]
pub(crate) struct FetchFailure {
    /// The affected partition; `None` if the whole consumer has failed.
    pub(crate) key: Option<PartitionKey>,
    /// Whether the consumer has stopped reading the partition because of the error.
    pub(crate) is_final: bool,
    pub(crate) error: Error,
}

/// A consumer that reads explicitly assigned partitions.
///
/// Created by [`Client::consumer`]. Dropping it closes its fetch streams.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    options: ConsumerOptions,
    /// The assigned partitions, each with a number that changes on every reassignment. Records
    /// prefetched under an older number are discarded.
    assigned: HashMap<PartitionKey, u64>,
    next_generation: u64,
    commands: mpsc::Sender<DriverCommand>,
    items: mpsc::Receiver<PrefetchItem>,
    /// The background fetch task, until it is spawned when the first partition is assigned.
    driver: Option<Driver>,
}

impl Consumer {
    pub(crate) fn new(client: Client, options: ConsumerOptions) -> Result<Self, Error> {
        options.validate()?;
        let (commands, receiver) = mpsc::channel(driver::COMMANDS_MAX);
        let (sender, items) = mpsc::channel(options.queue_max);
        let driver = Driver::new(client.clone(), options.clone(), receiver, sender);
        Ok(Self {
            client,
            options,
            assigned: HashMap::new(),
            next_generation: 1,
            commands,
            items,
            driver: Some(driver),
        })
    }

    /// Starts reading a partition at `from`. If the partition is already assigned, seeks to `from`
    /// and discards its prefetched records.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the position needs an offset lookup and the topic or partition does not
    /// exist, THROTTLED if too many partitions are assigned, and UNAVAILABLE or UNKNOWN if no node
    /// responds within `retry_timeout_ms`. On error, the assignment is unchanged.
    pub async fn assign(
        &mut self,
        topic: &str,
        partition: u32,
        from: Position,
    ) -> Result<(), Error> {
        let key: PartitionKey = (Arc::from(topic), partition);
        let max = self.options.partitions_max;
        if self.assigned.len() >= max && !self.assigned.contains_key(&key) {
            let message = format!(
                "consumer has reached the limit of {max} assigned partitions (partitions_max): \
                 unassign a partition or raise the limit"
            );
            return Err(Error::new(v1::ErrorKind::Throttled, message));
        }
        let offset = offsets::find(&self.client, topic, partition, from).await?;
        let generation = self.next_generation;
        self.next_generation += 1;
        self.send_command(DriverCommand::Assign { key: key.clone(), generation, offset }).await?;
        self.assigned.insert(key, generation);
        Ok(())
    }

    /// Stops reading a partition and discards its prefetched records. Does nothing if the partition
    /// is not assigned.
    ///
    /// # Errors
    /// Returns UNAVAILABLE if the consumer's background task has stopped.
    pub async fn unassign(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let key: PartitionKey = (Arc::from(topic), partition);
        if self.assigned.contains_key(&key) {
            self.send_command(DriverCommand::Unassign { key: key.clone() }).await?;
            self.assigned.remove(&key);
        }
        Ok(())
    }

    /// Returns the assigned partitions as `(topic, partition)` pairs.
    pub fn assignment(&self) -> impl Iterator<Item = (&str, u32)> {
        self.assigned.keys().map(|(topic, partition)| (&**topic, *partition))
    }

    /// Waits for the next records of any assigned partition. Keeps waiting during node failures and
    /// leader elections.
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// Two errors unassign the affected partition: NOT_FOUND if the offset, topic or partition does
    /// not exist (see [`OutOfRange`]), and INVALID if a batch is corrupt or too large.
    ///
    /// Returns UNAVAILABLE or UNKNOWN if a partition has been unreadable for `retry_timeout_ms`. In
    /// that case the consumer keeps retrying.
    pub async fn next(&mut self) -> Result<Fetched, Error> {
        self.next_or_failure().await.map_err(|failed| failed.error)
    }

    /// Like [`Consumer::next`], but an error also identifies its partition.
    pub(crate) async fn next_or_failure(&mut self) -> Result<Fetched, FetchFailure> {
        loop {
            let ended = || FetchFailure { key: None, is_final: true, error: stopped() };
            let item = self.items.recv().await.ok_or_else(ended)?;
            match item {
                PrefetchItem::Fetched { fetched, generation, used, freed_credit } => {
                    freed_credit.add(used);
                    let key = (fetched.topic.clone(), fetched.partition);
                    if self.assigned.get(&key) == Some(&generation) {
                        return Ok(fetched);
                    }
                }
                PrefetchItem::Failed { key, generation, error, is_final } => {
                    if self.assigned.get(&key) == Some(&generation) {
                        if is_final {
                            self.assigned.remove(&key);
                        }
                        return Err(FetchFailure { key: Some(key), is_final, error });
                    }
                }
            }
        }
    }

    async fn send_command(&mut self, command: DriverCommand) -> Result<(), Error> {
        if let Some(driver) = self.driver.take() {
            tokio::spawn(driver.run());
        }
        self.commands.send(command).await.map_err(|_| stopped())
    }
}

fn stopped() -> Error {
    Error::new(v1::ErrorKind::Unavailable, "consumer task has stopped: create a new consumer")
}
