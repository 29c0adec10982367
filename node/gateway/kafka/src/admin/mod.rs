//! The admin APIs, one file per API.
//!
//! | module | contents |
//! |---|---|
//! | `configs` | topic and broker configs, under their Kafka names |
//! | `transactions` | the transaction APIs, which report that transactions are not supported |
//! | `placement` | validation of replication factors and replica assignments |

mod configs;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod elect_leaders;
mod list_reassignments;
mod log_dirs;
mod placing;
mod producers;
mod reassign;
mod topic_partitions;
mod transactions;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::{Error, Kind};

use crate::api::Row;
use crate::error;
use crate::groups::text;

/// The admin APIs.
pub(crate) const APIS: &[Row] = &[
    Row::of::<create_topics::CreateTopics>(),
    Row::of::<delete_topics::DeleteTopics>(),
    Row::of::<create_partitions::CreatePartitions>(),
    Row::of::<delete_records::DeleteRecords>(),
    Row::of::<configs::describe::DescribeConfigs>(),
    Row::of::<configs::alter::AlterConfigs>(),
    Row::of::<configs::alter_some::IncrementalAlterConfigs>(),
    Row::of::<configs::list::ListConfigResources>(),
    Row::of::<describe_cluster::DescribeCluster>(),
    Row::of::<topic_partitions::DescribeTopicPartitions>(),
    Row::of::<log_dirs::DescribeLogDirs>(),
    Row::of::<elect_leaders::ElectLeaders>(),
    Row::of::<reassign::AlterPartitionReassignments>(),
    Row::of::<list_reassignments::ListPartitionReassignments>(),
    Row::of::<producers::DescribeProducers>(),
    Row::of::<transactions::list::ListTransactions>(),
    Row::of::<transactions::describe::DescribeTransactions>(),
    Row::of::<transactions::add_partitions::AddPartitionsToTxn>(),
    Row::of::<transactions::add_offsets::AddOffsetsToTxn>(),
    Row::of::<transactions::end::EndTxn>(),
    Row::of::<transactions::commit_offsets::TxnOffsetCommit>(),
];

/// The error of a failed admin operation.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Refusal {
    /// The Kafka error code.
    code: ResponseError,
    /// The error message.
    why: String,
}

impl Refusal {
    fn new(code: ResponseError, why: impl Into<String>) -> Self {
        Self { code, why: why.into() }
    }

    /// Converts a broker error. `thing` is the kind of resource that the error concerns.
    fn of(error: &Error, thing: Thing) -> Self {
        let code = if error.kind == Kind::Throttled && error.code.is_of_a_state_machine() {
            // A limit that retrying cannot overcome.
            ResponseError::PolicyViolation
        } else if error.kind == Kind::Conflict {
            ResponseError::InvalidRequest
        } else {
            error::code(error, thing)
        };
        Self::new(code, error.to_string())
    }

    /// Converts a broker error that concerns a topic.
    fn of_topic(error: Error) -> Self {
        Self::of(&error, Thing::Topic)
    }

    /// Converts a broker error that concerns the cluster.
    fn of_cluster(error: Error) -> Self {
        Self::of(&error, Thing::Cluster)
    }
}

/// Returns the error code and error message fields of a response.
fn told<T>(outcome: &Result<T, Refusal>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(_) => (0, None),
        Err(refusal) => (refusal.code.code(), Some(text(refusal.why.clone()))),
    }
}
