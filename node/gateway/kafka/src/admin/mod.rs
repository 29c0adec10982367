//! The admin APIs, one file per API.
//!
//! | module | contents |
//! |---|---|
//! | `configs` | topic and broker configs, under their Kafka names |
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
mod placement;
mod producers;
mod reassign;
mod topic_partitions;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::{Error, Kind};

use crate::api::ApiEntry;
use crate::error;
use crate::groups::text;

/// The admin APIs.
pub(crate) const APIS: &[ApiEntry] = &[
    ApiEntry::of::<create_topics::CreateTopics>(),
    ApiEntry::of::<delete_topics::DeleteTopics>(),
    ApiEntry::of::<create_partitions::CreatePartitions>(),
    ApiEntry::of::<delete_records::DeleteRecords>(),
    ApiEntry::of::<configs::describe::DescribeConfigs>(),
    ApiEntry::of::<configs::alter::AlterConfigs>(),
    ApiEntry::of::<configs::incremental_alter::IncrementalAlterConfigs>(),
    ApiEntry::of::<configs::list::ListConfigResources>(),
    ApiEntry::of::<describe_cluster::DescribeCluster>(),
    ApiEntry::of::<topic_partitions::DescribeTopicPartitions>(),
    ApiEntry::of::<log_dirs::DescribeLogDirs>(),
    ApiEntry::of::<elect_leaders::ElectLeaders>(),
    ApiEntry::of::<reassign::AlterPartitionReassignments>(),
    ApiEntry::of::<list_reassignments::ListPartitionReassignments>(),
    ApiEntry::of::<producers::DescribeProducers>(),
];

/// The error of a failed admin operation.
#[derive(Debug, Clone, PartialEq, Eq)]
struct AdminError {
    /// The Kafka error code.
    code: ResponseError,
    /// The error message.
    message: String,
}

impl AdminError {
    fn new(code: ResponseError, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Converts a broker error. `resource` is the kind of resource that the error concerns.
    fn of(error: &Error, resource: ResourceKind) -> Self {
        let code = if error.kind == Kind::Throttled && error.code.is_state_machine_code() {
            // A cluster limit, such as on the number of topics, does not pass with time. So return
            // an error that clients do not retry.
            ResponseError::PolicyViolation
        } else if error.kind == Kind::Conflict {
            ResponseError::InvalidRequest
        } else {
            error::code(error, resource)
        };
        Self::new(code, error.to_string())
    }

    /// Converts a broker error that concerns a topic.
    fn of_topic(error: Error) -> Self {
        Self::of(&error, ResourceKind::Topic)
    }

    /// Converts a broker error that concerns the cluster.
    fn of_cluster(error: Error) -> Self {
        Self::of(&error, ResourceKind::Cluster)
    }
}

/// Returns the error code and error message fields of a response.
fn error_fields<T>(outcome: &Result<T, AdminError>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(_) => (0, None),
        Err(error) => (error.code.code(), Some(text(error.message.clone()))),
    }
}
