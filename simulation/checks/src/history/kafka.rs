//! Operations of Kafka's transactional producers and of the consumers of their topics, and the
//! topics that the workload and the checks share.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ClientId, PartitionName};

/// A topic of the Kafka workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KafkaTopic {
    /// The topic name.
    pub name: &'static str,
    /// The number of partitions.
    pub partitions: u32,
}

impl KafkaTopic {
    /// Returns one of the topic's partitions.
    pub fn partition(self, partition: u32) -> PartitionName {
        PartitionName { topic: self.name.to_owned(), partition }
    }

    /// Returns all partitions of the topic.
    pub fn all(self) -> impl Iterator<Item = PartitionName> {
        (0..self.partitions).map(move |partition| self.partition(partition))
    }
}

/// The topic that producers write and pipelines read.
pub const INPUT: KafkaTopic = KafkaTopic { name: "kafka-input", partitions: 3 };
/// The compacted topic. A transaction that writes to it also writes to [`INPUT`], which shows
/// whether it was committed even after compaction has removed its records.
pub const TABLE: KafkaTopic = KafkaTopic { name: "kafka-table", partitions: 2 };
/// The output topic of each pipeline. Its name is also the name of the pipeline's group.
pub const OUTPUTS: [KafkaTopic; 2] = [
    KafkaTopic { name: "kafka-same-id", partitions: 2 },
    KafkaTopic { name: "kafka-new-id", partitions: 2 },
];

/// The client whose producers are initialized before a backup, and write only after its restore.
pub const OUTLIVING_PRODUCER: ClientId = ClientId(2_100);

/// An operation of the Kafka workload, including its retries. Transactions are numbered within a
/// run, and a commit is requested only after all writes of its transaction have succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KafkaCall {
    /// Initializes the producer of a transactional id.
    Init(String),
    /// Writes one batch in a transaction. The response is
    /// [`Produced`](super::OpResponse::Produced), with the first record's offset.
    Produce {
        /// The target partition.
        at: PartitionName,
        /// The records of the batch.
        records: Vec<KafkaRecord>,
    },
    /// Adds a group's offsets to a transaction.
    CommitOffsets {
        /// The transaction's number.
        transaction: u64,
        /// The group name.
        group: String,
        /// The next offset to read in each partition.
        offsets: Vec<(PartitionName, u64)>,
    },
    /// Commits the transaction with this number.
    Commit(u64),
    /// Aborts the transaction with this number.
    Abort(u64),
    /// Fetches the stable offsets of a group. The response is
    /// [`Offsets`](super::GroupResponse::Offsets).
    FetchOffsets(String),
    /// Like `FetchOffsets`, after all faults and writes have ended.
    FinalOffsets(String),
    /// Reads committed records. The response is [`KafkaRead`](super::OpResponse::KafkaRead).
    Read {
        /// The partition to read.
        at: PartitionName,
        /// The first offset to return.
        from: u64,
        /// The client that reads.
        reader: Reader,
    },
    /// Reads a partition from offset 0 after all faults and writes have ended. It waits for a
    /// limited time until no transaction is open and compaction has finished.
    FinalRead {
        /// The partition to read.
        at: PartitionName,
        /// The client that reads.
        reader: Reader,
    },
    /// Leases committed records for the share group. The response is
    /// [`KafkaRead`](super::OpResponse::KafkaRead).
    ShareFetch(PartitionName),
    /// Accepts the leased records at these offsets.
    ShareAccept(PartitionName, Vec<u64>),
    /// Waits for a limited time until the share group has no lag, after all faults and writes have
    /// ended.
    ShareDrain,
}

impl KafkaCall {
    /// Returns the kind of operation, for reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Init(_) => "kafka-init",
            Self::Produce { .. } => "kafka-produce",
            Self::CommitOffsets { .. } => "kafka-commit-offsets",
            Self::Commit(_) => "kafka-commit",
            Self::Abort(_) => "kafka-abort",
            Self::FetchOffsets(_) | Self::FinalOffsets(_) => "kafka-fetch-offsets",
            Self::Read { reader: Reader::Kafka, .. } => "kafka-read",
            Self::Read { reader: Reader::Replica, .. } => "kafka-replica-read",
            Self::Read { reader: Reader::Native, .. } => "kafka-native-read",
            Self::FinalRead { .. } => "kafka-final-read",
            Self::ShareFetch(_) => "kafka-share-fetch",
            Self::ShareAccept(..) => "kafka-share-accept",
            Self::ShareDrain => "kafka-share-drain",
        }
    }
}

/// A kind of consumer that reads committed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reader {
    /// A Kafka consumer, which drops aborted records itself.
    Kafka,
    /// A Kafka consumer that fetches from the replica in its rack, at offsets that it has reached.
    Replica,
    /// The Rust client, for which the node drops them.
    Native,
}

/// A record of a Kafka transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KafkaRecord {
    /// The transaction's number.
    pub transaction: u64,
    /// The record's number within its transaction.
    pub index: u32,
    /// The key.
    pub key: u32,
    /// The size of the value; `None` for a tombstone.
    pub value_bytes: Option<u32>,
    /// In a pipeline's output, the partition and offset of the record of [`INPUT`] that it copies.
    pub source: Option<(u32, u64)>,
}

/// The result of reading committed records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaRead {
    /// The records with their offsets; `None` for a record that the workload cannot have written.
    pub records: Vec<(u64, Option<KafkaRecord>)>,
    /// The offset at which to continue.
    pub next: u64,
    /// The partition's high watermark.
    pub high_watermark: u64,
}

impl KafkaRead {
    /// Returns the offset of the first record that a later record of its key supersedes.
    pub fn first_superseded(&self) -> Option<u64> {
        let mut later_keys = BTreeSet::new();
        let mut first = None;
        for (offset, record) in self.records.iter().rev() {
            if record.is_some_and(|record| !later_keys.insert(record.key)) {
                first = Some(*offset);
            }
        }
        first
    }
}
