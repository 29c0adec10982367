//! The types of `kontiki_client::latest` that differ from those of `v1`. Frozen: do not edit.

use std::collections::HashMap;

use bytes::Bytes;
use kontiki_client::v1::*;

fields!(ReadBackupRequest {
    backup_id: Bytes,
    shard: u32,
    node_id: u32,
    after: Bytes,
    known: Vec<KnownRange>,
    secrets: bool,
});
fields!(BackupPart {
    rows: Vec<BackupRow>,
    crc: u32,
    last: bool,
    digest: Bytes,
    unchanged: Option<u32>,
});
fields!(FetchRequest {
    partitions: Vec<FetchPartition>,
    min_bytes: u32,
    max_bytes: u32,
    max_wait_ms: u32,
    format: i32,
    routing: i32,
    isolation: i32,
    conversion: Option<Conversion>,
});
fields!(FetchStreamRequest {
    format: i32,
    isolation: i32,
    conversion: Option<Conversion>,
    request: Option<fetch_stream_request::Request>,
});
fields!(fetch_stream_request::Open { partition: Option<FetchPartition> });
fields!(fetch_stream_request::Close { topic: String, partition: u32 });
fields!(fetch_stream_request::Credit { bytes: u32 });
variants!(fetch_stream_request::Request {
    Open(fetch_stream_request::Open),
    Close(fetch_stream_request::Close),
    Credit(fetch_stream_request::Credit),
});
fields!(ListOffsetsRequest {
    queries: Vec<list_offsets_request::Query>,
    routing: i32,
    isolation: i32,
});
fields!(list_offsets_request::Query {
    topic: String,
    partition: u32,
    last_records: u64,
    before_offset: u64,
    at: Option<list_offsets_request::query::At>,
});
variants!(list_offsets_request::query::At { Earliest(bool), Latest(bool), TimestampMs(i64) });
fields!(SubscribeRequest {
    subscribe: Option<subscribe_request::Subscription>,
    credit: u32,
    acknowledged: Vec<SubscriptionPosition>,
    conversion: Option<Conversion>,
});
fields!(subscribe_request::Subscription {
    pattern: String,
    syntax: i32,
    filter: Option<ContentFilter>,
    from: Option<StartAt>,
    subscription: String,
    takeover: bool,
    reset: bool,
    positions: Vec<SubscriptionPosition>,
});
fields!(DescribeQueueResponse {
    queue: String,
    queue_id: u64,
    settings: HashMap<String, String>,
    settings_version: u64,
    created_ms: i64,
    available: u64,
    leased: u64,
    scheduled: u64,
    moving: u64,
    bytes: u64,
    oldest_ms: i64,
    sent_total: u64,
    delivered_total: u64,
    acknowledged_total: u64,
    leases_ended_total: u64,
    dropped_total: u64,
    moved_total: u64,
    purged_total: u64,
    duplicates_total: u64,
    consumers: u32,
    active_consumer: String,
    breaker: i32,
    counted_messages: Option<u64>,
    counted_bytes: Option<u64>,
});
fields!(ReceiveRequest {
    queue: String,
    max_messages: u32,
    lease_ms: u64,
    wait_ms: u32,
    consumer: String,
    priority: i32,
    conversion: Option<Conversion>,
});
fields!(ReceiveAttemptRequest { receive: Option<ReceiveRequest>, attempt_id: String });
fields!(StreamingReceiveRequest {
    queue: String,
    lease_ms: u64,
    credit: u32,
    settlements: Vec<Settlement>,
    consumer: String,
    priority: i32,
    conversion: Option<Conversion>,
});
fields!(PeekRequest {
    queue: String,
    from: u64,
    max_messages: u32,
    conversion: Option<Conversion>,
});
fields!(PartitionDescription {
    info: Option<PartitionInfo>,
    log_start_offset: u64,
    high_watermark: u64,
    bytes: u64,
    known: bool,
    last_stable_offset: Option<u64>,
});
fields!(DescribeTopicResponse {
    topic: String,
    topic_id: u64,
    settings: HashMap<String, String>,
    partitions: Vec<PartitionDescription>,
    is_queue: bool,
});
fields!(Rule {
    deny: bool,
    rights: Vec<i32>,
    kind: i32,
    name: String,
    prefix: bool,
    who: Option<rule::Who>,
});
variants!(rule::Who { User(String), Role(String) });
fields!(AddRuleRequest { rule: Option<Rule>, resource_kind: i32 });
fields!(ListRulesResponse { rules: Vec<list_rules_response::Numbered> });
fields!(list_rules_response::Numbered {
    rule_id: u64,
    rule: Option<Rule>,
    created_ms: i64,
    resource_kind: Option<i32>,
});
variants!(Right { Unspecified, Read, Write, Create, Alter, Delete, Describe, All, Browse });
fields!(NodeDescription {
    node_id: u32,
    client_address: String,
    peer_address: String,
    state: i32,
    replicas: u32,
    leaders: u32,
    reachable: bool,
    clock_offset_ms: Option<i64>,
    unreachable_since_ms: Option<i64>,
    version: String,
    disk_free_bytes: u64,
    disk_total_bytes: u64,
    encryption_key_id: String,
    volume_encrypted: bool,
});
fields!(ReplicaDescription { node_id: u32, state: i32, behind_entries: u64, halted: bool });
fields!(ShardHealth {
    has_quorum: bool,
    at_risk: bool,
    under_replicated: bool,
    replicas_wanted: u32,
    replicas: Vec<ReplicaDescription>,
    copies: Vec<ReplicaCopy>,
});
fields!(ShardDescription {
    shard: u32,
    leader: u32,
    term: u64,
    voters: Vec<u32>,
    moving: Vec<u32>,
    partitions: u32,
    health: Option<ShardHealth>,
    size_bytes: Option<u64>,
    pinned: bool,
});
fields!(DescribeClusterResponse {
    cluster_id: String,
    feature_level: u32,
    nodes: Vec<NodeDescription>,
    shards: Vec<ShardDescription>,
    answered_by: u32,
    version: String,
    health: Option<ClusterHealth>,
    autopilot: i32,
    moves: Vec<ShardMove>,
});
fields!(DescribeGroupResponse { members: Vec<GroupMember> });
fields!(GroupLag { copied: Option<bool> });
fields!(BeginBackupResponse { shards: Vec<BackupShard>, fenced_ms: Option<i64> });
fields!(PartitionRecords { topic: String, partition: u32, data: Option<partition_records::Data> });
variants!(partition_records::Data { RecordsByKey(RecordSet) });
fields!(ProduceResult { expected_sequence: Option<u32>, record_indexes: Vec<u32> });
fields!(DescribeQueueResponse { held: u64, owner: String });
fields!(DescribeTopicResponse { owner: String });
fields!(list_queues_response::Counts { held: u64 });
fields!(StreamingReceiveRequest { withdraw_credit: u32 });
fields!(StreamingReceiveResponse { withdrawn_credit: Option<u32> });
fields!(UnitWriteResult { partitions: Vec<ProduceResult> });
fields!(UserDescription { origin: i32 });
fields!(AddRuleResponse { warning: String });
