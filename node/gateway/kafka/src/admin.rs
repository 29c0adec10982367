//! The admin APIs, one file per API.
//!
//! | module | contents |
//! |---|---|
//! | `acls` | the three ACL APIs, and the wire form of ACLs |
//! | `scram`, `quotas` | the APIs that describe and alter SCRAM credentials and client quotas |
//! | `configs` | topic, group and broker configs, under their Kafka names |
//! | `placement` | validation of replication factors and replica assignments |

mod acls;
mod configs;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_quorum;
mod elect_leaders;
mod list_reassignments;
mod log_dirs;
mod placement;
mod producers;
mod quotas;
mod reassign;
mod scram;
mod topic_partitions;
pub(crate) mod update_features;

pub use self::configs::mirror::mirror_spec;
pub use self::configs::stored::check_stored_config;

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::{Code, Error, Kind, Session};

use crate::api::ApiEntry;
use crate::data::metadata::topic_code;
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
    ApiEntry::of::<describe_quorum::DescribeQuorum>(),
    ApiEntry::of::<update_features::UpdateFeatures>(),
    ApiEntry::of::<acls::create::CreateAcls>(),
    ApiEntry::of::<acls::describe::DescribeAcls>(),
    ApiEntry::of::<acls::delete::DeleteAcls>(),
    ApiEntry::of::<scram::DescribeUserScramCredentials>(),
    ApiEntry::of::<scram::AlterUserScramCredentials>(),
    ApiEntry::of::<quotas::DescribeClientQuotas>(),
    ApiEntry::of::<quotas::AlterClientQuotas>(),
];

/// Maximum number of ACLs, filters, credentials or quotas in one request, as in Kafka.
const ITEMS_MAX: usize = 10_000;
/// Maximum number of topics that one request changes concurrently, so that they share commits.
const CONCURRENCY_MAX: usize = 8;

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

    fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ResponseError::InvalidRequest, message)
    }

    /// Converts a broker error. `resource` is the kind of resource that the error concerns.
    fn of(error: &Error, resource: ResourceKind) -> Self {
        let code = if error.kind == Kind::Throttled && error.code.is_state_machine_code() {
            // A cluster limit, such as on the number of topics, does not pass with time. So return
            // an error that clients do not retry.
            ResponseError::PolicyViolation
        } else if error.code == Code::ACCESS_DISABLED {
            ResponseError::SecurityDisabled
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

    /// Reports an unknown topic as invalid if no topic can have its name.
    fn for_name(self, name: &str) -> Self {
        Self { code: topic_code(self.code, name), ..self }
    }

    /// The error of a topic that a request lists more than once.
    fn duplicate_topic() -> Self {
        Self::invalid_request("the request lists the topic more than once")
    }

    /// Converts a broker error that concerns the cluster.
    fn of_cluster(error: Error) -> Self {
        Self::of(&error, ResourceKind::Cluster)
    }
}

/// Checks that the client may alter the cluster, for a request that may turn out to change nothing.
/// A denial is audited under `verb`.
fn authorize_cluster_change(session: &Session, verb: &'static str) -> Result<(), AdminError> {
    let permitted = session.client().may(Right::Alter, ResourceKind::Cluster, "");
    if permitted.as_ref().is_err_and(|error| error.kind == Kind::Denied) {
        session.audit_denial(verb, ResourceKind::Cluster.name(), "");
    }
    permitted.map_err(AdminError::of_cluster)
}

/// Returns the first item of each key, and whether the key is repeated. Kafka has one result for
/// such a key.
fn distinct<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<(T, bool)> {
    let mut counts: BTreeMap<K, usize> = BTreeMap::new();
    for item in &items {
        *counts.entry(key(item)).or_default() += 1;
    }
    let first = |item: T| counts.remove(&key(&item)).map(|count| (item, count > 1));
    items.into_iter().filter_map(first).collect()
}

/// Checks the number of items in a request against [`ITEMS_MAX`].
fn check_items(count: usize) -> Result<(), AdminError> {
    if count <= ITEMS_MAX {
        return Ok(());
    }
    let reason = format!("the request has {count} items: send at most {ITEMS_MAX} at a time");
    Err(AdminError::new(ResponseError::PolicyViolation, reason))
}

/// Returns the error code and error message fields of a response.
fn error_fields<T>(outcome: &Result<T, AdminError>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(_) => (0, None),
        Err(error) => (error.code.code(), Some(text(error.message.clone()))),
    }
}
