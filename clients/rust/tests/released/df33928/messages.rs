//! The messages and enums that this release added to `kontiki_client::v1`. Frozen: do not edit.

use bytes::Bytes;
use kontiki_client::v1::*;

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
