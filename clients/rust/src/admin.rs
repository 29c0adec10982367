//! The admin client: one method for each call of the gRPC API.

use kontiki_proto::v1;
use v1::backup_client::BackupClient;
use v1::queue_client::QueueClient;

use crate::client::RetryPolicy;
use crate::{Client, Error};

/// A client for managing topics, queues, exchanges, groups, schemas, users and the cluster.
///
/// Created by [`Client::admin`]. Each method makes one call of the gRPC API, with the request and
/// response types of [`v1`]. Clones are cheap.
///
/// A call tries the nodes in turn until one responds. Read-only and idempotent calls are retried
/// for up to `retry_timeout_ms`. Other calls are retried only if the failed attempt certainly had
/// no effect, and otherwise fail with UNKNOWN.
#[derive(Debug, Clone)]
pub struct Admin {
    client: Client,
}

/// Defines client methods that operate on a queue's messages. Each method tries the queue's leader
/// first.
macro_rules! queue_calls {
    ($($(#[$doc:meta])* $retry:ident $name:ident($request:ident) -> $response:ident;)*) => {
        impl Admin {$(
            $(#[$doc])*
            ///
            /// # Errors
            /// Returns the node's error if the request is rejected, UNAVAILABLE if no node can
            /// serve it within `retry_timeout_ms`, or UNKNOWN if it may have taken effect.
            pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, Error> {
                let queue = request.queue.clone();
                let method = v1::queue_client::methods::$name;
                self.client.call(RetryPolicy::$retry).near(&queue).unary(method, request).await
            }
        )*}
    };
}

macro_rules! calls {
    ($($(#[$doc:meta])* $service:ident $retry:ident
       $name:ident($request:ident) -> $response:ident;)*) => {
        impl Admin {$(
            $(#[$doc])*
            ///
            /// # Errors
            /// Returns the node's error if the request is rejected, UNAVAILABLE if no node can
            /// serve it within `retry_timeout_ms`, or UNKNOWN if it may have taken effect.
            pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, Error> {
                let method = v1::$service::methods::$name;
                self.client.call(RetryPolicy::$retry).unary(method, request).await
            }
        )*}
    };
}

calls! {
    /// Creates a topic.
    topics_client IfNoEffect create_topic(CreateTopicRequest) -> CreateTopicResponse;
    /// Changes settings of a topic.
    topics_client IfNoEffect alter_topic(AlterTopicRequest) -> AlterTopicResponse;
    /// Returns the settings, partitions, sizes and offsets of a topic.
    topics_client Always describe_topic(DescribeTopicRequest) -> DescribeTopicResponse;
    /// Returns one page of topic names.
    topics_client Always list_topics(ListTopicsRequest) -> ListTopicsResponse;
    /// Deletes a topic and its records.
    topics_client IfNoEffect delete_topic(DeleteTopicRequest) -> DeleteTopicResponse;
    /// Increases the number of partitions of a topic.
    topics_client IfNoEffect add_partitions(AddPartitionsRequest) -> AddPartitionsResponse;

    /// Creates a feed: a durable subscription that copies its records to a queue.
    feeds_client IfNoEffect create_feed(CreateFeedRequest) -> CreateFeedResponse;
    /// Returns the definition and progress of a feed.
    feeds_client Always describe_feed(DescribeFeedRequest) -> DescribeFeedResponse;
    /// Omits the record at which a feed is paused because its queue refuses that record.
    feeds_client IfNoEffect skip_feed_record(SkipFeedRecordRequest) -> SkipFeedRecordResponse;
    /// Gives a feed another owner. The feed keeps its positions.
    feeds_client Always set_feed_owner(SetFeedOwnerRequest) -> SetFeedOwnerResponse;

    /// Adds a schema to a subject as its next version, or returns the version that already has it.
    schemas_client Always register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse;
    /// Returns the reasons why a schema could not be added to a subject, if any.
    schemas_client Always check_schema(CheckSchemaRequest) -> CheckSchemaResponse;
    /// Returns the version of a subject that has a given schema.
    schemas_client Always lookup_schema(LookupSchemaRequest) -> LookupSchemaResponse;
    /// Returns a schema by its id, and the versions that have it.
    schemas_client Always get_schema(GetSchemaRequest) -> GetSchemaResponse;
    /// Returns one version of a subject.
    schemas_client Always get_schema_version(GetSchemaVersionRequest) -> GetSchemaVersionResponse;
    /// Returns one page of subject names.
    schemas_client Always list_subjects(ListSubjectsRequest) -> ListSubjectsResponse;
    /// Returns the versions and converters of a subject.
    schemas_client Always describe_subject(DescribeSubjectRequest) -> DescribeSubjectResponse;
    /// Deletes one version of a subject, or all of them.
    schemas_client IfNoEffect delete_schemas(DeleteSchemasRequest) -> DeleteSchemasResponse;
    /// Returns the settings of a subject or of the registry.
    schemas_client Always get_schema_config(GetSchemaConfigRequest) -> SchemaConfig;
    /// Changes the settings of a subject or of the registry.
    schemas_client Always alter_schema_config(AlterSchemaConfigRequest) -> SchemaConfig;
    /// Adds a converter to a subject, or replaces the one between the same versions.
    schemas_client Always set_converter(SetConverterRequest) -> SetConverterResponse;
    /// Deletes a converter.
    schemas_client IfNoEffect delete_converter(DeleteConverterRequest) -> DeleteConverterResponse;

    /// Creates a queue.
    queue_client IfNoEffect create_queue(CreateQueueRequest) -> CreateQueueResponse;
    /// Changes settings of a queue.
    queue_client IfNoEffect alter_queue(AlterQueueRequest) -> AlterQueueResponse;
    /// Returns the settings of a queue and its number of messages in each state.
    queue_client Always describe_queue(DescribeQueueRequest) -> DescribeQueueResponse;
    /// Returns one page of queue names.
    queue_client Always list_queues(ListQueuesRequest) -> ListQueuesResponse;
    /// Deletes a queue and its messages.
    queue_client IfNoEffect delete_queue(DeleteQueueRequest) -> DeleteQueueResponse;
    /// Deletes the available and scheduled messages of a queue. Leased messages remain.
    queue_client IfNoEffect purge_queue(PurgeQueueRequest) -> PurgeQueueResponse;
    /// Examines the next part of a queue, and returns the messages that match a filter.
    inspection_client Always scan_queue(ScanQueueRequest) -> ScanQueueResponse;
    /// Examines the next part of a queue, and counts its messages by dead-letter reason and origin.
    inspection_client Always summarize_queue(SummarizeQueueRequest) -> SummarizeQueueResponse;
    /// Deletes messages by their ids. It is safe to repeat after UNKNOWN, but then counts the
    /// messages that are already deleted as skipped.
    inspection_client IfNoEffect delete_messages(DeleteMessagesRequest) -> DeleteMessagesResponse;
    /// Starts a background redrive, which moves messages of a queue to another queue or back to
    /// their source queues.
    queue_client IfNoEffect start_redrive(RedriveRequest) -> StartRedriveResponse;
    /// Returns the recent redrives of a queue, newest first.
    queue_client Always list_redrives(ListRedrivesRequest) -> ListRedrivesResponse;
    /// Returns the progress of a redrive.
    queue_client Always describe_redrive(DescribeRedriveRequest) -> DescribeRedriveResponse;
    /// Cancels a redrive. Has no effect if the redrive has finished.
    queue_client Always cancel_redrive(CancelRedriveRequest) -> CancelRedriveResponse;

    /// Creates an exchange. Succeeds if an identical exchange already exists.
    exchanges_client Always create_exchange(CreateExchangeRequest) -> CreateExchangeResponse;
    /// Deletes an exchange and its bindings.
    exchanges_client IfNoEffect delete_exchange(DeleteExchangeRequest) -> DeleteExchangeResponse;
    /// Returns one page of exchanges.
    exchanges_client Always list_exchanges(ListExchangesRequest) -> ListExchangesResponse;
    /// Returns the definition of an exchange.
    exchanges_client Always describe_exchange(DescribeExchangeRequest)
        -> DescribeExchangeResponse;
    /// Binds a queue or an exchange to an exchange. Succeeds if the binding already exists.
    exchanges_client Always bind(BindRequest) -> BindResponse;
    /// Deletes a binding. Succeeds if the binding does not exist.
    exchanges_client Always unbind(UnbindRequest) -> UnbindResponse;
    /// Returns one page of bindings.
    exchanges_client Always list_bindings(ListBindingsRequest) -> ListBindingsResponse;
    /// Publishes messages to an exchange. Messages fail individually, so check every result.
    ///
    /// The request is not retried if it may have been stored. To retry safely after UNKNOWN, give
    /// each message a deduplication id and publish it again.
    exchanges_client IfNoEffect publish(PublishRequest) -> PublishResponse;

    /// Creates a durable subscription.
    pub_sub_client IfNoEffect create_subscription(CreateSubscriptionRequest)
        -> CreateSubscriptionResponse;
    /// Deletes a durable subscription.
    pub_sub_client IfNoEffect delete_subscription(DeleteSubscriptionRequest)
        -> DeleteSubscriptionResponse;
    /// Returns one page of durable subscriptions, and all open subscriptions.
    pub_sub_client Always list_subscriptions(ListSubscriptionsRequest) -> ListSubscriptionsResponse;

    /// Returns one page of consumer groups.
    groups_client Always list_groups(ListGroupsRequest) -> ListGroupsResponse;
    /// Returns the members, committed offsets and lag of a consumer group.
    groups_client Always describe_group(DescribeGroupRequest) -> DescribeGroupResponse;
    /// Sets the committed offsets of a consumer group that has no members. Partitions fail
    /// individually, so check the failures in the response.
    groups_client Always reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse;
    /// Deletes a consumer group that has no members.
    groups_client IfNoEffect delete_group(DeleteGroupRequest) -> DeleteGroupResponse;

    /// Returns the nodes and shards of the cluster.
    cluster_client Always describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse;
    /// Returns the queues, groups, subscriptions and transactions that need attention.
    cluster_client Always diagnose(DiagnoseRequest) -> DiagnoseResponse;
    /// Adds a node to the cluster.
    cluster_client IfNoEffect add_node(AddNodeRequest) -> AddNodeResponse;
    /// Starts removing a node from the cluster. Its shards move to other nodes first.
    cluster_client IfNoEffect remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
    /// Cancels the removal of a node.
    cluster_client Always keep_node(KeepNodeRequest) -> KeepNodeResponse;
    /// Moves a shard to a set of nodes.
    cluster_client IfNoEffect move_shard(MoveShardRequest) -> MoveShardResponse;
    /// Transfers the leadership of a shard to another of its replicas.
    cluster_client IfNoEffect transfer_leadership(TransferLeadershipRequest)
        -> TransferLeadershipResponse;
    /// Adds shards and waits until they serve, or only returns the plan.
    cluster_client Always add_shards(AddShardsRequest) -> AddShardsResponse;
    /// Spreads shards and leaderships evenly over the nodes, or only returns the plan.
    cluster_client IfNoEffect rebalance(RebalanceRequest) -> RebalanceResponse;
    /// Selects the replica moves that the cluster starts by itself.
    cluster_client Always set_autopilot(SetAutopilotRequest) -> SetAutopilotResponse;
    /// Starts moving a partition, a queue or an event store to another shard.
    cluster_client IfNoEffect move_partition(MovePartitionRequest) -> MovePartitionResponse;
    /// Returns the unfinished partition moves, or the last move of each partition of one topic.
    cluster_client Always list_partition_moves(ListPartitionMovesRequest)
        -> ListPartitionMovesResponse;
    /// Cancels running partition moves.
    cluster_client Always cancel_partition_moves(CancelPartitionMovesRequest)
        -> CancelPartitionMovesResponse;
    /// Starts the moves that spread partitions evenly over the shards, or only returns the plan.
    cluster_client IfNoEffect rebalance_partitions(RebalancePartitionsRequest)
        -> RebalancePartitionsResponse;
    /// Raises the cluster's feature level. All nodes must run a release that supports it.
    cluster_client Always raise_feature_level(RaiseFeatureLevelRequest)
        -> RaiseFeatureLevelResponse;

    /// Starts a backup by taking a point-in-time copy of all shards. The nodes keep the copies
    /// until the backup ends or expires.
    backup_client Always begin_backup(BeginBackupRequest) -> BeginBackupResponse;
    /// Keeps a backup from expiring. Call this at least once a minute.
    backup_client Always keep_backup(KeepBackupRequest) -> KeepBackupResponse;
    /// Ends a backup and releases its copies of the shards.
    backup_client Always end_backup(EndBackupRequest) -> EndBackupResponse;
    /// Reports that a backup has been stored completely, for the cluster's metrics.
    backup_client Always record_backup(RecordBackupRequest) -> RecordBackupResponse;
    /// Prepares a new cluster for restoring a backup, or returns the progress of the restore.
    backup_client Always begin_restore(BeginRestoreRequest) -> BeginRestoreResponse;
    /// Uploads the next part of a shard's backup during a restore.
    backup_client Always restore_part(RestorePartRequest) -> RestorePartResponse;
    /// Completes a restore. The cluster then serves the restored data.
    backup_client Always finish_restore(FinishRestoreRequest) -> FinishRestoreResponse;
    /// Returns the backup that a standby holds or is applying.
    backup_client Always describe_standby(DescribeStandbyRequest) -> DescribeStandbyResponse;
    /// Begins or resumes applying a backup to a standby.
    backup_client Always follow_backup(FollowBackupRequest) -> BeginRestoreResponse;
    /// Makes a key range of a standby's shard equal to the rows of a backup.
    backup_client Always replace_range(ReplaceRangeRequest) -> RestorePartResponse;
    /// Reports that a standby has all parts of its backup.
    backup_client Always complete_backup(FinishRestoreRequest) -> FinishRestoreResponse;
    /// Takes one step of a planned switch from a primary to its standby.
    backup_client Always switch_primary(SwitchPrimaryRequest) -> SwitchPrimaryResponse;
    /// Returns one page of the grace periods of restored or promoted data.
    backup_client Always describe_grace(DescribeGraceRequest) -> DescribeGraceResponse;
    /// Ends grace periods, or lets a queue deliver its expired messages.
    backup_client Always change_grace(ChangeGraceRequest) -> ChangeGraceResponse;

    /// Returns the definitions of topics, queues and other objects.
    definitions_client Always export_definitions(ExportDefinitionsRequest)
        -> ExportDefinitionsResponse;
    /// Validates definitions, and returns the changes that make the cluster match them.
    definitions_client Always plan_definitions(PlanDefinitionsRequest) -> PlanDefinitionsResponse;
    /// Makes one change of a plan.
    definitions_client Always apply_definition(ApplyDefinitionRequest) -> ApplyDefinitionResponse;

    /// Creates a mirror of a Kafka topic, or updates its partitions and configs.
    mirrors_client Always sync_mirror(SyncMirrorRequest) -> SyncMirrorResponse;
    /// Returns one page of mirrors.
    mirrors_client Always list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse;
    /// Copies a range of a partition's offsets to a mirror.
    mirrors_client Always append_mirror(AppendMirrorRequest) -> AppendMirrorResponse;
    /// Copies committed offsets of a consumer group from the source of mirrors.
    mirrors_client Always copy_offsets(CopyOffsetsRequest) -> CopyOffsetsResponse;
    /// Makes a mirror an ordinary topic.
    mirrors_client Always promote_mirror(PromoteMirrorRequest) -> PromoteMirrorResponse;

    /// Looks up offsets. Partitions fail individually, so check every result.
    log_client Always list_offsets(ListOffsetsRequest) -> ListOffsetsResponse;
    /// Allocates an id for an idempotent producer, or bumps the epoch of an existing id. An id that
    /// is never used takes no resources.
    log_client Always init_producer(InitProducerRequest) -> InitProducerResponse;
    /// Deletes the records below an offset. Partitions fail individually, so check every result.
    log_client Always delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse;
    /// Gives up a record batch of which no replica has an intact copy.
    log_client IfNoEffect skip_damaged(SkipDamagedRequest) -> SkipDamagedResponse;
    /// Sends a single produce request, without batching, sequence numbers or retries of failed
    /// partitions. Intended for tools and tests. Partitions fail individually, so check every
    /// result.
    log_client IfNoEffect produce(ProduceRequest) -> ProduceResponse;
    /// Sends a single fetch request, without prefetching. Intended for tools and tests. Partitions
    /// fail individually, so check every result.
    log_client Always fetch(FetchRequest) -> FetchResponse;

    /// Returns the principal that this client is authenticated as.
    access_client Always who_am_i(WhoAmIRequest) -> WhoAmIResponse;
    /// Creates a user.
    access_client IfNoEffect create_user(CreateUserRequest) -> CreateUserResponse;
    /// Changes the password, roles or limits of a user.
    access_client Always alter_user(AlterUserRequest) -> AlterUserResponse;
    /// Changes the given limits of a user and leaves the others unchanged.
    access_client Always alter_user_limits(AlterUserLimitsRequest) -> AlterUserLimitsResponse;
    /// Declares a user local or external.
    access_client Always set_user_origin(SetUserOriginRequest) -> SetUserOriginResponse;
    /// Deletes a user, and names the user's feeds, which are now paused.
    access_client IfNoEffect delete_user(DeleteUserRequest) -> DeleteUserResponse;
    /// Returns one page of users, ordered by name.
    access_client Always list_users(ListUsersRequest) -> ListUsersResponse;
    /// Creates an access key. Its secret is returned only once.
    access_client IfNoEffect
    create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse;
    /// Deletes an access key.
    access_client IfNoEffect
    delete_access_key(DeleteAccessKeyRequest) -> DeleteAccessKeyResponse;
    /// Creates a role.
    access_client IfNoEffect create_role(CreateRoleRequest) -> CreateRoleResponse;
    /// Deletes a role. The role must not be assigned to any user.
    access_client IfNoEffect delete_role(DeleteRoleRequest) -> DeleteRoleResponse;
    /// Returns all roles.
    access_client Always list_roles(ListRolesRequest) -> ListRolesResponse;
    /// Adds an access rule.
    access_client Always add_rule(AddRuleRequest) -> AddRuleResponse;
    /// Deletes an access rule.
    access_client IfNoEffect delete_rule(DeleteRuleRequest) -> DeleteRuleResponse;
    /// Returns all access rules.
    access_client Always list_rules(ListRulesRequest) -> ListRulesResponse;
    /// Returns whether a login has a permission on a resource, and why.
    access_client Always check_permission(CheckPermissionRequest) -> CheckPermissionResponse;
}

queue_calls! {
    /// Sends messages to a queue.
    ///
    /// The request is not retried if it may have been stored. To retry safely after UNKNOWN, give
    /// each message a deduplication id and send it again.
    IfNoEffect send(SendRequest) -> SendResponse;
    /// Receives and leases one batch of messages. If the response is lost, its messages are
    /// redelivered when their leases expire.
    Always receive(ReceiveRequest) -> ReceiveResponse;
    /// Acknowledges messages. Messages fail individually, so check every result.
    IfNoEffect acknowledge(AcknowledgeRequest) -> SettleResponse;
    /// Releases messages for redelivery. Messages fail individually, so check every result.
    IfNoEffect release(ReleaseRequest) -> SettleResponse;
    /// Rejects messages. Messages fail individually, so check every result.
    IfNoEffect reject(RejectRequest) -> SettleResponse;
    /// Extends the leases of messages. Messages fail individually, so check every result.
    Always extend(ExtendRequest) -> SettleResponse;
    /// Returns one page of a queue's messages without leasing them.
    Always peek(PeekRequest) -> PeekResponse;
}

impl Admin {
    /// Receives messages with a caller-chosen attempt id, like SQS's `ReceiveRequestAttemptId`. If
    /// the response is lost, a retry with the same id returns the same messages.
    ///
    /// # Errors
    /// Same as [`receive`](Self::receive).
    pub async fn receive_attempt(
        &self,
        request: v1::ReceiveAttemptRequest,
    ) -> Result<v1::ReceiveResponse, Error> {
        let bytes_max = self.client.options().message_bytes_max;
        let queue = request.receive.as_ref().map_or_else(String::new, |of| of.queue.clone());
        self.client
            .call(RetryPolicy::Always)
            .near(&queue)
            .custom(request, |channel, request| async move {
                let mut queues = QueueClient::new(channel).max_decoding_message_size(bytes_max);
                queues.receive_attempt(request).await
            })
            .await
    }

    /// Moves messages of a queue to another queue or back to their source queues, and calls
    /// `progress` with each progress update.
    ///
    /// Dropping the future cancels the redrive. Messages that were already moved stay moved.
    ///
    /// # Errors
    /// Returns the node's error if the request is rejected, or CONFLICT if the redrive was canceled
    /// or failed, which includes leaving a selected message in the queue, such as a leased one.
    /// After a connection error the redrive may still be running (see
    /// [`Admin::list_redrives`]); the client does not restart it.
    pub async fn redrive(
        &self,
        request: v1::RedriveRequest,
        mut progress: impl FnMut(&v1::RedriveProgress),
    ) -> Result<v1::RedriveProgress, Error> {
        let mut updates = self
            .client
            .call(RetryPolicy::IfNoEffect)
            .custom(request, |channel, mut request| async move {
                // No timeout: a redrive can run arbitrarily long.
                request.metadata_mut().remove("grpc-timeout");
                QueueClient::new(channel).redrive(request).await
            })
            .await?;
        let mut last = v1::RedriveProgress::default();
        loop {
            match updates.message().await {
                Ok(Some(update)) => {
                    progress(&update);
                    last = update;
                }
                Ok(None) if last.done => return Ok(last),
                Ok(None) => {
                    let message = format!(
                        "redrive stream ended early, after {} messages were moved",
                        last.moved
                    );
                    return Err(Error::new(v1::ErrorKind::Unknown, message));
                }
                Err(status) => return Err(Error::from_status(&status, "the node")),
            }
        }
    }

    /// Opens a stream of the parts of one shard's backup. The final part is marked as the last.
    ///
    /// # Errors
    /// Returns an error if the node rejects the request or is unreachable.
    pub async fn read_backup(&self, request: v1::ReadBackupRequest) -> Result<BackupParts, Error> {
        let bytes_max = self.client.options().message_bytes_max;
        let read = |channel, mut request: tonic::Request<v1::ReadBackupRequest>| async move {
            // No timeout: reading a shard can take arbitrarily long.
            request.metadata_mut().remove("grpc-timeout");
            BackupClient::new(channel)
                .max_decoding_message_size(bytes_max)
                .read_backup(request)
                .await
        };
        self.client.call(RetryPolicy::Always).custom(request, read).await.map(BackupParts)
    }

    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }
}

/// A stream of the parts of one shard's backup, returned by [`Admin::read_backup`].
#[derive(Debug)]
pub struct BackupParts(tonic::Streaming<v1::BackupPart>);

impl BackupParts {
    /// Returns the next part, or `None` when the stream ends. The backup of the shard is complete
    /// only if a part was marked as the last.
    ///
    /// # Errors
    /// Returns an error if the connection breaks or the node fails to read the backup.
    pub async fn next(&mut self) -> Result<Option<v1::BackupPart>, Error> {
        self.0.message().await.map_err(|status| Error::from_status(&status, "the node"))
    }
}
