//! Appends records: checks them, makes one record batch of each set, proposes it on the leader of
//! its shard, answers.

mod check;
mod gather;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_records::{Batch, Compression, Producer};
use kontiki_shards::options::bounds;
use kontiki_shards::{Ack, Error, Place, ProposeOptions, Proposed, Retries, Routing, Share, batch};
use kontiki_state::partition::{self, Append, Appended, BatchHeader};
use kontiki_state::settings::{Settings, TimestampType};
use kontiki_state::shard::{self, decode_outcome};
use tokio::time::Instant;

pub(crate) use self::gather::Gatherer;
use self::gather::{Gathered, Small, UnderWay};
use crate::Log;
pub use kontiki_shards::batch::Record;

/// When a write is answered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Acks {
    /// At once; failures are not reported.
    None,
    /// Promises only the leader's log, and no offset. It still waits until the write is applied,
    /// because only then is it known not to be refused.
    Leader,
    /// When a quorum has it on disk.
    #[default]
    Quorum,
}

/// What is behind an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Nothing is known.
    None,
    /// It is at least in the leader's log.
    Leader,
    /// It is on the disks of a quorum.
    QuorumFsync,
}

/// Records for one partition.
#[derive(Debug, Clone)]
pub struct PartitionRecords {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// The records.
    pub data: Data,
}

/// Records, plain or encoded.
#[derive(Debug, Clone)]
pub enum Data {
    /// Plain ones; this node encodes them.
    Records(RecordSet),
    /// One record batch, magic 2. Stored unchanged.
    Batch(Bytes),
}

/// Plain records that are stored as one batch.
#[derive(Debug, Clone)]
pub struct RecordSet {
    /// The records, at least one.
    pub records: Vec<Record>,
    /// How they are compressed.
    pub compression: Compression,
    /// Of an idempotent producer.
    pub producer: Option<Producer>,
}

/// A write.
#[derive(Debug, Clone)]
pub struct Request {
    /// When it is answered.
    pub acks: Acks,
    /// How long it may take; at most [`bounds::TIMEOUT_MS_MAX`].
    pub timeout: Duration,
    /// Whether it is forwarded.
    pub routing: Routing,
    /// 1 ..= [`bounds::PARTITIONS_MAX`].
    pub partitions: Vec<PartitionRecords>,
}

/// What became of the records of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Produced {
    /// Offset of the first record, where it is known.
    pub base_offset: Option<u64>,
    /// When it was appended, milliseconds since 1970; 0 where it is not known.
    pub append_time_ms: i64,
    /// The oldest offset of the partition.
    pub log_start_offset: u64,
    /// It had been stored before.
    pub duplicate: bool,
    /// Its records have the time at which it was appended, whatever they had before.
    pub restamped: bool,
    /// What this answer is worth.
    pub durability: Durability,
}

impl Log {
    /// Writes. What is written takes its place in the order of its partition before this returns;
    /// the future is the outcome, one for each partition in the order of the request.
    ///
    /// A request that is no request (no partitions, too many, a timeout out of bounds) is refused
    /// as a whole.
    ///
    /// # Errors
    /// The field that is out of bounds, or a limit of the node that is reached.
    pub fn produce(
        self: &Arc<Self>,
        request: Request,
    ) -> Result<impl Future<Output = Vec<Result<Produced, Error>>> + Send + use<>, Error> {
        let log = Arc::clone(self);
        let begun = Instant::now();
        let share = log.admit(&request)?;
        let Request { acks, timeout, routing, partitions } = request;
        let deadline = begun + timeout;
        let written: Vec<Write> = partitions
            .into_iter()
            .map(|records| log.write(records, acks, routing, deadline))
            .collect();
        Ok(async move {
            let _share = share;
            let results = join_all(written.into_iter().map(|write| write.outcome(deadline))).await;
            log.metrics.produce_seconds.observe(begun.elapsed().as_secs_f64());
            let failures = results.iter().filter(|result| result.is_err()).count();
            log.metrics.produce_failures.inc_by(failures as u64);
            results
        })
    }
}

impl Log {
    fn admit(&self, request: &Request) -> Result<Share, Error> {
        let count = request.partitions.len();
        if count == 0 || count > bounds::PARTITIONS_MAX {
            let expected = format!("1 to {}", bounds::PARTITIONS_MAX);
            return Err(Error::invalid("the number of partitions", count, &expected));
        }
        let timeout = request.timeout.as_millis();
        if timeout == 0 || timeout > u128::from(bounds::TIMEOUT_MS_MAX) {
            let expected = format!("1 to {}", bounds::TIMEOUT_MS_MAX);
            return Err(Error::invalid("timeout_ms", timeout, &expected));
        }
        self.node.take_write(request.partitions.iter().map(|records| records.data.bytes()).sum())
    }

    fn write(
        self: &Arc<Self>,
        records: PartitionRecords,
        acks: Acks,
        routing: Routing,
        deadline: Instant,
    ) -> Write {
        let name = Name { topic: records.topic, number: records.partition };
        let written = self.begin_write(&name, records.data, acks, routing, deadline);
        written.unwrap_or_else(Write::Refused)
    }

    fn begin_write(
        self: &Arc<Self>,
        name: &Name,
        data: Data,
        acks: Acks,
        routing: Routing,
        deadline: Instant,
    ) -> Result<Write, Error> {
        let place = self.node.catalog.place(&name.topic, name.number)?;
        let settings = self.node.catalog.settings_of(place.topic);
        let about = |error: Error| error.about(name);
        if self.is_small(&data, &settings, acks, routing)
            && let Data::Records(set) = data
        {
            let name = name.clone();
            let small = Small { place, name, settings, set, deadline };
            return self.write_small(small).map_err(about);
        }
        self.flush(place.partition);
        let batch = self.checked_batch(data, &settings).map_err(about)?;
        let ack = match acks {
            Acks::None => Ack::Accepted,
            // Whatever the topic's `durability` is: `apply` can refuse any batch.
            Acks::Leader | Acks::Quorum => Ack::Applied,
        };
        let proposed = self.propose_batch(
            place,
            &name.topic,
            batch,
            ProposeOptions { ack, routing, ..ProposeOptions::applied_by(deadline) },
        );
        Ok(Write::UnderWay { proposed, acks, name: name.clone(), _guard: None })
    }

    fn propose_set(
        &self,
        place: Place,
        name: Name,
        settings: &Settings,
        set: RecordSet,
        deadline: Instant,
        guard: Option<UnderWay>,
    ) -> Result<Write, Error> {
        let batch = self.checked_batch(Data::Records(set), settings)?;
        let options = ProposeOptions::applied_by(deadline);
        let proposed = self.propose_batch(place, &name.topic, batch, options);
        Ok(Write::UnderWay { proposed, acks: Acks::Quorum, name, _guard: guard })
    }

    fn propose_batch(
        &self,
        place: Place,
        topic: &str,
        batch: Batch,
        options: ProposeOptions,
    ) -> Proposed {
        let header: BatchHeader = batch::header(&batch);
        let append = Append { partition: place.partition, payload: 0, header, leader_term: None };
        let command = shard::Command::from(self.node.append_command(append)).encode();
        let metrics = &self.metrics;
        metrics.produced_batches.inc();
        metrics.produced_records.inc_by(header.record_count.into());
        metrics.produced_bytes.inc_by(header.bytes.into());
        self.traffic.produced(topic, header.record_count.into(), header.bytes.into());
        // What a producer has numbered is stored once, however often it is asked for.
        let retries = if header.producer.is_some() { Retries::Safe } else { Retries::Unsafe };
        self.node.router.propose(
            place.shard,
            command,
            vec![batch.into_bytes()],
            options.of(retries),
        )
    }
}

impl Data {
    fn bytes(&self) -> usize {
        match self {
            Self::Batch(batch) => batch.len(),
            Self::Records(set) => set.records.iter().map(check::record_bytes).sum(),
        }
    }
}

/// A partition, for people.
#[derive(Debug, Clone)]
struct Name {
    topic: String,
    number: u32,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.number)
    }
}

/// A partition's part of a request.
enum Write {
    Refused(Error),
    UnderWay { proposed: Proposed, acks: Acks, name: Name, _guard: Option<UnderWay> },
    Gathered(Gathered),
}

impl Write {
    async fn outcome(self, deadline: Instant) -> Result<Produced, Error> {
        match self {
            Self::Refused(error) => Err(error),
            Self::UnderWay { proposed, acks: Acks::None, .. } => {
                // It goes on by itself; nobody hears of it.
                tokio::spawn(async move {
                    if let Ok(Err(error)) = tokio::time::timeout_at(deadline, proposed).await {
                        tracing::debug!(%error, "a write without acknowledgement failed");
                    }
                });
                Ok(Produced::unknown(Durability::None))
            }
            Self::UnderWay { mut proposed, acks, name, _guard } => {
                let answer = tokio::time::timeout_at(deadline, &mut proposed).await;
                let answer = answer.unwrap_or_else(|_| Err(proposed.late()));
                let reply = answer.map_err(|error| error.about(&name))?;
                let outcome = decode_outcome(&reply)?;
                match outcome.map_err(|rejection| Error::from(rejection).about(&name))? {
                    shard::Reply::Partition(partition::Reply::Appended(_))
                        if acks == Acks::Leader =>
                    {
                        Ok(Produced::unknown(Durability::Leader))
                    }
                    shard::Reply::Partition(partition::Reply::Appended(appended)) => {
                        Ok(appended.into())
                    }
                    other @ (shard::Reply::Partition(_)
                    | shard::Reply::Catalog(_)
                    | shard::Reply::Queue(_)
                    | shard::Reply::Group(_)
                    | shard::Reply::Restored(_)) => {
                        Err(Error::internal(format!("an append was answered with {other:?}")))
                    }
                }
            }
            Self::Gathered(gathered) => gathered.outcome(deadline).await,
        }
    }
}

impl Produced {
    fn unknown(durability: Durability) -> Self {
        Self {
            base_offset: None,
            append_time_ms: 0,
            log_start_offset: 0,
            duplicate: false,
            restamped: false,
            durability,
        }
    }
}

impl From<Appended> for Produced {
    fn from(appended: Appended) -> Self {
        Self {
            base_offset: Some(appended.base_offset.0),
            append_time_ms: appended.append_time_ms,
            log_start_offset: appended.log_start_offset.0,
            duplicate: appended.duplicate,
            restamped: appended.timestamp_type == TimestampType::Append,
            durability: Durability::QuorumFsync,
        }
    }
}
