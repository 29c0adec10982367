//! The types and functions that this release added to `kontiki_client`. Frozen: do not edit.

use std::fmt::Debug;

use kontiki_client::events::Selection;
use kontiki_client::*;

use crate::checks::send;

implements!(LatestAdmin: Debug + Clone + Send + Sync);
implements!(LatestBackupParts: Debug + Send);
const _: fn(&Admin) -> LatestAdmin = Admin::latest;
const _: fn(&Client) -> Client = Client::decoding_decimals;
const _: fn(Selection) -> Selection = Selection::complete;

async fn read_backup(admin: &LatestAdmin, request: latest::ReadBackupRequest) -> Result<(), Error> {
    let mut parts: LatestBackupParts = send(admin.read_backup(request)).await?;
    let _: Option<latest::BackupPart> = send(parts.next()).await?;
    Ok(())
}

async fn offsets(client: &Client, group: &str, partitions: Vec<v1::TopicPartition>) {
    let _: Result<v1::FetchStableOffsetsResponse, Error> =
        send(client.fetch_stable_offsets_with_metadata(group, partitions)).await;
}

mod latest_calls {
    // The names that `call!` uses.
    use kontiki_client::{Error, LatestAdmin as Admin, latest as v1};

    call!(describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse);
    call!(diagnose(DiagnoseRequest) -> DiagnoseResponse);
    call!(describe_queue(DescribeQueueRequest) -> DescribeQueueResponse);
    call!(set_autopilot(SetAutopilotRequest) -> SetAutopilotResponse);
    call!(move_partition(MovePartitionRequest) -> MovePartitionResponse);
    call!(list_partition_moves(ListPartitionMovesRequest) -> ListPartitionMovesResponse);
    call!(cancel_partition_moves(CancelPartitionMovesRequest) -> CancelPartitionMovesResponse);
    call!(rebalance_partitions(RebalancePartitionsRequest) -> RebalancePartitionsResponse);
    call!(add_rule(AddRuleRequest) -> AddRuleResponse);
    call!(list_rules(ListRulesRequest) -> ListRulesResponse);
    call!(describe_topic(DescribeTopicRequest) -> DescribeTopicResponse);
    call!(list_offsets(ListOffsetsRequest) -> ListOffsetsResponse);
    call!(skip_damaged(SkipDamagedRequest) -> SkipDamagedResponse);
    call!(describe_standby(DescribeStandbyRequest) -> DescribeStandbyResponse);
    call!(follow_backup(FollowBackupRequest) -> BeginRestoreResponse);
    call!(replace_range(ReplaceRangeRequest) -> RestorePartResponse);
    call!(complete_backup(FinishRestoreRequest) -> FinishRestoreResponse);
    call!(export_definitions(ExportDefinitionsRequest) -> ExportDefinitionsResponse);
    call!(plan_definitions(PlanDefinitionsRequest) -> PlanDefinitionsResponse);
    call!(apply_definition(ApplyDefinitionRequest) -> ApplyDefinitionResponse);
    call!(sync_mirror(SyncMirrorRequest) -> SyncMirrorResponse);
    call!(list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse);
    call!(append_mirror(AppendMirrorRequest) -> AppendMirrorResponse);
    call!(copy_offsets(CopyOffsetsRequest) -> CopyOffsetsResponse);
    call!(promote_mirror(PromoteMirrorRequest) -> PromoteMirrorResponse);
    call!(skip_feed_record(SkipFeedRecordRequest) -> SkipFeedRecordResponse);
}
