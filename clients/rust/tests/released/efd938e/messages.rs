//! The additions of this release to `kontiki_client::v1`. Frozen: do not edit.

use std::collections::HashMap;

use bytes::Bytes;
use kontiki_client::v1::*;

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
