//! The table of request types (verbs), and request counters by protocol, verb and outcome.
//!
//! A request is counted once, when it completes. A request with several items (partitions,
//! receipts) has the outcome of its first failed item.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_access::{Kind, Right};
use kontiki_base::Kind as ErrorKind;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use crate::session::Protocol;

macro_rules! verbs {
    ($($verb:ident $name:literal [$($right:ident $kind:ident)?] [$($changed:literal)?],)*) => {
        /// The type of a client request.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Verb { $($verb,)* }

        #[cfg(test)]
        impl Verb {
            pub(crate) const ALL: &[Self] = &[$(Self::$verb,)*];
        }

        /// The name of each request type in metrics and logs, indexed by [`Verb`].
        const VERBS: &[&str] = &[$($name,)*];

        /// The permissions that each request type requires, indexed by [`Verb`].
        const RIGHTS: &[&[(Right, Kind)]] = &[$(&[$((Right::$right, Kind::$kind))?],)*];

        /// The kind of object that each request type changes, indexed by [`Verb`].
        const CHANGES: &[&[&str]] = &[$(&[$($changed)?],)*];
    };
}

// Each request type lists the permission that it requires on the object that it names. List
// requests require none: their results are filtered to what the client may see. The last column is
// the kind of object that the request changes, as the audit log names it. Requests without one are
// audited only when denied.
verbs! {
    CreateTopic "create_topic" [Create Topic] ["topic"],
    AddPartitions "add_partitions" [Alter Topic] ["topic"],
    AlterTopic "alter_topic" [Alter Topic] ["topic"],
    DeleteTopic "delete_topic" [Delete Topic] ["topic"],
    DescribeTopic "describe_topic" [Describe Topic] [],
    ListTopics "list_topics" [] [],
    Metadata "metadata" [] [],
    Produce "produce" [Write Topic] [],
    Fetch "fetch" [Read Topic] [],
    GetRecords "get_records" [Read Topic] [],
    ListRecords "list_records" [Read Topic] [],
    FindMessage "find_message" [] [],
    DescribeProcessing "describe_processing" [Describe Queue] [],
    OpenReader "open_reader" [] [],
    ListOffsets "list_offsets" [Describe Topic] [],
    DeleteRecords "delete_records" [Delete Topic] ["topic"],
    SkipDamagedRecords "skip_damaged_records" [Delete Topic] ["topic"],
    InitProducer "init_producer" [] [],
    DescribeProducers "describe_producers" [Read Topic] [],
    Subscribe "subscribe" [Read Subscription] [],
    CreateSubscription "create_subscription" [Create Subscription] ["subscription"],
    DeleteSubscription "delete_subscription" [Delete Subscription] ["subscription"],
    ListSubscriptions "list_subscriptions" [] [],
    CreateFeed "create_feed" [Create Subscription] ["subscription"],
    SetFeedLabel "set_feed_label" [Alter Subscription] ["subscription"],
    SetFeedFilter "set_feed_filter" [Alter Subscription] ["subscription"],
    SetFeedOwner "set_feed_owner" [Alter Subscription] ["subscription"],
    SkipFeedRecord "skip_feed_record" [Alter Subscription] ["subscription"],
    DescribeFeed "describe_feed" [Describe Subscription] [],
    ListFeeds "list_feeds" [] [],
    RegisterSchema "register_schema" [Write Subject] ["subject"],
    CheckSchema "check_schema" [Read Subject] [],
    LookupSchema "lookup_schema" [Read Subject] [],
    GetSchema "get_schema" [] [],
    GetSchemaVersion "get_schema_version" [Read Subject] [],
    ListSchemaVersions "list_schema_versions" [Describe Subject] [],
    ListSchemaReferrers "list_schema_referrers" [Describe Subject] [],
    ListSubjects "list_subjects" [] [],
    ListSchemas "list_schemas" [] [],
    DeleteSchemas "delete_schemas" [Delete Subject] ["subject"],
    GetSubjectConfig "get_subject_config" [Describe Subject] [],
    AlterSubjectConfig "alter_subject_config" [Alter Subject] ["subject"],
    GetRegistryConfig "get_registry_config" [] [],
    AlterRegistryConfig "alter_registry_config" [Alter Cluster] ["cluster"],
    ListConverters "list_converters" [Describe Subject] [],
    SetConverter "set_converter" [Alter Subject] ["subject"],
    DeleteConverter "delete_converter" [Alter Subject] ["subject"],
    JoinGroup "join_group" [Read Group] [],
    CommitOffsets "commit_offsets" [Read Group] [],
    FetchOffsets "fetch_offsets" [Describe Group] [],
    ShareFetch "share_fetch" [Read Group] [],
    ShareAcknowledge "share_acknowledge" [Read Group] [],
    ResetOffsets "reset_offsets" [Alter Group] ["group"],
    DescribeGroup "describe_group" [Describe Group] [],
    ListGroups "list_groups" [] [],
    AlterGroupConfigs "alter_group_configs" [Alter Group] ["group"],
    DeleteGroup "delete_group" [Delete Group] ["group"],
    CreateQueue "create_queue" [Create Queue] ["queue"],
    AlterQueue "alter_queue" [Alter Queue] ["queue"],
    DeleteQueue "delete_queue" [Delete Queue] ["queue"],
    DescribeQueue "describe_queue" [Describe Queue] [],
    ListQueues "list_queues" [] [],
    PurgeQueue "purge_queue" [Delete Queue] ["queue"],
    Send "send" [Write Queue] [],
    Receive "receive" [Read Queue] [],
    Settle "settle" [Read Queue] [],
    Peek "peek" [Browse Queue] [],
    ScanQueue "scan_queue" [Browse Queue] [],
    SummarizeQueue "summarize_queue" [Browse Queue] [],
    DeleteMessages "delete_messages" [Delete Queue] ["queue"],
    SkipDamagedMessages "skip_damaged_messages" [Delete Queue] ["queue"],
    Redrive "redrive" [Read Queue] ["queue"],
    ListRedrives "list_redrives" [Describe Queue] [],
    CancelRedrive "cancel_redrive" [Read Queue] ["queue"],
    CreateExchange "create_exchange" [Create Exchange] ["exchange"],
    AlterExchange "alter_exchange" [Alter Exchange] ["exchange"],
    SetParameter "set_parameter" [] ["parameter"],
    ClearParameter "clear_parameter" [] ["parameter"],
    DeleteExchange "delete_exchange" [Delete Exchange] ["exchange"],
    DescribeExchange "describe_exchange" [Describe Exchange] [],
    ListExchanges "list_exchanges" [] [],
    Bind "bind" [Read Exchange] ["exchange"],
    Unbind "unbind" [Read Exchange] ["exchange"],
    ListBindings "list_bindings" [] [],
    PreviewRoute "preview_route" [Describe Exchange] [],
    Publish "publish" [Write Exchange] [],
    Request "request" [Write Queue] [],
    Reply "reply" [] [],
    CommitUnit "commit_unit" [Write Transaction] [],
    PrepareUnit "prepare_unit" [Alter Transaction] [],
    DecideTransaction "decide_transaction" [Alter Transaction] ["transaction"],
    DescribeTransaction "describe_transaction" [Describe Transaction] [],
    ListTransactions "list_transactions" [] [],
    InitTransactions "init_transactions" [Write Transaction] [],
    AddToTransaction "add_to_transaction" [Write Transaction] [],
    CommitTransactionalOffsets "commit_transactional_offsets" [Write Transaction] [],
    EndTransaction "end_transaction" [Write Transaction] [],
    CreateEventStore "create_event_store" [Create Topic] ["topic"],
    AppendEvents "append_events" [Write Topic] [],
    ReadEvents "read_events" [Read Topic] [],
    SubscribeEvents "subscribe_events" [Read Topic] [],
    PollEvents "poll_events" [Read Topic] [],
    DescribeStream "describe_stream" [Read Topic] [],
    AlterStream "alter_stream" [Alter Topic] ["topic"],
    DeleteStream "delete_stream" [Alter Topic] ["topic"],
    DescribeCluster "describe_cluster" [Describe Cluster] [],
    AlterBrokerConfigs "alter_configs" [Alter Cluster] ["cluster"],
    AddNode "add_node" [Alter Cluster] ["cluster"],
    RemoveNode "remove_node" [Alter Cluster] ["cluster"],
    KeepNode "keep_node" [Alter Cluster] ["cluster"],
    MoveShard "move_shard" [Alter Cluster] ["cluster"],
    TransferLeadership "transfer_leadership" [Alter Cluster] ["cluster"],
    SetAutopilot "set_autopilot" [Alter Cluster] ["cluster"],
    AddShards "add_shards" [Alter Cluster] ["cluster"],
    Rebalance "rebalance" [Alter Cluster] ["cluster"],
    MovePartition "move_partition" [Alter Cluster] ["cluster"],
    CancelPartitionMoves "cancel_partition_moves" [Alter Cluster] ["cluster"],
    RebalancePartitions "rebalance_partitions" [Alter Cluster] ["cluster"],
    RaiseFeatureLevel "raise_feature_level" [Alter Cluster] ["cluster"],
    // A backup changes nothing, but is audited like a change because it exposes all data.
    BeginBackup "begin_backup" [Read Cluster] ["cluster"],
    KeepBackup "keep_backup" [Read Cluster] [],
    ReadBackup "read_backup" [Read Cluster] [],
    EndBackup "end_backup" [Read Cluster] [],
    RecordBackup "record_backup" [Read Cluster] ["cluster"],
    BeginRestore "begin_restore" [Alter Cluster] ["cluster"],
    RestorePart "restore_part" [Alter Cluster] ["cluster"],
    FinishRestore "finish_restore" [Alter Cluster] ["cluster"],
    ReadBackupSecrets "read_backup_secrets" [Alter Access] ["cluster"],
    DescribeStandby "describe_standby" [Describe Cluster] [],
    FollowBackup "follow_backup" [Alter Cluster] ["cluster"],
    ReplaceRange "replace_range" [Alter Cluster] [],
    CompleteBackup "complete_backup" [Alter Cluster] ["cluster"],
    SwitchPrimary "switch_primary" [Alter Cluster] ["cluster"],
    DescribeGrace "describe_grace" [] [],
    EndGrace "end_grace" [Alter Cluster] ["cluster"],
    EndTopicGrace "end_topic_grace" [Alter Topic] ["topic"],
    EndQueueGrace "end_queue_grace" [Alter Queue] ["queue"],
    DeliverExpired "deliver_expired" [Alter Queue] ["queue"],
    SyncMirror "sync_mirror" [Alter Topic] ["topic"],
    ListMirrors "list_mirrors" [] [],
    AppendMirror "append_mirror" [Write Topic] [],
    CopyOffsets "copy_offsets" [Alter Group] [],
    PromoteMirror "promote_mirror" [Alter Topic] ["topic"],
    ListConnections "list_connections" [] [],
    CloseConnection "close_connection" [Alter Cluster] ["connection"],
    WhoAmI "who_am_i" [] [],
    CreateUser "create_user" [Alter Access] ["user"],
    AlterUser "alter_user" [Alter Access] ["user"],
    DeleteUser "delete_user" [Alter Access] ["user"],
    ListUsers "list_users" [Describe Access] [],
    CreateAccessKey "create_access_key" [Alter Access] ["user"],
    DeleteAccessKey "delete_access_key" [Alter Access] ["user"],
    CreateRole "create_role" [Alter Access] ["role"],
    DeleteRole "delete_role" [Alter Access] ["role"],
    ListRoles "list_roles" [Describe Access] [],
    AddRule "add_rule" [Alter Access] ["rule"],
    DeleteRule "delete_rule" [Alter Access] ["rule"],
    ReadDefinitions "read_definitions" [Alter Access] [],
    ListRules "list_rules" [Describe Access] [],
    Overview "overview" [] [],
    Activity "activity" [] [],
    Diagnose "diagnose" [] [],
}

impl Verb {
    pub(crate) fn name(self) -> &'static str {
        VERBS[self as usize]
    }

    /// Returns the permission that this request type requires on the resource it names; `None` if
    /// any client is allowed.
    pub(crate) fn permission(self) -> Option<(Right, Kind)> {
        RIGHTS[self as usize].first().copied()
    }

    /// Whether the request is refused on a standby and during a restore, where it would find an
    /// empty cluster. Nodes and users can still be administered there.
    pub(crate) fn needs_data(self) -> bool {
        match self.permission() {
            Some((_, Kind::Cluster | Kind::Access)) => {
                matches!(self, Self::BeginBackup | Self::MovePartition | Self::RebalancePartitions)
            }
            Some(_) => true,
            None => !matches!(
                self,
                Self::Metadata | Self::ListConnections | Self::WhoAmI | Self::Diagnose
            ),
        }
    }

    /// Whether the request helps an operator to repair the node or shard that an upgrade waits for.
    pub(crate) fn works_below_floor(self) -> bool {
        let is_query = matches!(self, Self::DescribeCluster | Self::Metadata | Self::WhoAmI);
        is_query
            || matches!(self, Self::AddNode | Self::RemoveNode | Self::KeepNode | Self::MoveShard)
    }

    /// Returns the kind of object that the request changes; `None` for reads and message traffic.
    pub(crate) fn changed_kind(self) -> Option<&'static str> {
        CHANGES[self as usize].first().copied()
    }
}

/// Number of outcomes: success, and each error kind.
const OUTCOMES: usize = 1 + ErrorKind::ALL.len();

/// One protocol's request counters, by request type and outcome. Preallocated, so counting is one
/// atomic add.
#[derive(Debug)]
struct ProtocolCounters([[AtomicU64; OUTCOMES]; VERBS.len()]);

/// The request counters of all protocols.
#[derive(Debug)]
pub(crate) struct RequestCounters([ProtocolCounters; Protocol::ALL.len()]);

impl Default for RequestCounters {
    fn default() -> Self {
        let verb = || std::array::from_fn(|_| AtomicU64::new(0));
        Self(std::array::from_fn(|_| ProtocolCounters(std::array::from_fn(|_| verb()))))
    }
}

impl RequestCounters {
    pub(crate) fn add(&self, protocol: Protocol, verb: Verb, failure: Option<ErrorKind>) {
        let outcome = failure.map_or(0, |kind| kind.number() as usize);
        self.0[protocol as usize].0[verb as usize][outcome].fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the request types that carry most of a protocol's messages.
fn message_verbs(protocol: Protocol) -> &'static [Verb] {
    use Verb::{AppendEvents, CommitUnit, Fetch, Produce, Publish, Receive, Send, Settle};
    match protocol {
        Protocol::Grpc => {
            &[Produce, Fetch, Send, Receive, Settle, Publish, CommitUnit, AppendEvents]
        }
        Protocol::Kafka => &[Produce, Fetch],
        Protocol::Sqs => &[Send, Receive, Settle, Publish],
        Protocol::Amqp => &[Publish, Settle],
        Protocol::Kurrent => &[AppendEvents],
        Protocol::Http | Protocol::Registry => &[],
    }
}

/// Exports every outcome of the [`message_verbs`] and of the request types that were used, so that
/// a rate includes the first failures. All combinations would be about 14,000 series.
#[derive(Debug)]
pub(crate) struct RequestCollector(pub(crate) Arc<RequestCounters>);

impl Collector for RequestCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let help = "Client requests completed by this node, by protocol, verb and outcome";
        let name = "broker_requests";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (protocol, table) in Protocol::ALL.iter().zip(&self.0.0) {
            for (verb, outcomes) in VERBS.iter().zip(&table.0) {
                let is_used = outcomes.iter().any(|count| count.load(Ordering::Relaxed) > 0);
                if !is_used && !message_verbs(*protocol).iter().any(|it| it.name() == *verb) {
                    continue;
                }
                for (number, count) in (0_u32..).zip(outcomes) {
                    let count = count.load(Ordering::Relaxed);
                    let outcome =
                        if number == 0 { "ok" } else { ErrorKind::from_number(number).name() };
                    let labels =
                        [("protocol", protocol.name()), ("verb", verb), ("outcome", outcome)];
                    ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn completed_requests_are_exported_with_their_outcome() {
        let counters = Arc::new(RequestCounters::default());
        counters.add(Protocol::Grpc, Verb::Send, None);
        counters.add(Protocol::Grpc, Verb::Send, None);
        counters.add(Protocol::Grpc, Verb::RaiseFeatureLevel, Some(ErrorKind::Internal));
        let mut registry = Registry::default();
        registry.register_collector(Box::new(RequestCollector(counters)));
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("encodable");
        let (zeros, samples): (Vec<&str>, Vec<&str>) =
            text.lines().filter(|line| !line.starts_with('#')).partition(|it| it.ends_with(" 0"));
        let head = "broker_requests_total{protocol=\"grpc\",verb=";
        let sent = format!("{head}\"send\",outcome=\"ok\"}} 2");
        let raised = format!("{head}\"raise_feature_level\",outcome=\"internal\"}} 1");
        assert_eq!(samples, [sent, raised]);
        for verb in ["produce", "raise_feature_level"] {
            let denied = format!("{head}{verb:?},outcome=\"denied\"}} 0");
            assert!(zeros.contains(&denied.as_str()), "{denied}");
        }
        assert!(zeros.len() < 250, "{} series", zeros.len());
    }
}
