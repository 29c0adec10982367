//! Every message and enum of `kontiki_client::v1` in this release. Frozen: do not edit.

use std::collections::HashMap;

use bytes::Bytes;
use kontiki_client::v1::*;

literal!(BeginBackupRequest { ..Default::default() });
literal!(BeginBackupResponse {
    backup_id: Bytes,
    cluster_id: String,
    time_ms: i64,
    feature_level: u32,
    version: String,
    paused_ms: u32,
    shards: Vec<BackupShard>,
    ..Default::default()
});
literal!(BackupShard { shard: u32, node_id: u32, ..Default::default() });
literal!(KeepBackupRequest { backup_id: Bytes, node_ids: Vec<u32>, ..Default::default() });
literal!(KeepBackupResponse { ..Default::default() });
literal!(EndBackupRequest { backup_id: Bytes, node_ids: Vec<u32>, ..Default::default() });
literal!(EndBackupResponse { ..Default::default() });
literal!(ReadBackupRequest {
    backup_id: Bytes,
    shard: u32,
    node_id: u32,
    after: Bytes,
    ..Default::default()
});
literal!(BackupPart { rows: Vec<BackupRow>, crc: u32, last: bool, ..Default::default() });
literal!(BackupRow { key: Bytes, value: Bytes, payload: Option<Bytes>, ..Default::default() });
literal!(BeginRestoreRequest {
    backup_id: Bytes,
    shard_count: u32,
    feature_level: u32,
    ..Default::default()
});
literal!(BeginRestoreResponse { shards: Vec<RestoredShard>, ..Default::default() });
literal!(RestoredShard { shard: u32, parts: u64, finished: bool, ..Default::default() });
literal!(RestorePartRequest {
    backup_id: Bytes,
    shard: u32,
    part: u64,
    rows: Vec<BackupRow>,
    crc: u32,
    ..Default::default()
});
literal!(RestorePartResponse { parts: u64, ..Default::default() });
literal!(FinishRestoreRequest {
    backup_id: Bytes,
    shards: Vec<RestoredShard>,
    ..Default::default()
});
literal!(FinishRestoreResponse { ..Default::default() });
literal!(LeaderHint { node_id: u32, address: String, ..Default::default() });
literal!(Error {
    kind: i32,
    code: u32,
    message: String,
    leader: Option<LeaderHint>,
    retry_after_ms: u32,
    ..Default::default()
});
variants!(ErrorKind {
    Unspecified,
    Invalid,
    NotFound,
    Exists,
    Denied,
    Fenced,
    Conflict,
    NotLeader,
    Throttled,
    Unavailable,
    Unknown,
    Internal,
});
literal!(Header { name: String, value: Option<Bytes>, ..Default::default() });
literal!(Record {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<Header>,
    timestamp_ms: i64,
    offset: u64,
    ..Default::default()
});
literal!(ProducerSequence {
    producer_id: u64,
    producer_epoch: u32,
    base_sequence: u32,
    ..Default::default()
});
literal!(RecordSet {
    records: Vec<Record>,
    compression: i32,
    producer: Option<ProducerSequence>,
    ..Default::default()
});
literal!(PartitionRecords {
    topic: String,
    partition: u32,
    data: Option<partition_records::Data>,
    ..Default::default()
});
variants!(partition_records::Data { Records(RecordSet), Batch(Bytes) });
literal!(ProduceRequest {
    correlation_id: u64,
    acks: i32,
    timeout_ms: u32,
    routing: i32,
    partitions: Vec<PartitionRecords>,
    ..Default::default()
});
literal!(ProduceResult {
    topic: String,
    partition: u32,
    error: Option<Error>,
    base_offset: u64,
    offset_known: bool,
    append_time_ms: i64,
    log_start_offset: u64,
    duplicate: bool,
    durability: i32,
    ..Default::default()
});
literal!(ProduceResponse {
    correlation_id: u64,
    results: Vec<ProduceResult>,
    ..Default::default()
});
literal!(FetchPartition {
    topic: String,
    partition: u32,
    offset: u64,
    max_bytes: u32,
    ..Default::default()
});
literal!(FetchRequest {
    partitions: Vec<FetchPartition>,
    min_bytes: u32,
    max_bytes: u32,
    max_wait_ms: u32,
    format: i32,
    routing: i32,
    ..Default::default()
});
literal!(FetchedPartition {
    topic: String,
    partition: u32,
    error: Option<Error>,
    high_watermark: u64,
    log_start_offset: u64,
    leader_epoch: u64,
    records: Vec<Record>,
    batches: Vec<Bytes>,
    next_offset: u64,
    ..Default::default()
});
literal!(FetchResponse { partitions: Vec<FetchedPartition>, ..Default::default() });
literal!(FetchStreamRequest {
    format: i32,
    request: Option<fetch_stream_request::Request>,
    ..Default::default()
});
literal!(fetch_stream_request::Open { partition: Option<FetchPartition>, ..Default::default() });
literal!(fetch_stream_request::Close { topic: String, partition: u32, ..Default::default() });
literal!(fetch_stream_request::Credit { bytes: u32, ..Default::default() });
variants!(fetch_stream_request::Request {
    Open(fetch_stream_request::Open),
    Close(fetch_stream_request::Close),
    Credit(fetch_stream_request::Credit),
});
literal!(FetchStreamResponse {
    partition: Option<FetchedPartition>,
    credit_used: u32,
    ..Default::default()
});
literal!(ListOffsetsRequest {
    queries: Vec<list_offsets_request::Query>,
    routing: i32,
    ..Default::default()
});
literal!(list_offsets_request::Query {
    topic: String,
    partition: u32,
    at: Option<list_offsets_request::query::At>,
    ..Default::default()
});
variants!(list_offsets_request::query::At { Earliest(bool), Latest(bool), TimestampMs(i64) });
literal!(ListOffsetsResponse { results: Vec<list_offsets_response::Result>, ..Default::default() });
literal!(list_offsets_response::Result {
    topic: String,
    partition: u32,
    error: Option<Error>,
    found: bool,
    offset: u64,
    timestamp_ms: i64,
    leader_epoch: u64,
    ..Default::default()
});
literal!(InitProducerRequest { current: Option<ProducerSequence>, ..Default::default() });
literal!(InitProducerResponse { producer_id: u64, producer_epoch: u32, ..Default::default() });
literal!(DeleteRecordsRequest {
    targets: Vec<delete_records_request::Target>,
    ..Default::default()
});
literal!(delete_records_request::Target {
    topic: String,
    partition: u32,
    before_offset: u64,
    all: bool,
    ..Default::default()
});
literal!(DeleteRecordsResponse {
    results: Vec<delete_records_response::Result>,
    ..Default::default()
});
literal!(delete_records_response::Result {
    topic: String,
    partition: u32,
    error: Option<Error>,
    log_start_offset: u64,
    ..Default::default()
});
literal!(MetadataRequest {
    topics: Vec<String>,
    all_topics: bool,
    pages: bool,
    after: String,
    ..Default::default()
});
literal!(NodeInfo { node_id: u32, address: String, ..Default::default() });
literal!(PartitionInfo {
    partition: u32,
    shard: u32,
    leader: u32,
    leader_epoch: u64,
    replicas: Vec<u32>,
    ..Default::default()
});
literal!(TopicMetadata {
    topic: String,
    error: Option<Error>,
    topic_id: u64,
    partitions: Vec<PartitionInfo>,
    ..Default::default()
});
literal!(MetadataResponse {
    cluster_id: String,
    nodes: Vec<NodeInfo>,
    topics: Vec<TopicMetadata>,
    version: u64,
    more: bool,
    ..Default::default()
});
variants!(Routing { Forward, LeaderOnly });
variants!(Acks { Unspecified, None, Leader, Quorum });
variants!(Durability { Unspecified, None, Leader, QuorumMemory, QuorumFsync });
variants!(Compression { None, Gzip, Snappy, Lz4, Zstd });
variants!(RecordFormat { Records, Batches });
literal!(ContentFilter { filter: Option<content_filter::Filter>, ..Default::default() });
variants!(content_filter::Filter { Cel(String), PolicyOnHeaders(String), PolicyOnBody(String) });
literal!(StartAt { at: Option<start_at::At>, ..Default::default() });
variants!(start_at::At { Earliest(bool), Latest(bool), TimestampMs(i64) });
literal!(SubscribeRequest {
    subscribe: Option<subscribe_request::Subscription>,
    credit: u32,
    acknowledged: Vec<SubscriptionPosition>,
    ..Default::default()
});
literal!(subscribe_request::Subscription {
    pattern: String,
    syntax: i32,
    filter: Option<ContentFilter>,
    from: Option<StartAt>,
    subscription: String,
    takeover: bool,
    reset: bool,
    positions: Vec<SubscriptionPosition>,
    ..Default::default()
});
literal!(SubscriptionPosition { topic: String, partition: u32, offset: u64, ..Default::default() });
literal!(SubscribeResponse {
    topic: String,
    partition: u32,
    records: Vec<Record>,
    positions: Vec<SubscriptionPosition>,
    ..Default::default()
});
literal!(CreateSubscriptionRequest {
    subscription: String,
    pattern: String,
    syntax: i32,
    filter: Option<ContentFilter>,
    from: Option<StartAt>,
    if_not_exists: bool,
    ..Default::default()
});
literal!(CreateSubscriptionResponse { ..Default::default() });
literal!(DeleteSubscriptionRequest { subscription: String, ..Default::default() });
literal!(DeleteSubscriptionResponse { ..Default::default() });
literal!(ListSubscriptionsRequest {
    prefix: String,
    after: String,
    limit: u32,
    lag: bool,
    ..Default::default()
});
literal!(ListSubscriptionsResponse {
    durable: Vec<list_subscriptions_response::Durable>,
    more: bool,
    ephemeral: Vec<list_subscriptions_response::Open>,
    silent_nodes: Vec<u32>,
    ephemeral_left_out: u32,
    ..Default::default()
});
literal!(list_subscriptions_response::Durable {
    subscription: String,
    pattern: String,
    syntax: i32,
    filter: Option<ContentFilter>,
    from: Option<StartAt>,
    created_ms: i64,
    attached: Option<list_subscriptions_response::Open>,
    lag: u64,
    partitions: Vec<list_subscriptions_response::Lag>,
    ..Default::default()
});
literal!(list_subscriptions_response::Lag {
    topic: String,
    partition: u32,
    position: u64,
    high_watermark: u64,
    lag: u64,
    error: Option<Error>,
    ..Default::default()
});
literal!(list_subscriptions_response::Open {
    node_id: u32,
    pattern: String,
    syntax: i32,
    filter: Option<ContentFilter>,
    since_ms: i64,
    matched: u64,
    unmatched: u64,
    filter_errors: u64,
    ..Default::default()
});
variants!(PatternSyntax { Nats, Amqp });
literal!(CreateQueueRequest {
    queue: String,
    settings: HashMap<String, String>,
    validate_only: bool,
    if_not_exists: bool,
    ..Default::default()
});
literal!(CreateQueueResponse { queue_id: u64, queue: String, ..Default::default() });
literal!(AlterQueueRequest {
    queue: String,
    set: HashMap<String, String>,
    reset: Vec<String>,
    validate_only: bool,
    ..Default::default()
});
literal!(AlterQueueResponse { settings: HashMap<String, String>, ..Default::default() });
literal!(DescribeQueueRequest { queue: String, ..Default::default() });
literal!(DescribeQueueResponse {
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
    ..Default::default()
});
literal!(ListQueuesRequest {
    prefix: String,
    after: String,
    limit: u32,
    counts: bool,
    ..Default::default()
});
literal!(ListQueuesResponse {
    queues: Vec<list_queues_response::Queue>,
    more: bool,
    ..Default::default()
});
literal!(list_queues_response::Queue {
    queue: String,
    queue_id: u64,
    counts: Option<list_queues_response::Counts>,
    ..Default::default()
});
literal!(list_queues_response::Counts {
    available: u64,
    leased: u64,
    scheduled: u64,
    moving: u64,
    consumers: u32,
    ..Default::default()
});
literal!(DeleteQueueRequest { queue: String, ..Default::default() });
literal!(DeleteQueueResponse { ..Default::default() });
literal!(PurgeQueueRequest { queue: String, ..Default::default() });
literal!(PurgeQueueResponse { removed: u64, ..Default::default() });
literal!(RedriveRequest {
    queue: String,
    target: String,
    filter: String,
    messages_per_second: u32,
    max_messages: u64,
    dry_run: bool,
    filter_kind: i32,
    set_headers: HashMap<String, Bytes>,
    remove_headers: Vec<String>,
    ..Default::default()
});
literal!(RedriveProgress {
    examined: u64,
    moved: u64,
    stranded: u64,
    filter_errors: u64,
    done: bool,
    redrive: u64,
    ..Default::default()
});
literal!(SendRequest {
    queue: String,
    messages: Vec<OutgoingMessage>,
    timeout_ms: u32,
    correlation_id: u64,
    ..Default::default()
});
literal!(SendStreamResponse {
    correlation_id: u64,
    error: Option<Error>,
    results: Vec<send_response::Result>,
    ..Default::default()
});
literal!(OutgoingMessage {
    key: Option<Bytes>,
    body: Bytes,
    headers: Vec<Header>,
    delay_ms: Option<u64>,
    deliver_at_ms: Option<i64>,
    time_to_live_ms: Option<u64>,
    priority: u32,
    group: String,
    deduplication_id: String,
    ..Default::default()
});
literal!(SendResponse { results: Vec<send_response::Result>, ..Default::default() });
literal!(send_response::Result { message_id: String, duplicate: bool, ..Default::default() });
literal!(ReceiveRequest {
    queue: String,
    max_messages: u32,
    lease_ms: u64,
    wait_ms: u32,
    consumer: String,
    priority: i32,
    ..Default::default()
});
literal!(ReceiveAttemptRequest {
    receive: Option<ReceiveRequest>,
    attempt_id: String,
    ..Default::default()
});
literal!(ReceiveResponse { messages: Vec<IncomingMessage>, ..Default::default() });
literal!(IncomingMessage {
    message_id: String,
    receipt: String,
    key: Option<Bytes>,
    body: Bytes,
    headers: Vec<Header>,
    sent_ms: i64,
    deliveries: u32,
    failures: u32,
    until_ms: i64,
    group: String,
    priority: u32,
    ..Default::default()
});
literal!(StreamingReceiveRequest {
    queue: String,
    lease_ms: u64,
    credit: u32,
    settlements: Vec<Settlement>,
    consumer: String,
    priority: i32,
    ..Default::default()
});
literal!(StreamingReceiveResponse {
    messages: Vec<IncomingMessage>,
    results: Vec<settle_response::Result>,
    ..Default::default()
});
literal!(Settlement { receipt: String, action: Option<settlement::Action>, ..Default::default() });
literal!(settlement::Acknowledged { even_if_ended: bool, ..Default::default() });
literal!(settlement::Released {
    delay_ms: Option<u64>,
    failed: bool,
    error_class: String,
    error: String,
    unattempted: bool,
    ..Default::default()
});
literal!(settlement::Rejected { error: String, error_class: String, ..Default::default() });
literal!(settlement::Extended { lease_ms: u64, ..Default::default() });
variants!(settlement::Action {
    Acknowledge(settlement::Acknowledged),
    Release(settlement::Released),
    Reject(settlement::Rejected),
    Extend(settlement::Extended),
});
literal!(AcknowledgeRequest {
    queue: String,
    receipts: Vec<String>,
    even_if_ended: bool,
    ..Default::default()
});
literal!(ReleaseRequest {
    queue: String,
    receipts: Vec<String>,
    delay_ms: Option<u64>,
    failed: bool,
    error_class: String,
    error: String,
    unattempted: bool,
    ..Default::default()
});
literal!(RejectRequest {
    queue: String,
    receipts: Vec<String>,
    error: String,
    error_class: String,
    ..Default::default()
});
literal!(ExtendRequest {
    queue: String,
    receipts: Vec<String>,
    lease_ms: u64,
    ..Default::default()
});
literal!(SettleResponse { results: Vec<settle_response::Result>, ..Default::default() });
literal!(settle_response::Result {
    receipt: String,
    error: Option<Error>,
    lease_until_ms: i64,
    ..Default::default()
});
literal!(PeekRequest { queue: String, from: u64, max_messages: u32, ..Default::default() });
literal!(PeekResponse {
    messages: Vec<peek_response::Peeked>,
    next: u64,
    more: bool,
    ..Default::default()
});
literal!(peek_response::Peeked {
    message: Option<IncomingMessage>,
    standing: i32,
    ..Default::default()
});
variants!(peek_response::Standing { Unspecified, Available, Leased, Scheduled, Moving });
literal!(RedriveTask {
    redrive: u64,
    status: i32,
    progress: Option<RedriveProgress>,
    target: String,
    dry_run: bool,
    started_ms: i64,
    changed_ms: i64,
    failure: String,
    ..Default::default()
});
literal!(StartRedriveResponse { redrive: u64, ..Default::default() });
literal!(ListRedrivesRequest { queue: String, ..Default::default() });
literal!(ListRedrivesResponse { redrives: Vec<RedriveTask>, ..Default::default() });
literal!(DescribeRedriveRequest { queue: String, redrive: u64, ..Default::default() });
literal!(DescribeRedriveResponse { redrive: Option<RedriveTask>, ..Default::default() });
literal!(CancelRedriveRequest { queue: String, redrive: u64, ..Default::default() });
literal!(CancelRedriveResponse { status: i32, ..Default::default() });
variants!(BreakerState { Unspecified, Closed, Open, HalfOpen });
variants!(RedriveFilterKind { Cel, SnsAttributes, SnsBody });
variants!(RedriveStatus { Unspecified, Running, Completed, Cancelling, Cancelled, Failed });
literal!(Exchange {
    exchange: String,
    kind: i32,
    alternate: Option<String>,
    internal: bool,
    hash_header: Option<String>,
    created_ms: i64,
    auto_delete: bool,
    delayed: bool,
    labels: Vec<String>,
    ..Default::default()
});
literal!(CreateExchangeRequest { exchange: Option<Exchange>, ..Default::default() });
literal!(CreateExchangeResponse { created: bool, ..Default::default() });
literal!(DeleteExchangeRequest { exchange: String, if_unused: bool, ..Default::default() });
literal!(DeleteExchangeResponse { unbound: u64, ..Default::default() });
literal!(ListExchangesRequest { prefix: String, after: String, limit: u32, ..Default::default() });
literal!(ListExchangesResponse { exchanges: Vec<Exchange>, more: bool, ..Default::default() });
literal!(DescribeExchangeRequest { exchange: String, ..Default::default() });
literal!(DescribeExchangeResponse {
    exchange: Option<Exchange>,
    bindings_from: u64,
    ..Default::default()
});
literal!(Binding {
    exchange: String,
    key: String,
    syntax: i32,
    arguments: Vec<binding::Argument>,
    filter: Option<ContentFilter>,
    to_topic: bool,
    destination: Option<binding::Destination>,
    ..Default::default()
});
literal!(binding::Argument { name: String, value: Option<Bytes>, ..Default::default() });
variants!(binding::PatternSyntax { Unspecified, Nats });
variants!(binding::Destination { Queue(String), ToExchange(String) });
literal!(BindRequest { binding: Option<Binding>, ..Default::default() });
literal!(BindResponse { created: bool, ..Default::default() });
literal!(UnbindRequest { binding: Option<Binding>, ..Default::default() });
literal!(UnbindResponse { removed: bool, ..Default::default() });
literal!(ListBindingsRequest {
    exchange: Option<String>,
    after: u64,
    limit: u32,
    destination: Option<list_bindings_request::Destination>,
    ..Default::default()
});
variants!(list_bindings_request::Destination { Queue(String), ToExchange(String) });
literal!(ListBindingsResponse {
    bindings: Vec<list_bindings_response::Listed>,
    more: bool,
    ..Default::default()
});
literal!(list_bindings_response::Listed {
    id: u64,
    binding: Option<Binding>,
    created_ms: i64,
    ..Default::default()
});
literal!(PublishRequest {
    exchange: String,
    messages: Vec<Publication>,
    timeout_ms: u32,
    correlation_id: u64,
    ..Default::default()
});
literal!(Publication {
    routing_key: String,
    mandatory: bool,
    message: Option<OutgoingMessage>,
    cc: Vec<String>,
    bcc: Vec<String>,
    ..Default::default()
});
literal!(PublishResponse { results: Vec<publish_response::Result>, ..Default::default() });
literal!(publish_response::Result {
    error: Option<Error>,
    queues: u32,
    message_ids: Vec<String>,
    ..Default::default()
});
literal!(PublishStreamResponse {
    correlation_id: u64,
    error: Option<Error>,
    results: Vec<publish_response::Result>,
    ..Default::default()
});
variants!(ExchangeKind {
    Unspecified,
    Direct,
    Topic,
    Fanout,
    Headers,
    ConsistentHash,
    Random,
    ModulusHash,
});
literal!(TopicPartition { topic: String, partition: u32, ..Default::default() });
literal!(GroupOffset {
    topic: String,
    partition: u32,
    offset: u64,
    metadata: String,
    ..Default::default()
});
literal!(JoinGroupRequest {
    member: Option<join_group_request::Member>,
    commit: Vec<GroupOffset>,
    commit_id: u64,
    released: Vec<TopicPartition>,
    leave: bool,
    ..Default::default()
});
literal!(join_group_request::Member {
    group: String,
    topics: Vec<String>,
    pattern: String,
    syntax: i32,
    member_id: String,
    epoch: i32,
    owned: Vec<TopicPartition>,
    instance: String,
    assignor: String,
    session_ms: u32,
    rebalance_ms: u32,
    client: String,
    ..Default::default()
});
literal!(JoinGroupResponse {
    assignment: Option<join_group_response::Assignment>,
    committed: Option<join_group_response::Committed>,
    ..Default::default()
});
literal!(join_group_response::Assignment {
    member_id: String,
    epoch: i32,
    session_ms: u32,
    partitions: Vec<join_group_response::Assigned>,
    more: bool,
    ..Default::default()
});
literal!(join_group_response::Assigned {
    topic: String,
    partition: u32,
    offset: Option<u64>,
    ..Default::default()
});
literal!(join_group_response::Committed {
    commit_id: u64,
    failures: Vec<join_group_response::Failure>,
    ..Default::default()
});
literal!(join_group_response::Failure {
    topic: String,
    partition: u32,
    error: Option<Error>,
    ..Default::default()
});
literal!(ResetOffsetsRequest {
    group: String,
    offsets: Vec<GroupOffset>,
    forget: Vec<TopicPartition>,
    ..Default::default()
});
literal!(ResetOffsetsResponse {
    failures: Vec<join_group_response::Failure>,
    ..Default::default()
});
literal!(DescribeGroupRequest {
    group: String,
    after: Option<TopicPartition>,
    ..Default::default()
});
literal!(DescribeGroupResponse {
    state: i32,
    kind: i32,
    epoch: u32,
    assignor: String,
    members: Vec<GroupMember>,
    members_left_out: u32,
    offsets: Vec<GroupLag>,
    more: bool,
    ..Default::default()
});
literal!(GroupMember {
    member_id: String,
    instance: String,
    client: String,
    host: String,
    partitions: Vec<TopicPartition>,
    ..Default::default()
});
literal!(GroupLag {
    topic: String,
    partition: u32,
    offset: u64,
    metadata: String,
    committed_ms: i64,
    end_offset: Option<u64>,
    records: Option<u64>,
    oldest_ms: Option<i64>,
    ..Default::default()
});
literal!(ListGroupsRequest { after: String, limit: u32, ..Default::default() });
literal!(ListGroupsResponse {
    groups: Vec<ListedGroup>,
    more: bool,
    silent_shards: Vec<u32>,
    ..Default::default()
});
literal!(ListedGroup {
    group: String,
    kind: i32,
    members: u32,
    epoch: u32,
    changed_ms: i64,
    ..Default::default()
});
literal!(DeleteGroupRequest { group: String, ..Default::default() });
literal!(DeleteGroupResponse { ..Default::default() });
variants!(GroupState { Unspecified, Empty, Rebalancing, Stable });
variants!(GroupKind { Unspecified, Offsets, Classic, Consumer });
literal!(RequestRequest {
    queue: String,
    body: Bytes,
    key: Option<Bytes>,
    headers: Vec<Header>,
    timeout_ms: u32,
    priority: u32,
    group: String,
    ..Default::default()
});
literal!(RequestResponse {
    body: Bytes,
    headers: Vec<Header>,
    error: Option<String>,
    correlation_id: String,
    ..Default::default()
});
literal!(ReplyRequest {
    reply_to: String,
    body: Bytes,
    headers: Vec<Header>,
    error: Option<String>,
    correlation_id: String,
    ..Default::default()
});
literal!(ReplyResponse { ..Default::default() });
literal!(CreateTopicRequest {
    topic: String,
    partitions: u32,
    settings: HashMap<String, String>,
    validate_only: bool,
    if_not_exists: bool,
    ..Default::default()
});
literal!(CreateTopicResponse { topic_id: u64, partitions: u32, ..Default::default() });
literal!(AlterTopicRequest {
    topic: String,
    set: HashMap<String, String>,
    reset: Vec<String>,
    validate_only: bool,
    ..Default::default()
});
literal!(AlterTopicResponse { settings: HashMap<String, String>, ..Default::default() });
literal!(DescribeTopicRequest { topic: String, ..Default::default() });
literal!(PartitionDescription {
    info: Option<PartitionInfo>,
    log_start_offset: u64,
    high_watermark: u64,
    bytes: u64,
    known: bool,
    ..Default::default()
});
literal!(DescribeTopicResponse {
    topic: String,
    topic_id: u64,
    settings: HashMap<String, String>,
    partitions: Vec<PartitionDescription>,
    is_queue: bool,
    ..Default::default()
});
literal!(ListTopicsRequest { prefix: String, after: String, limit: u32, ..Default::default() });
literal!(ListTopicsResponse {
    topics: Vec<list_topics_response::Topic>,
    more: bool,
    ..Default::default()
});
literal!(list_topics_response::Topic {
    topic: String,
    topic_id: u64,
    partitions: u32,
    is_queue: bool,
    ..Default::default()
});
literal!(DeleteTopicRequest { topic: String, ..Default::default() });
literal!(DeleteTopicResponse { ..Default::default() });
literal!(AddPartitionsRequest { topic: String, partitions: u32, ..Default::default() });
literal!(AddPartitionsResponse { partitions: u32, ..Default::default() });
literal!(WhoAmIRequest { ..Default::default() });
literal!(WhoAmIResponse { name: String, roles: Vec<String>, ..Default::default() });
literal!(Quota { connections: u32, requests_per_s: u32, bytes_per_s: u64, ..Default::default() });
literal!(CreateUserRequest {
    name: String,
    password: String,
    roles: Vec<String>,
    quota: Option<Quota>,
    ..Default::default()
});
literal!(CreateUserResponse { ..Default::default() });
literal!(AlterUserRequest {
    name: String,
    password: Option<String>,
    roles: Option<RoleNames>,
    disabled: Option<bool>,
    quota: Option<Quota>,
    ..Default::default()
});
literal!(RoleNames { names: Vec<String>, ..Default::default() });
literal!(AlterUserResponse { ..Default::default() });
literal!(DeleteUserRequest { name: String, ..Default::default() });
literal!(DeleteUserResponse { ..Default::default() });
literal!(ListUsersRequest { after: String, limit: u32, ..Default::default() });
literal!(UserDescription {
    name: String,
    roles: Vec<String>,
    has_password: bool,
    access_keys: Vec<AccessKeyDescription>,
    disabled: bool,
    quota: Option<Quota>,
    created_ms: i64,
    ..Default::default()
});
literal!(AccessKeyDescription { id: String, created_ms: i64, ..Default::default() });
literal!(ListUsersResponse { users: Vec<UserDescription>, more: bool, ..Default::default() });
literal!(CreateAccessKeyRequest { user: String, ..Default::default() });
literal!(CreateAccessKeyResponse { id: String, secret: String, ..Default::default() });
literal!(DeleteAccessKeyRequest { user: String, id: String, ..Default::default() });
literal!(DeleteAccessKeyResponse { ..Default::default() });
literal!(CreateRoleRequest { name: String, ..Default::default() });
literal!(CreateRoleResponse { ..Default::default() });
literal!(DeleteRoleRequest { name: String, ..Default::default() });
literal!(DeleteRoleResponse { ..Default::default() });
literal!(ListRolesRequest { ..Default::default() });
literal!(ListRolesResponse { names: Vec<String>, ..Default::default() });
literal!(Rule {
    deny: bool,
    rights: Vec<i32>,
    kind: i32,
    name: String,
    prefix: bool,
    who: Option<rule::Who>,
    ..Default::default()
});
variants!(rule::Who { User(String), Role(String) });
literal!(AddRuleRequest { rule: Option<Rule>, ..Default::default() });
literal!(AddRuleResponse { rule_id: u64, existed: bool, ..Default::default() });
literal!(DeleteRuleRequest { rule_id: u64, ..Default::default() });
literal!(DeleteRuleResponse { ..Default::default() });
literal!(ListRulesRequest { ..Default::default() });
literal!(ListRulesResponse { rules: Vec<list_rules_response::Numbered>, ..Default::default() });
literal!(list_rules_response::Numbered {
    rule_id: u64,
    rule: Option<Rule>,
    created_ms: i64,
    ..Default::default()
});
variants!(Right { Unspecified, Read, Write, Create, Alter, Delete, Describe, All });
variants!(ThingKind {
    Unspecified,
    Topic,
    Queue,
    Exchange,
    Subscription,
    Group,
    Cluster,
    Access,
});
literal!(DescribeClusterRequest { ..Default::default() });
literal!(NodeDescription {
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
    ..Default::default()
});
literal!(ReplicaDescription {
    node_id: u32,
    state: i32,
    behind_entries: u64,
    ..Default::default()
});
literal!(ShardHealth {
    has_quorum: bool,
    at_risk: bool,
    under_replicated: bool,
    replicas_wanted: u32,
    replicas: Vec<ReplicaDescription>,
    ..Default::default()
});
literal!(ShardDescription {
    shard: u32,
    leader: u32,
    term: u64,
    voters: Vec<u32>,
    moving: Vec<u32>,
    partitions: u32,
    health: Option<ShardHealth>,
    ..Default::default()
});
literal!(Problem {
    severity: i32,
    kind: String,
    text: String,
    advice: String,
    since_ms: i64,
    nodes: Vec<u32>,
    shards: Vec<u32>,
    ..Default::default()
});
literal!(ClusterHealth { whole: bool, problems: Vec<Problem>, time_ms: i64, ..Default::default() });
literal!(DescribeClusterResponse {
    cluster_id: String,
    feature_level: u32,
    nodes: Vec<NodeDescription>,
    shards: Vec<ShardDescription>,
    answered_by: u32,
    version: String,
    health: Option<ClusterHealth>,
    ..Default::default()
});
literal!(AddNodeRequest {
    node_id: u32,
    client_address: String,
    peer_address: String,
    ..Default::default()
});
literal!(AddNodeResponse { ..Default::default() });
literal!(RemoveNodeRequest { node_id: u32, ..Default::default() });
literal!(RemoveNodeResponse { shards_to_move: u32, ..Default::default() });
literal!(KeepNodeRequest { node_id: u32, ..Default::default() });
literal!(KeepNodeResponse { ..Default::default() });
literal!(MoveShardRequest { shard: u32, nodes: Vec<u32>, ..Default::default() });
literal!(MoveShardResponse { ..Default::default() });
literal!(TransferLeadershipRequest { shard: u32, to_node: u32, ..Default::default() });
literal!(TransferLeadershipResponse { ..Default::default() });
literal!(RebalanceRequest { dry_run: bool, ..Default::default() });
literal!(RebalanceResponse {
    moves: Vec<rebalance_response::Move>,
    transfers: Vec<rebalance_response::Transfer>,
    ..Default::default()
});
literal!(rebalance_response::Move {
    shard: u32,
    from: Vec<u32>,
    to: Vec<u32>,
    ..Default::default()
});
literal!(rebalance_response::Transfer { shard: u32, from: u32, to: u32, ..Default::default() });
literal!(RaiseFeatureLevelRequest { level: u32, ..Default::default() });
literal!(RaiseFeatureLevelResponse { feature_level: u32, ..Default::default() });
variants!(NodeState { Unspecified, Active, Draining, Removed });
variants!(ReplicaState { Unspecified, CaughtUp, Behind, Unreachable, Rebuilding });
variants!(Severity { Unspecified, Notice, Warning, Critical });
fields!(RecordBackupRequest { time_ms: i64 });
implements!(RecordBackupResponse: Default);
fields!(CreateStoreRequest { store: String });
implements!(CreateStoreResponse: Default);
fields!(NewEvent {
    stream: String,
    id: String,
    r#type: String,
    data: Bytes,
    metadata: Bytes,
    content_type: String,
    tags: Vec<String>,
});
fields!(Event {
    stream: String,
    id: String,
    r#type: String,
    data: Bytes,
    metadata: Bytes,
    content_type: String,
    tags: Vec<String>,
    revision: u64,
    position: u64,
    time_ms: i64,
    convert_error: String,
});
fields!(StreamCondition { stream: String, expected: Option<stream_condition::Expected> });
variants!(stream_condition::Expected { NoStream(bool), Exists(bool), Revision(u64), Count(u64) });
fields!(TagQuery { items: Vec<tag_query::Item> });
fields!(tag_query::Item { tags: Vec<String>, types: Vec<String> });
fields!(TagCondition { query: Option<TagQuery>, after: u64 });
fields!(AppendRequest {
    store: String,
    events: Vec<NewEvent>,
    conditions: Vec<StreamCondition>,
    tag_condition: Option<TagCondition>,
});
fields!(AppendResponse { position: u64, streams: Vec<StreamRevision>, duplicate: bool });
fields!(StreamRevision { stream: String, revision: u64 });
fields!(AppendBatchRequest { appends: Vec<AppendRequest> });
fields!(AppendBatchResponse { results: Vec<AppendResult> });
fields!(AppendResult {
    appended: Option<AppendResponse>,
    error: Option<Error>,
    conflicts: Vec<AppendConflict>,
});
fields!(AppendConflict {
    expected: Option<StreamCondition>,
    actual: Option<StreamDescription>,
    position: u64,
});
fields!(TextMatch { values: Vec<String>, prefixes: Vec<String>, regex: String });
fields!(EventFilter { stream: Option<TextMatch>, r#type: Option<TextMatch>, include_system: bool });
fields!(EventSelection {
    store: String,
    filter: Option<EventFilter>,
    source: Option<event_selection::Source>,
});
variants!(event_selection::Source { Stream(String), Tags(TagQuery) });
fields!(ReadEventsRequest {
    selection: Option<EventSelection>,
    backward: bool,
    start: Option<u64>,
    end: Option<u64>,
    since_ms: Option<i64>,
    as_of_ms: Option<i64>,
    limit: u32,
});
fields!(ReadEventsResponse {
    events: Vec<Event>,
    next: Option<u64>,
    head: u64,
    stream: Option<StreamDescription>,
});
fields!(SubscribeEventsRequest { selection: Option<EventSelection>, start: Option<u64> });
fields!(SubscribeEventsResponse { events: Vec<Event>, next: u64, caught_up: bool });
fields!(StreamDescription {
    status: i32,
    count: u64,
    position: u64,
    count_max: u64,
    age_ms_max: u64,
    truncate_before: u64,
});
fields!(DescribeStreamRequest { store: String, stream: String });
fields!(DescribeStreamResponse { stream: Option<StreamDescription> });
fields!(AlterStreamRequest {
    store: String,
    stream: String,
    count_max: Option<u64>,
    age_ms_max: Option<u64>,
    truncate_before: Option<u64>,
});
implements!(AlterStreamResponse: Default);
fields!(DeleteStreamRequest { store: String, condition: Option<StreamCondition>, tombstone: bool });
fields!(DeleteStreamResponse { position: u64 });
variants!(StreamStatus { Unspecified, NotFound, Exists, Deleted, Tombstoned });
fields!(CreateFeedRequest {
    subscription: Option<CreateSubscriptionRequest>,
    queue: String,
    start_offset: Option<u64>,
    events: Option<EventFilter>,
});
implements!(CreateFeedResponse: Default);
fields!(DescribeFeedRequest { subscription: String });
fields!(DescribeFeedResponse { pattern: String, queue: String, partitions: Vec<FeedPartition> });
fields!(FeedPartition {
    topic: String,
    partition: u32,
    offset: u64,
    end_offset: u64,
    error: String,
});
fields!(ScanQueueRequest {
    queue: String,
    start: u64,
    filter: String,
    filter_kind: i32,
    max_messages: u32,
});
fields!(ScanQueueResponse { page: Option<PeekResponse>, scanned: u64, filter_errors: u64 });
fields!(SummarizeQueueRequest { queue: String, start: u64, filter: String });
fields!(SummarizeQueueResponse {
    groups: Vec<MessageGroup>,
    scanned: u64,
    filter_errors: u64,
    next: u64,
    more: bool,
});
fields!(MessageGroup {
    reason: String,
    origin: String,
    count: u64,
    oldest_ms: i64,
    newest_ms: i64,
    filter: String,
});
fields!(DeleteMessagesRequest { queue: String, message_ids: Vec<String> });
fields!(DeleteMessagesResponse { deleted: u64, skipped: u64 });
fields!(AfterPosition { group: String, store: String, position: u64, timeout_ms: u32 });
fields!(GetRecordsRequest {
    topic: String,
    keys: Vec<Bytes>,
    partition: Option<u32>,
    after: Option<AfterPosition>,
});
fields!(GetRecordsResponse { records: Vec<KeyedRecord> });
fields!(KeyedRecord { record: Option<Record>, partition: u32 });
fields!(ListRecordsRequest {
    topic: String,
    prefix: Bytes,
    start: Bytes,
    end: Bytes,
    limit: u32,
    page_token: Bytes,
    after: Option<AfterPosition>,
});
fields!(ListRecordsResponse { records: Vec<KeyedRecord>, next_page_token: Bytes });
fields!(Schema {
    format: i32,
    text: String,
    references: Vec<SchemaReference>,
    metadata: String,
    rule_set: String,
});
fields!(SchemaReference { name: String, subject: String, version: u32 });
fields!(SchemaVersion { subject: String, version: u32, id: u32, label: String, deleted: bool });
fields!(RegisterSchemaRequest {
    subject: String,
    schema: Option<Schema>,
    label: String,
    normalize: bool,
    id: u32,
    version: u32,
});
fields!(RegisterSchemaResponse { version: Option<SchemaVersion> });
fields!(CheckSchemaRequest { subject: String, schema: Option<Schema>, version: u32 });
fields!(CheckSchemaResponse { incompatibilities: Vec<String> });
fields!(LookupSchemaRequest {
    subject: String,
    schema: Option<Schema>,
    normalize: bool,
    deleted: bool,
});
fields!(LookupSchemaResponse { version: Option<SchemaVersion> });
fields!(GetSchemaRequest { id: u32 });
fields!(GetSchemaResponse { schema: Option<Schema>, versions: Vec<SchemaVersion> });
fields!(GetSchemaVersionRequest { subject: String, version: u32, deleted: bool });
fields!(GetSchemaVersionResponse {
    version: Option<SchemaVersion>,
    schema: Option<Schema>,
    referenced_by: Vec<u32>,
});
fields!(ListSubjectsRequest { prefix: String, after: String, limit: u32, deleted: bool });
fields!(ListSubjectsResponse { subjects: Vec<String>, more: bool });
fields!(DescribeSubjectRequest { subject: String, deleted: bool });
fields!(DescribeSubjectResponse { versions: Vec<SchemaVersion>, converters: Vec<Converter> });
fields!(DeleteSchemasRequest { subject: String, version: Option<u32>, permanent: bool });
fields!(DeleteSchemasResponse { versions: Vec<u32> });
fields!(SchemaConfig {
    compatibility: String,
    mode: String,
    normalize: bool,
    own_compatibility: Option<String>,
    own_normalize: Option<bool>,
    last_id: u32,
});
fields!(GetSchemaConfigRequest { subject: String });
fields!(AlterSchemaConfigRequest {
    subject: String,
    compatibility: Option<String>,
    mode: Option<String>,
    force: bool,
    normalize: Option<String>,
    last_id: Option<u32>,
});
fields!(Converter { from_version: String, to_version: String, patch: String });
fields!(SetConverterRequest { subject: String, converter: Option<Converter> });
implements!(SetConverterResponse: Default);
fields!(DeleteConverterRequest { subject: String, from_version: String, to_version: String });
implements!(DeleteConverterResponse: Default);
variants!(SchemaFormat { Unspecified, Avro, Json, Protobuf });
fields!(FindMessageRequest { id: String, topic: String, stream: String });
fields!(FindMessageResponse {
    messages: Vec<TrackedMessage>,
    records: Vec<TrackedRecord>,
    warnings: Vec<String>,
});
fields!(TrackedMessage {
    queue: String,
    message_id: String,
    state: i32,
    tracked: bool,
    steps: Vec<MessageStep>,
    steps_omitted: u32,
});
fields!(MessageStep {
    time_ms: i64,
    kind: i32,
    consumer: String,
    reason: String,
    error: String,
    other_queue: String,
});
fields!(TrackedRecord {
    topic: String,
    partition: u32,
    offset: u64,
    stored: bool,
    timestamp_ms: i64,
    stream: String,
    readers: Vec<RecordReader>,
});
fields!(RecordReader { kind: String, name: String, next_offset: u64 });
fields!(DescribeProcessingRequest { queue: String });
fields!(DescribeProcessingResponse {
    sent: u64,
    processed: u64,
    failed: u64,
    success_rate: f64,
    average_processing_ms: f64,
});
variants!(MessageState { Unspecified, Available, Scheduled, Leased, Moving, Removed });
variants!(StepKind {
    Unspecified,
    Stored,
    Delivered,
    Released,
    Failed,
    LeaseExpired,
    Rejected,
    Acknowledged,
    DeadLettered,
    Redriven,
    Dropped,
    Purged,
});
fields!(Unit { writes: Vec<UnitWrite>, key: Option<IdempotencyKey>, timeout_ms: u32 });
fields!(UnitWrite { write: Option<unit_write::Write> });
fields!(unit_write::Send { queue: String, messages: Vec<OutgoingMessage> });
fields!(unit_write::Publish { exchange: String, messages: Vec<Publication> });
fields!(unit_write::Settle { queue: String, settlements: Vec<Settlement> });
fields!(unit_write::Offsets {
    group: String,
    member: Option<unit_write::Member>,
    offsets: Vec<unit_write::Offset>,
});
fields!(unit_write::Member { member_id: String, epoch: i32 });
fields!(unit_write::Offset {
    offset: Option<GroupOffset>,
    expected: Option<unit_write::offset::Expected>,
});
variants!(unit_write::offset::Expected { ExpectedOffset(u64), ExpectedNone(bool) });
variants!(unit_write::Write {
    Produce(PartitionRecords),
    Send(unit_write::Send),
    Publish(unit_write::Publish),
    Settle(unit_write::Settle),
    Offsets(unit_write::Offsets),
    Append(AppendRequest),
});
fields!(IdempotencyKey { name: String, fingerprint: Bytes, result: Bytes, retention_ms: u64 });
fields!(CommitUnitRequest { unit: Option<Unit> });
fields!(CommitUnitResponse {
    transaction_id: String,
    duplicate: Option<Bytes>,
    results: Vec<UnitWriteResult>,
});
fields!(UnitWriteResult { result: Option<unit_write_result::Result> });
variants!(unit_write_result::Result {
    BaseOffset(u64),
    Sent(SendResponse),
    Published(PublishResponse),
    Appended(AppendResponse),
});
fields!(PrepareUnitRequest { unit: Option<Unit> });
fields!(PrepareUnitResponse { transaction_id: String, duplicate: Option<Bytes> });
fields!(DecideTransactionRequest { transaction_id: String, decision: i32 });
fields!(DecideTransactionResponse { transaction: Option<TransactionDescription> });
fields!(DescribeTransactionRequest { subject: Option<describe_transaction_request::Subject> });
variants!(describe_transaction_request::Subject { TransactionId(String), Key(String) });
fields!(DescribeTransactionResponse {
    transaction: Option<TransactionDescription>,
    key: Option<IdempotencyKeyDescription>,
});
fields!(TransactionDescription {
    transaction_id: String,
    name: String,
    state: i32,
    started_ms: i64,
    deadline_ms: Option<i64>,
    shards: Vec<u32>,
    producer_id: Option<u64>,
    producer_epoch: u32,
    partitions: Vec<TopicPartition>,
});
fields!(IdempotencyKeyDescription {
    transaction_id: String,
    committed: bool,
    expires_ms: i64,
    result: Bytes,
});
fields!(ListTransactionsRequest { prefix: String, only_prepared: bool, after: String, limit: u32 });
fields!(ListTransactionsResponse { transactions: Vec<TransactionDescription>, more: bool });
fields!(FetchStableOffsetsRequest { group: String, partitions: Vec<TopicPartition> });
fields!(FetchStableOffsetsResponse { positions: Vec<fetch_stable_offsets_response::Position> });
fields!(fetch_stable_offsets_response::Position { offset: Option<u64>, pending: bool });
variants!(TransactionDecision { Unspecified, Commit, Abort });
variants!(TransactionState {
    Unspecified,
    Open,
    Prepared,
    Committing,
    Aborting,
    Committed,
    Aborted,
});
fields!(AlterUserLimitsRequest {
    name: String,
    connections: Option<u32>,
    requests_per_s: Option<u32>,
    bytes_per_s: Option<u64>,
});
implements!(AlterUserLimitsResponse: Default);
variants!(ResourceKind {
    Unspecified,
    Topic,
    Queue,
    Exchange,
    Subscription,
    Group,
    Cluster,
    Access,
    Transaction,
    Subject,
});
fields!(AddShardsRequest { total: u32, per_node: u32, dry_run: bool });
fields!(AddShardsResponse { total: u32, shards: Vec<AddedShard> });
fields!(AddedShard { shard: u32, nodes: Vec<u32> });
fields!(KnownRange { last_key: Bytes, digest: Bytes });
fields!(StandbyBackup {
    backup_id: Bytes,
    cluster_id: String,
    time_ms: i64,
    shard_count: u32,
    base_id: Bytes,
    behind_ms_max: u64,
});
implements!(DescribeStandbyRequest: Default);
fields!(DescribeStandbyResponse {
    backup: Option<StandbyBackup>,
    complete_ms: Option<i64>,
    promoted: bool,
});
fields!(FollowBackupRequest { backup: Option<StandbyBackup>, feature_level: u32 });
fields!(ReplaceRangeRequest { part: Option<RestorePartRequest>, after: Bytes, last_key: Bytes });
fields!(DefinitionScope { kinds: Vec<String>, prefix: String });
fields!(ExportDefinitionsRequest { scope: Option<DefinitionScope> });
fields!(ExportDefinitionsResponse { definitions: Vec<String> });
fields!(PlanDefinitionsRequest { definitions: Vec<String>, prune: Option<DefinitionScope> });
fields!(PlanDefinitionsResponse { changes: Vec<DefinitionChange>, errors: Vec<DefinitionError> });
fields!(DefinitionChange {
    action: String,
    object: String,
    definition: String,
    index: Option<u32>,
    differences: Vec<String>,
    data_loss: Vec<String>,
    warnings: Vec<String>,
});
fields!(DefinitionError { index: Option<u32>, key: String, message: String });
fields!(ApplyDefinitionRequest { definition: String, delete: bool, allow_data_loss: bool });
implements!(ApplyDefinitionResponse: Default);
fields!(SkipDamagedRequest { topic: String, partition: u32, offset: u64 });
fields!(SkipDamagedResponse { first_offset: u64, last_offset: u64, records: u64 });
fields!(Conversion { subject: String, version: String, decode_json: bool });
variants!(IsolationLevel { Unspecified, ReadUncommitted, ReadCommitted });
fields!(Event { removal: u64 });
fields!(EventSelection { complete: bool });
fields!(ReadEventsRequest { conversion: Option<Conversion> });
fields!(ReadEventsResponse { removals: u64 });
fields!(SubscribeEventsRequest { conversion: Option<Conversion>, live_from: Option<u64> });
fields!(SubscribeEventsResponse { live_from: Option<u64>, missed: bool });
fields!(SkipFeedRecordRequest { subscription: String, topic: String, partition: u32, offset: u64 });
implements!(SkipFeedRecordResponse: Default);
fields!(FeedPartition { lag: Option<u64> });
fields!(ScanQueueRequest { conversion: Option<Conversion> });
fields!(GetRecordsRequest { conversion: Option<Conversion> });
fields!(ListRecordsRequest { conversion: Option<Conversion> });
fields!(SyncMirrorRequest {
    topic: String,
    source: String,
    partitions: u32,
    configs: HashMap<String, String>,
    validate_only: bool,
});
fields!(SyncMirrorResponse { skipped: HashMap<String, String> });
fields!(ListMirrorsRequest { after: String });
fields!(ListMirrorsResponse { mirrors: Vec<Mirror>, more: bool, time_ms: i64 });
fields!(Mirror { topic: String, source: String, partitions: u32, promoted: bool });
fields!(AppendMirrorRequest {
    topic: String,
    source: String,
    partition: u32,
    start: Option<u64>,
    end: u64,
    batches: Vec<Bytes>,
    log_start: u64,
    source_epoch: Option<u32>,
    caught_up: bool,
});
fields!(AppendMirrorResponse {
    log_start: u64,
    end: u64,
    source_epoch: Option<u32>,
    unsynced_ms: u64,
});
fields!(CopyOffsetsRequest { group: String, time_ms: i64, offsets: Vec<CopiedOffset> });
fields!(CopiedOffset { topic: String, partition: u32, offset: u64, metadata: String });
fields!(CopyOffsetsResponse { lowered: bool });
fields!(PromoteMirrorRequest { topic: String });
implements!(PromoteMirrorResponse: Default);
fields!(SchemaConfig { own_contract: Option<String> });
fields!(AlterSchemaConfigRequest { contract: Option<String> });
fields!(FetchStableOffsetsResponse { metadata: Vec<String> });
fields!(ReplicaCopy { node_id: u32, sent_bytes: u64, remaining_bytes: Option<u64> });
fields!(ShardMove {
    shard: u32,
    from_nodes: Vec<u32>,
    to_nodes: Vec<u32>,
    reason: String,
    started: bool,
    waits_for: String,
    blocked: bool,
});
fields!(PartitionMove {
    topic: String,
    partition: u32,
    is_queue: bool,
    number: u64,
    from_shard: u32,
    to_shard: u32,
    state: i32,
    finished: bool,
    cancel_reason: String,
    started_ms: i64,
    size_bytes: Option<u64>,
    copied_bytes: Option<u64>,
    canceled_by_operator: bool,
});
fields!(MovePartitionRequest { topic: String, partition: u32, shard: u32, dry_run: bool });
fields!(MovePartitionResponse { partition_move: Option<PartitionMove> });
fields!(ListPartitionMovesRequest { topic: String });
fields!(ListPartitionMovesResponse { moves: Vec<PartitionMove> });
fields!(CancelPartitionMovesRequest { topic: String, partition: Option<u32>, dry_run: bool });
fields!(CancelPartitionMovesResponse { moves: Vec<PartitionMove> });
fields!(RebalancePartitionsRequest { dry_run: bool });
fields!(RebalancePartitionsResponse {
    moves: Vec<PartitionMove>,
    deferred_moves: u32,
    unavailable_shards: Vec<u32>,
    full_shards: Vec<u32>,
});
fields!(SetAutopilotRequest { mode: i32 });
implements!(SetAutopilotResponse: Default);
fields!(DiagnoseRequest { object: String, name: String, limit: u32 });
fields!(DiagnoseResponse {
    findings: Vec<Finding>,
    omitted: u64,
    complete: bool,
    problems: Vec<Problem>,
});
fields!(Finding {
    kind: String,
    severity: i32,
    object: String,
    name: String,
    count: u64,
    text: String,
    advice: String,
    clients: Vec<FindingClient>,
});
fields!(FindingClient { name: String, address: String, protocol: String, leased: Option<u64> });
variants!(AutopilotMode { Unspecified, Off, Repair, Balance });
variants!(PartitionMoveState { Unspecified, Planned, Running, Moved, Canceled });
fields!(DescribeStandbyResponse { switch_status: Option<SwitchStatus> });
fields!(DescribeGraceRequest { after: String });
fields!(DescribeGraceResponse {
    periods: Vec<GracePeriod>,
    more: bool,
    until_ms: i64,
    low_disk_node_id: Option<u32>,
});
fields!(GracePeriod {
    name: String,
    kind: String,
    until_ms: i64,
    expiring: u64,
    also: Vec<String>,
    delivers_expired: bool,
});
fields!(ChangeGraceRequest { change: Option<change_grace_request::Change> });
variants!(change_grace_request::Change {
    EndTopic(String),
    EndQueue(String),
    EndAll(bool),
    DeliverExpired(String),
});
implements!(ChangeGraceResponse: Default);
fields!(SwitchStatus {
    cluster_id: String,
    fence_number: u64,
    fenced_for: String,
    decided_number: u64,
    accepted: bool,
    obstacle: String,
    missing_permissions: Vec<String>,
    only_default_store: bool,
});
fields!(SwitchPrimaryRequest { step: i32, number: u64, primary_id: String, standby_id: String });
implements!(SwitchPrimaryResponse: Default);
variants!(SwitchStep { Unspecified, Fence, Accept, Refuse, Lift, Finish });
fields!(FeedPartition { missed: u64 });
fields!(ListMirrorsRequest { deleted: bool });
fields!(Mirror { cutover: Option<MirrorCutover>, deleted: bool });
fields!(MirrorCutover { ends: Vec<u64>, link: u32 });
fields!(PromoteMirrorRequest { cutover: Option<MirrorCutover> });
fields!(PlanDefinitionsResponse { left_behind: Vec<DefinitionNote>, opened: Vec<DefinitionNote> });
fields!(DefinitionNote { object: String, detail: String });
fields!(SetUserOriginRequest { name: String, origin: i32 });
implements!(SetUserOriginResponse: Default);
variants!(UserOrigin { Unspecified, Local, External, Unknown });
