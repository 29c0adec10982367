//! Appends records: validates them, builds one record batch per partition, proposes it to the shard
//! leader and returns the result.

mod batcher;
mod check;
mod in_sync;
mod invalid;
mod semantics;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_base::headers::reserved;
use kontiki_base::options::bounds;
use kontiki_base::{Error, Share};
use kontiki_records::{Batch, Producer};
pub use kontiki_records::{Compression, partition_for_key};
use kontiki_shards::batching;
use kontiki_shards::moves::{AppendRequest, PendingAppend};
use kontiki_shards::{
    Admission, PartitionLocation, ProposeOptions, Retries, Routing, ShutdownGuard,
};
use kontiki_state::partition::{self, Append, BatchAppendReply, BatchHeader};
use kontiki_state::settings::TimestampType;
use kontiki_state::shard::{self};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use self::batcher::CoalescedWrite;
pub(crate) use self::batcher::SmallWrite;
pub use self::in_sync::LaggingReplicas;
use self::in_sync::Requirement;
pub use self::invalid::RecordFault;
use self::semantics::KafkaLimits;
pub use self::semantics::{Resumption, Semantics};
use crate::Log;
pub use kontiki_base::batch::Record;

/// The shortest time for which a write with [`Acks::None`] waits for a leader.
const DETACHED_TIMEOUT_MIN: Duration = Duration::from_millis(bounds::TIMEOUT_MS_DEFAULT as u64);

/// The point at which a write is acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Acks {
    /// The write is acknowledged immediately, unless the node is congested. Failures are not
    /// reported.
    None,
    /// The response has no offset, and promises only that the write is in the leader's log. It is
    /// still sent only after the state machine has accepted the write.
    Leader,
    /// The write is acknowledged once a quorum has it on disk.
    #[default]
    Quorum,
    /// Kafka's `acks=0`: like `Quorum`, but only the gateway learns the result.
    Unreported,
    /// Kafka's `acks=all`: like `Quorum`, but at least the topic's `min.insync.replicas` have it.
    InSync,
}

/// The durability that a produce response guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The write is not known to be stored anywhere.
    None,
    /// The write is at least in the leader's log.
    Leader,
    /// The write is on disk on a quorum of replicas.
    QuorumFsync,
}

/// Records for one partition.
#[derive(Debug, Clone)]
pub struct PartitionRecords {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// The records to append.
    pub data: Data,
}

/// Records to append, either unencoded or as a record batch.
#[derive(Debug, Clone)]
pub enum Data {
    /// Unencoded records, which this node encodes as one batch.
    Records(RecordSet),
    /// One record batch, magic 2. Stored unchanged, except for reserved headers.
    Batch(Bytes),
}

/// Unencoded records that are stored as one batch.
#[derive(Debug, Clone)]
pub struct RecordSet {
    /// The records, at least one.
    pub records: Vec<Record>,
    /// Compression codec for the batch.
    pub compression: Compression,
    /// Id, epoch and sequence number, if the producer is idempotent.
    pub producer: Option<Producer>,
}

/// A produce request.
#[derive(Debug, Clone)]
pub struct Request {
    /// The point at which the request is acknowledged.
    pub acks: Acks,
    /// Request timeout; at most [`bounds::TIMEOUT_MS_MAX`].
    pub timeout: Duration,
    /// Whether the request may be forwarded to a leader on another node.
    pub routing: Routing,
    /// Records by partition: 1 ..= [`bounds::PARTITIONS_MAX`] entries.
    pub partitions: Vec<PartitionRecords>,
}

/// The result of a successful write to one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceAck {
    /// Offset of the first record, if known.
    pub base_offset: Option<u64>,
    /// Append time in milliseconds since the Unix epoch; 0 if unknown.
    pub append_time_ms: i64,
    /// Offset of the partition's oldest retained record.
    pub log_start_offset: u64,
    /// Whether the batch was a duplicate of one that is already stored.
    pub duplicate: bool,
    /// Whether the append time replaced the records' own timestamps.
    pub uses_append_time: bool,
    /// How durably the records are known to be stored.
    pub durability: Durability,
}

impl Log {
    /// Appends records. The order of writes within each partition is fixed before this function
    /// returns. The future yields one result per partition, in request order.
    ///
    /// An invalid request (no partitions, too many, or a timeout out of range) is rejected as a
    /// whole.
    ///
    /// # Errors
    /// A request field is out of range, or the node has reached a limit.
    pub fn produce(
        self: &Arc<Self>,
        request: Request,
        semantics: Semantics,
        lagging: LaggingReplicas<'_>,
    ) -> Result<impl Future<Output = Vec<Result<ProduceAck, Error>>> + Send + use<>, Error> {
        let log = Arc::clone(self);
        let started = Instant::now();
        let share = log.admit(&request)?;
        let Request { acks, timeout, routing, partitions } = request;
        let guard = (acks == Acks::None).then(|| log.admit_detached()).transpose()?;
        // A short timeout must not drop a write whose client would not learn of it.
        let timeout_min = if guard.is_some() { DETACHED_TIMEOUT_MIN } else { Duration::ZERO };
        let deadline = started + timeout.max(timeout_min);
        let options = WriteOptions { acks, routing, deadline, semantics, lagging };
        let written: Vec<PartitionWrite> =
            batching::batch(|| partitions.into_iter().map(|it| log.write(it, options)).collect());
        let required = written.iter().enumerate();
        let required: Vec<(usize, Requirement)> =
            required.filter_map(|(at, write)| Some((at, write.requirement()?))).collect();
        Ok(async move {
            let mut results = if let Some(guard) = guard {
                let (results, task) = detach(written, (share, guard), deadline);
                // Only a later response slows this client down.
                if log.node.router.is_congested() {
                    let _ = timeout_at(started + timeout, task).await;
                }
                results
            } else {
                // Other topics need the write budget while this request waits for a slow replica.
                let _share = share;
                join_all(written.into_iter().map(|write| write.outcome(deadline))).await
            };
            if !required.is_empty() {
                Box::pin(log.wait_replicated(required, &mut results, deadline)).await;
            }
            log.metrics.produce_seconds.observe(started.elapsed().as_secs_f64());
            let failures = results.iter().filter(|result| result.is_err()).count();
            log.metrics.produce_failures.inc_by(failures as u64);
            results
        })
    }

    /// Validates and encodes records like [`Log::produce`], but does not append them. Returns their
    /// partition, and the header and bytes of their batch.
    ///
    /// # Errors
    /// The partition does not exist, or the records are invalid or exceed the topic's limits.
    pub fn build_batch(
        &self,
        topic: &str,
        partition: u32,
        mut data: Data,
    ) -> Result<(PartitionLocation, BatchHeader, Bytes), Error> {
        let location = self.node.catalog.locate(topic, partition)?;
        let settings = self.node.catalog.settings_of(location.topic);
        let validated = settings.schema_subject.as_ref().map(|_| location.topic);
        let requires_keys = settings.cleanup_policy.compacts();
        data.sanitize_records()?;
        let (header, built) = self.checked_batch(
            KafkaLimits::default(),
            data,
            &settings,
            requires_keys,
            validated,
            Semantics::Native,
        )?;
        Ok((location, header, built.into_bytes()))
    }

    /// Adds a batch to this node's produce metrics.
    pub fn count_produced(&self, topic: &str, header: &BatchHeader) {
        let metrics = &self.metrics;
        metrics.produced_batches.inc();
        metrics.produced_records.inc_by(header.record_count.into());
        metrics.produced_bytes.inc_by(header.bytes.into());
        self.traffic.produced(topic, header.record_count.into(), header.bytes.into());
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
        self.node.reserve_write(request.partitions.iter().map(|records| records.data.bytes()).sum())
    }

    /// Refuses a write with [`Acks::None`] now if it would fail later, unknown to its client.
    fn admit_detached(&self) -> Result<ShutdownGuard, Error> {
        let guard = self.node.write_guard();
        self.node.check_serving()?;
        match self.node.catalog.read(|it| it.fence().cloned()) {
            Some(fence) => Err(kontiki_state::Rejection::Fenced(fence.standby).into()),
            None => Ok(guard),
        }
    }

    fn write(
        self: &Arc<Self>,
        records: PartitionRecords,
        options: WriteOptions<'_>,
    ) -> PartitionWrite {
        let name = PartitionName { topic: records.topic, number: records.partition };
        let written = self.begin_write(&name, records.data, options);
        written.unwrap_or_else(PartitionWrite::Rejected)
    }

    fn begin_write(
        self: &Arc<Self>,
        name: &PartitionName,
        mut data: Data,
        options: WriteOptions<'_>,
    ) -> Result<PartitionWrite, Error> {
        let WriteOptions { acks, routing, deadline, semantics, lagging } = options;
        let location = self.node.catalog.locate(&name.topic, name.number)?;
        let settings = self.node.catalog.settings_of(location.topic);
        let with_partition = |error: Error| error.about(name);
        let validated = settings.schema_subject.as_ref().map(|_| location.topic);
        data.sanitize_records().map_err(with_partition)?;
        if self.can_coalesce(&data, &settings, acks, routing)
            && let Data::Records(set) = data
        {
            self.check_values(&set, validated).map_err(with_partition)?;
            let write = self.write_small(name.topic.clone(), location, &settings, set, deadline);
            return Ok(PartitionWrite::Coalesced(write.map_err(with_partition)?, name.clone()));
        }
        self.flush(location);
        let requires_keys = settings.cleanup_policy.compacts();
        let kafka = match semantics {
            Semantics::Native => KafkaLimits::default(),
            Semantics::Kafka | Semantics::KafkaResuming => self.kafka_limits(location.topic),
        };
        let in_sync_min = if acks == Acks::InSync { kafka.in_sync_min } else { 0 };
        let required =
            self.check_in_sync(location.shard, in_sync_min, lagging).map_err(with_partition)?;
        let batch = self.checked_batch(kafka, data, &settings, requires_keys, validated, semantics);
        let batch = batch.map_err(with_partition)?;
        // Without a response, no client would retry a write that is dropped.
        let is_unanswered = matches!(acks, Acks::None | Acks::Unreported);
        let admission = if is_unanswered { Admission::Queued } else { Admission::Expiring };
        let options = ProposeOptions { routing, admission, ..ProposeOptions::applied_by(deadline) };
        let proposed = self.propose_batch(location, &name.topic, batch, options, semantics);
        let name = name.clone();
        Ok(PartitionWrite::InFlight { proposed, acks, semantics, name, required })
    }

    fn propose_batch(
        &self,
        location: PartitionLocation,
        topic: &str,
        (header, batch): (BatchHeader, Batch),
        options: ProposeOptions,
        semantics: Semantics,
    ) -> PendingAppend {
        let append =
            Append { partition: location.partition, payload: 0, header, leader_term: None };
        let resumes = semantics == Semantics::KafkaResuming;
        self.count_produced(topic, &header);
        // Batches of idempotent producers are deduplicated, so they are safe to retry.
        let retries = if header.producer.is_some() { Retries::Safe } else { Retries::Unsafe };
        let (payload, options) = (batch.into_bytes(), options.with_retries(retries));
        self.node.append(AppendRequest { append, payload, resumes, shard: location.shard, options })
    }
}

impl Data {
    /// Estimates the memory that the records use, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Batch(batch) => batch.len(),
            Self::Records(set) => set.records.iter().map(check::record_bytes).sum(),
        }
    }

    /// Sanitizes the reserved headers of unencoded records. Those of a batch are sanitized when it
    /// is validated, which decodes it anyway.
    fn sanitize_records(&mut self) -> Result<(), Error> {
        let Self::Records(set) = self else { return Ok(()) };
        set.records
            .iter_mut()
            .try_for_each(|it| reserved::sanitize(&mut it.headers, None).map(drop))
    }
}

/// The parameters that all partitions of a produce request share.
#[derive(Clone, Copy)]
struct WriteOptions<'a> {
    acks: Acks,
    routing: Routing,
    deadline: Instant,
    semantics: Semantics,
    lagging: LaggingReplicas<'a>,
}

/// A topic name and partition number, for error messages.
#[derive(Debug, Clone)]
struct PartitionName {
    topic: String,
    number: u32,
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.number)
    }
}

/// A produce request's write to one partition: rejected, or still in progress.
#[allow(clippy::large_enum_variant, reason = "boxing would allocate for each write")]
enum PartitionWrite {
    Rejected(Error),
    InFlight {
        proposed: PendingAppend,
        acks: Acks,
        semantics: Semantics,
        name: PartitionName,
        required: Option<Requirement>,
    },
    Coalesced(CoalescedWrite, PartitionName),
}

impl PartitionWrite {
    fn requirement(&self) -> Option<Requirement> {
        if let Self::InFlight { required, .. } = self { *required } else { None }
    }

    async fn outcome(self, deadline: Instant) -> Result<ProduceAck, Error> {
        let (result, name) = match self {
            Self::Rejected(error) => return Err(error),
            Self::InFlight { proposed, acks, semantics, name, .. } => {
                (acknowledgement(proposed, acks, semantics).await, name)
            }
            Self::Coalesced(write, name) => (write.outcome(deadline).await, name),
        };
        result.map_err(|error| error.about(&name))
    }
}

async fn acknowledgement(
    append: PendingAppend,
    acks: Acks,
    semantics: Semantics,
) -> Result<ProduceAck, Error> {
    let reply = append.outcome().await?.map_err(|rejection| semantics.error(rejection))?;
    let shard::Reply::Partition(partition::Reply::Appended(appended)) = reply else {
        return Err(Error::internal(format!("unexpected reply to an append: {reply:?}")));
    };
    Ok(if acks == Acks::Leader { ProduceAck::unknown(Durability::Leader) } else { appended.into() })
}

/// Lets writes continue in a task, where they count against the write budget and delay a shutdown
/// until they end. Returns the results for a client that does not wait for them, and the task.
fn detach(
    writes: Vec<PartitionWrite>,
    guards: (Share, ShutdownGuard),
    deadline: Instant,
) -> (Vec<Result<ProduceAck, Error>>, JoinHandle<()>) {
    let result = |write: &PartitionWrite| match write {
        PartitionWrite::Rejected(error) => Err(error.clone()),
        PartitionWrite::InFlight { .. } | PartitionWrite::Coalesced(..) => {
            Ok(ProduceAck::unknown(Durability::None))
        }
    };
    let results = writes.iter().map(result).collect();
    let task = kontiki_base::spawn_for_request(async move {
        let outcomes = join_all(writes.into_iter().map(|write| write.outcome(deadline))).await;
        drop(guards);
        for error in outcomes.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "unacknowledged write failed");
        }
    });
    (results, task)
}

impl ProduceAck {
    fn unknown(durability: Durability) -> Self {
        Self {
            base_offset: None,
            append_time_ms: 0,
            log_start_offset: 0,
            duplicate: false,
            uses_append_time: false,
            durability,
        }
    }
}

impl From<BatchAppendReply> for ProduceAck {
    fn from(appended: BatchAppendReply) -> Self {
        Self {
            base_offset: Some(appended.base_offset.0),
            append_time_ms: appended.append_time_ms,
            log_start_offset: appended.log_start_offset.0,
            duplicate: appended.duplicate,
            uses_append_time: appended.timestamp_type == TimestampType::Append,
            durability: Durability::QuorumFsync,
        }
    }
}
