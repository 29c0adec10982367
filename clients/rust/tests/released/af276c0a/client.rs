//! The types and functions of `kontiki_client` in this release. Frozen: do not edit.

use std::fmt;
use std::fmt::Debug;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use kontiki_client::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

implements!(Admin: Debug + Clone + Send + Sync);
implements!(BackupParts: Debug + Send);
call!(create_topic(CreateTopicRequest) -> CreateTopicResponse);
call!(alter_topic(AlterTopicRequest) -> AlterTopicResponse);
call!(describe_topic(DescribeTopicRequest) -> DescribeTopicResponse);
call!(list_topics(ListTopicsRequest) -> ListTopicsResponse);
call!(delete_topic(DeleteTopicRequest) -> DeleteTopicResponse);
call!(add_partitions(AddPartitionsRequest) -> AddPartitionsResponse);
call!(create_feed(CreateFeedRequest) -> CreateFeedResponse);
call!(describe_feed(DescribeFeedRequest) -> DescribeFeedResponse);
call!(register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse);
call!(check_schema(CheckSchemaRequest) -> CheckSchemaResponse);
call!(lookup_schema(LookupSchemaRequest) -> LookupSchemaResponse);
call!(get_schema(GetSchemaRequest) -> GetSchemaResponse);
call!(get_schema_version(GetSchemaVersionRequest) -> GetSchemaVersionResponse);
call!(list_subjects(ListSubjectsRequest) -> ListSubjectsResponse);
call!(describe_subject(DescribeSubjectRequest) -> DescribeSubjectResponse);
call!(delete_schemas(DeleteSchemasRequest) -> DeleteSchemasResponse);
call!(get_schema_config(GetSchemaConfigRequest) -> SchemaConfig);
call!(alter_schema_config(AlterSchemaConfigRequest) -> SchemaConfig);
call!(set_converter(SetConverterRequest) -> SetConverterResponse);
call!(delete_converter(DeleteConverterRequest) -> DeleteConverterResponse);
call!(create_queue(CreateQueueRequest) -> CreateQueueResponse);
call!(alter_queue(AlterQueueRequest) -> AlterQueueResponse);
call!(describe_queue(DescribeQueueRequest) -> DescribeQueueResponse);
call!(list_queues(ListQueuesRequest) -> ListQueuesResponse);
call!(delete_queue(DeleteQueueRequest) -> DeleteQueueResponse);
call!(purge_queue(PurgeQueueRequest) -> PurgeQueueResponse);
call!(scan_queue(ScanQueueRequest) -> ScanQueueResponse);
call!(summarize_queue(SummarizeQueueRequest) -> SummarizeQueueResponse);
call!(delete_messages(DeleteMessagesRequest) -> DeleteMessagesResponse);
call!(start_redrive(RedriveRequest) -> StartRedriveResponse);
call!(list_redrives(ListRedrivesRequest) -> ListRedrivesResponse);
call!(describe_redrive(DescribeRedriveRequest) -> DescribeRedriveResponse);
call!(cancel_redrive(CancelRedriveRequest) -> CancelRedriveResponse);
call!(create_exchange(CreateExchangeRequest) -> CreateExchangeResponse);
call!(delete_exchange(DeleteExchangeRequest) -> DeleteExchangeResponse);
call!(list_exchanges(ListExchangesRequest) -> ListExchangesResponse);
call!(describe_exchange(DescribeExchangeRequest) -> DescribeExchangeResponse);
call!(bind(BindRequest) -> BindResponse);
call!(unbind(UnbindRequest) -> UnbindResponse);
call!(list_bindings(ListBindingsRequest) -> ListBindingsResponse);
call!(publish(PublishRequest) -> PublishResponse);
call!(create_subscription(CreateSubscriptionRequest) -> CreateSubscriptionResponse);
call!(delete_subscription(DeleteSubscriptionRequest) -> DeleteSubscriptionResponse);
call!(list_subscriptions(ListSubscriptionsRequest) -> ListSubscriptionsResponse);
call!(list_groups(ListGroupsRequest) -> ListGroupsResponse);
call!(describe_group(DescribeGroupRequest) -> DescribeGroupResponse);
call!(reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse);
call!(delete_group(DeleteGroupRequest) -> DeleteGroupResponse);
call!(describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse);
call!(add_node(AddNodeRequest) -> AddNodeResponse);
call!(remove_node(RemoveNodeRequest) -> RemoveNodeResponse);
call!(keep_node(KeepNodeRequest) -> KeepNodeResponse);
call!(move_shard(MoveShardRequest) -> MoveShardResponse);
call!(transfer_leadership(TransferLeadershipRequest) -> TransferLeadershipResponse);
call!(add_shards(AddShardsRequest) -> AddShardsResponse);
call!(rebalance(RebalanceRequest) -> RebalanceResponse);
call!(raise_feature_level(RaiseFeatureLevelRequest) -> RaiseFeatureLevelResponse);
call!(begin_backup(BeginBackupRequest) -> BeginBackupResponse);
call!(keep_backup(KeepBackupRequest) -> KeepBackupResponse);
call!(end_backup(EndBackupRequest) -> EndBackupResponse);
call!(record_backup(RecordBackupRequest) -> RecordBackupResponse);
call!(begin_restore(BeginRestoreRequest) -> BeginRestoreResponse);
call!(restore_part(RestorePartRequest) -> RestorePartResponse);
call!(finish_restore(FinishRestoreRequest) -> FinishRestoreResponse);
call!(list_offsets(ListOffsetsRequest) -> ListOffsetsResponse);
call!(init_producer(InitProducerRequest) -> InitProducerResponse);
call!(delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse);
call!(produce(ProduceRequest) -> ProduceResponse);
call!(fetch(FetchRequest) -> FetchResponse);
call!(send(SendRequest) -> SendResponse);
call!(receive(ReceiveRequest) -> ReceiveResponse);
call!(acknowledge(AcknowledgeRequest) -> SettleResponse);
call!(release(ReleaseRequest) -> SettleResponse);
call!(reject(RejectRequest) -> SettleResponse);
call!(extend(ExtendRequest) -> SettleResponse);
call!(peek(PeekRequest) -> PeekResponse);
call!(who_am_i(WhoAmIRequest) -> WhoAmIResponse);
call!(create_user(CreateUserRequest) -> CreateUserResponse);
call!(alter_user(AlterUserRequest) -> AlterUserResponse);
call!(alter_user_limits(AlterUserLimitsRequest) -> AlterUserLimitsResponse);
call!(delete_user(DeleteUserRequest) -> DeleteUserResponse);
call!(list_users(ListUsersRequest) -> ListUsersResponse);
call!(create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse);
call!(delete_access_key(DeleteAccessKeyRequest) -> DeleteAccessKeyResponse);
call!(create_role(CreateRoleRequest) -> CreateRoleResponse);
call!(delete_role(DeleteRoleRequest) -> DeleteRoleResponse);
call!(list_roles(ListRolesRequest) -> ListRolesResponse);
call!(add_rule(AddRuleRequest) -> AddRuleResponse);
call!(delete_rule(DeleteRuleRequest) -> DeleteRuleResponse);
call!(list_rules(ListRulesRequest) -> ListRulesResponse);
implements!(Client: Debug + Clone + Send + Sync);
implements!(Fetched: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(Consumer: Debug + Send);
implements!(Position: Debug + Clone + Copy + PartialEq + Eq + Send + Sync);
implements!(OutOfRange: Debug + Clone + Copy + PartialEq + Eq);
implements!(OutOfRange: Default + Serialize + DeserializeOwned + Send + Sync);
implements!(ConsumerOptions: Debug + Clone + PartialEq + Eq + Serialize);
implements!(ConsumerOptions: DeserializeOwned + Send + Sync);
implements!(ConsumerOptions: Default);
implements!(Error: Debug + Clone + PartialEq + std::error::Error + Send + Sync);
implements!(Error: From<v1::Error>);
implements!(Error: From<kontiki_records::Error>);
implements!(GroupEvent: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(GroupConsumer: Debug + Send);
implements!(Begin: Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync);
implements!(GroupOptions: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(OutOfRange: From<Begin>);
implements!(GroupOptions: Default);
variants!(Isolation { ReadCommitted, ReadUncommitted });
implements!(Isolation: Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync);
implements!(Lookups: Debug + Clone + Send + Sync);
implements!(Options: Debug + Clone + PartialEq + Eq + Serialize);
implements!(Options: DeserializeOwned + Send + Sync);
implements!(Options: Default);
implements!(Producer: Debug + Clone + Send + Sync);
implements!(Delivered: Debug + Clone + Copy + PartialEq + Eq + Send + Sync);
implements!(Delivery: Debug + Send);
implements!(Delivery: Future<Output = Result<Delivered, Error>>);
implements!(Acks: Debug + Clone + Copy + PartialEq + Eq);
implements!(Acks: Default + Serialize + DeserializeOwned + Send + Sync);
implements!(ProducerOptions: Debug + Clone + PartialEq + Eq + Serialize);
implements!(ProducerOptions: DeserializeOwned + Send + Sync);
implements!(ProducerOptions: Default);
implements!(PublisherOptions: Debug + Clone + PartialEq + Eq + Serialize);
implements!(PublisherOptions: DeserializeOwned + Send + Sync);
implements!(Publisher: Debug + Clone + Send + Sync);
implements!(Publishing: Send);
implements!(PublisherOptions: Default);
implements!(Publishing: std::fmt::Debug);
implements!(Publishing: Future<Output = Result<Vec<v1::publish_response::Result>, Error>>);
implements!(NewRecord: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(ConsumedRecord: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(Response: Debug + Clone + Default + PartialEq + Send + Sync);
implements!(Security: Clone + Default + Send + Sync);
implements!(Security: fmt::Debug);
implements!(SenderOptions: Debug + Clone + PartialEq + Eq + Serialize);
implements!(SenderOptions: DeserializeOwned + Send + Sync);
implements!(Sender: Debug + Clone + Send + Sync);
implements!(Sending: Send);
implements!(SenderOptions: Default);
implements!(Sending: std::fmt::Debug);
implements!(Sending: Future<Output = Result<Vec<v1::send_response::Result>, Error>>);
implements!(SubscribeOptions: Debug + Clone + PartialEq + Send + Sync);
implements!(Published: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(Subscription: Debug + Send);
implements!(SubscribeOptions: Default);
implements!(WorkerOptions: Debug + Clone + Send + Sync);
implements!(Verdict: Debug + Clone + PartialEq + Send + Sync);
implements!(Failure: Debug + Clone + Default + PartialEq + Eq);
implements!(Failure: PartialOrd + Ord + Send + Sync);
implements!(WorkerSummary: Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync);
implements!(WorkerOptions: Default);

async fn admin_receive_attempt(
    this: &Admin,
    request: v1::ReceiveAttemptRequest,
) -> Result<v1::ReceiveResponse, Error> {
    crate::checks::send(Admin::receive_attempt(this, request)).await
}
async fn admin_redrive(
    this: &Admin,
    request: v1::RedriveRequest,
    progress: impl FnMut(&v1::RedriveProgress),
) -> Result<v1::RedriveProgress, Error> {
    Admin::redrive(this, request, progress).await
}
async fn admin_read_backup(
    this: &Admin,
    request: v1::ReadBackupRequest,
) -> Result<BackupParts, Error> {
    crate::checks::send(Admin::read_backup(this, request)).await
}
async fn backup_parts_next(this: &mut BackupParts) -> Result<Option<v1::BackupPart>, Error> {
    crate::checks::send(BackupParts::next(this)).await
}
fn client_new(options: Options) -> Result<Client, Error> {
    Client::new(options)
}
fn client_secured(options: Options, security: Security) -> Result<Client, Error> {
    Client::secured(options, security)
}
fn client_with_connect(options: Options, connect: Arc<dyn Connect>) -> Result<Client, Error> {
    Client::with_connect(options, connect)
}
fn client_with_isolation(this: &Client, isolation: Isolation) -> Client {
    Client::with_isolation(this, isolation)
}
fn client_converting(this: &Client, subject: &str, version: &str) -> Client {
    Client::converting(this, subject, version)
}
fn client_decoding(this: &Client) -> Client {
    Client::decoding(this)
}
fn client_isolation(this: &Client) -> Isolation {
    Client::isolation(this)
}
fn client_trouble(this: &Client) -> watch::Receiver<Option<Error>> {
    Client::trouble(this)
}
async fn client_metadata(this: &Client, topics: &[&str]) -> Result<v1::MetadataResponse, Error> {
    crate::checks::send(Client::metadata(this, topics)).await
}
async fn client_metadata_of_all(this: &Client) -> Result<v1::MetadataResponse, Error> {
    crate::checks::send(Client::metadata_of_all(this)).await
}
fn client_admin(this: &Client) -> Admin {
    Client::admin(this)
}
async fn client_producer(this: &Client, options: ProducerOptions) -> Result<Producer, Error> {
    crate::checks::send(Client::producer(this, options)).await
}
fn client_consumer(this: &Client, options: ConsumerOptions) -> Result<Consumer, Error> {
    Client::consumer(this, options)
}
fn client_options(this: &Client) -> &Options {
    Client::options(this)
}
async fn consumer_assign(
    this: &mut Consumer,
    topic: &str,
    partition: u32,
    from: Position,
) -> Result<(), Error> {
    crate::checks::send(Consumer::assign(this, topic, partition, from)).await
}
async fn consumer_unassign(this: &mut Consumer, topic: &str, partition: u32) -> Result<(), Error> {
    crate::checks::send(Consumer::unassign(this, topic, partition)).await
}
fn consumer_assignment(this: &Consumer) -> impl Iterator<Item = (&str, u32)> {
    Consumer::assignment(this)
}
async fn consumer_next(this: &mut Consumer) -> Result<Fetched, Error> {
    crate::checks::send(Consumer::next(this)).await
}
fn consumer_options_validate(this: &ConsumerOptions) -> Result<(), Error> {
    ConsumerOptions::validate(this)
}
fn error_is_retriable(this: &Error) -> bool {
    Error::is_retriable(this)
}
fn error_surely_not_done(this: &Error) -> bool {
    Error::surely_not_done(this)
}
async fn client_join_group(this: &Client, options: GroupOptions) -> Result<GroupConsumer, Error> {
    crate::checks::send(Client::join_group(this, options)).await
}
async fn group_consumer_next(this: &mut GroupConsumer) -> Result<Fetched, Error> {
    crate::checks::send(GroupConsumer::next(this)).await
}
fn group_consumer_records(
    this: &mut GroupConsumer,
) -> impl Stream<Item = Result<Fetched, Error>> + '_ {
    GroupConsumer::records(this)
}
async fn group_consumer_next_event(this: &mut GroupConsumer) -> Result<GroupEvent, Error> {
    crate::checks::send(GroupConsumer::next_event(this)).await
}
async fn group_consumer_commit(this: &mut GroupConsumer) -> Result<(), Error> {
    crate::checks::send(GroupConsumer::commit(this)).await
}
async fn group_consumer_commit_offsets(
    this: &mut GroupConsumer,
    offsets: Vec<v1::GroupOffset>,
) -> Result<(), Error> {
    crate::checks::send(GroupConsumer::commit_offsets(this, offsets)).await
}
async fn group_consumer_pause(
    this: &mut GroupConsumer,
    topic: &str,
    partition: u32,
) -> Result<(), Error> {
    crate::checks::send(GroupConsumer::pause(this, topic, partition)).await
}
fn group_consumer_resume(
    this: &mut GroupConsumer,
    topic: &str,
    partition: u32,
) -> Result<(), Error> {
    GroupConsumer::resume(this, topic, partition)
}
async fn group_consumer_seek(
    this: &mut GroupConsumer,
    topic: &str,
    partition: u32,
    to: Position,
) -> Result<(), Error> {
    crate::checks::send(GroupConsumer::seek(this, topic, partition, to)).await
}
fn group_consumer_assignment(
    this: &GroupConsumer,
) -> impl Iterator<Item = (&str, u32, Option<u64>)> {
    GroupConsumer::assignment(this)
}
async fn group_consumer_close(this: GroupConsumer) -> Result<(), Error> {
    crate::checks::send(GroupConsumer::close(this)).await
}
fn group_options_new(group: impl Into<String>, topics: &[&str]) -> GroupOptions {
    GroupOptions::new(group, topics)
}
fn group_options_validate(this: &GroupOptions) -> Result<(), Error> {
    GroupOptions::validate(this)
}
async fn client_list_offsets(
    this: &Client,
    request: v1::ListOffsetsRequest,
) -> Result<v1::ListOffsetsResponse, Error> {
    crate::checks::send(Client::list_offsets(this, request)).await
}
fn client_lookups(this: &Client, topic: &str) -> Lookups {
    Client::lookups(this, topic)
}
fn lookups_partition(this: Lookups, partition: u32) -> Lookups {
    Lookups::partition(this, partition)
}
fn lookups_after(
    this: Lookups,
    group: &str,
    store: &str,
    position: u64,
    timeout_ms: u32,
) -> Lookups {
    Lookups::after(this, group, store, position, timeout_ms)
}
async fn lookups_get(this: &Lookups, key: impl Into<Bytes>) -> Result<Option<v1::Record>, Error> {
    Lookups::get(this, key).await
}
async fn lookups_get_many(this: &Lookups, keys: &[Bytes]) -> Result<Vec<v1::KeyedRecord>, Error> {
    crate::checks::send(Lookups::get_many(this, keys)).await
}
async fn lookups_list(
    this: &Lookups,
    request: v1::ListRecordsRequest,
) -> Result<v1::ListRecordsResponse, Error> {
    crate::checks::send(Lookups::list(this, request)).await
}
fn options_bootstrap(addresses: &[&str]) -> Options {
    Options::bootstrap(addresses)
}
fn options_validate(this: &Options) -> Result<(), Error> {
    Options::validate(this)
}
async fn producer_send(this: &Producer, record: NewRecord) -> Result<Delivery, Error> {
    crate::checks::send(Producer::send(this, record)).await
}
async fn producer_flush(this: &Producer) -> Result<(), Error> {
    crate::checks::send(Producer::flush(this)).await
}
async fn producer_close(this: Producer) -> Result<(), Error> {
    crate::checks::send(Producer::close(this)).await
}
async fn producer_identity(this: &Producer) -> Option<(u64, u32)> {
    crate::checks::send(Producer::identity(this)).await
}
fn delivery_partition(this: &Delivery) -> u32 {
    Delivery::partition(this)
}
fn delivery_now(this: &Delivery) -> Option<Result<Delivered, Error>> {
    Delivery::now(this)
}
fn producer_options_validate(this: &ProducerOptions) -> Result<(), Error> {
    ProducerOptions::validate(this)
}
fn publisher_options_validate(this: &PublisherOptions) -> Result<(), Error> {
    PublisherOptions::validate(this)
}
fn client_publisher(this: &Client, options: PublisherOptions) -> Result<Publisher, Error> {
    Client::publisher(this, options)
}
async fn publisher_publish(
    this: &Publisher,
    exchange: &str,
    messages: Vec<v1::Publication>,
) -> Result<Publishing, Error> {
    crate::checks::send(Publisher::publish(this, exchange, messages)).await
}
fn new_record_new(topic: impl Into<Arc<str>>, value: impl Into<Bytes>) -> NewRecord {
    NewRecord::new(topic, value)
}
fn new_record_tombstone(topic: impl Into<Arc<str>>) -> NewRecord {
    NewRecord::tombstone(topic)
}
fn new_record_key(this: NewRecord, key: impl Into<Bytes>) -> NewRecord {
    NewRecord::key(this, key)
}
fn new_record_partition(this: NewRecord, partition: u32) -> NewRecord {
    NewRecord::partition(this, partition)
}
fn new_record_header(
    this: NewRecord,
    name: impl Into<String>,
    value: impl Into<Bytes>,
) -> NewRecord {
    NewRecord::header(this, name, value)
}
fn new_record_timestamp_ms(this: NewRecord, timestamp_ms: i64) -> NewRecord {
    NewRecord::timestamp_ms(this, timestamp_ms)
}
fn consumed_record_conversion_error(this: &ConsumedRecord) -> Option<&str> {
    ConsumedRecord::conversion_error(this)
}
fn response_new(body: impl Into<Bytes>) -> Response {
    Response::new(body)
}
fn response_failed(reason: impl Into<String>) -> Response {
    Response::failed(reason)
}
async fn client_request(
    this: &Client,
    request: v1::RequestRequest,
) -> Result<v1::RequestResponse, Error> {
    crate::checks::send(Client::request(this, request)).await
}
async fn client_reply(this: &Client, reply: v1::ReplyRequest) -> Result<v1::ReplyResponse, Error> {
    crate::checks::send(Client::reply(this, reply)).await
}
async fn client_respond(
    this: &Client,
    message: &v1::IncomingMessage,
    response: Response,
) -> Result<(), Error> {
    crate::checks::send(Client::respond(this, message, response)).await
}
fn security_tls() -> Security {
    Security::tls()
}
fn security_authority(this: Security, pem: impl AsRef<[u8]>) -> Security {
    Security::authority(this, pem)
}
fn security_authority_file(this: Security, path: impl AsRef<Path>) -> Result<Security, Error> {
    Security::authority_file(this, path)
}
fn security_certificate(
    this: Security,
    certificate: impl AsRef<[u8]>,
    key: impl AsRef<[u8]>,
) -> Security {
    Security::certificate(this, certificate, key)
}
fn security_certificate_files(
    this: Security,
    certificate: impl AsRef<Path>,
    key: impl AsRef<Path>,
) -> Result<Security, Error> {
    Security::certificate_files(this, certificate, key)
}
fn security_server_name(this: Security, name: impl Into<String>) -> Security {
    Security::server_name(this, name)
}
fn security_password(this: Security, user: &str, password: &str) -> Security {
    Security::password(this, user, password)
}
fn security_token(this: Security, token: &str) -> Result<Security, Error> {
    Security::token(this, token)
}
fn security_token_file(this: Security, path: impl Into<PathBuf>) -> Result<Security, Error> {
    Security::token_file(this, path)
}
fn sender_options_validate(this: &SenderOptions) -> Result<(), Error> {
    SenderOptions::validate(this)
}
async fn client_sender(
    this: &Client,
    queue: &str,
    options: SenderOptions,
) -> Result<Sender, Error> {
    crate::checks::send(Client::sender(this, queue, options)).await
}
async fn sender_send(this: &Sender, messages: Vec<v1::OutgoingMessage>) -> Result<Sending, Error> {
    crate::checks::send(Sender::send(this, messages)).await
}
async fn client_subscribe(this: &Client, options: SubscribeOptions) -> Result<Subscription, Error> {
    crate::checks::send(Client::subscribe(this, options)).await
}
async fn subscription_next(this: &mut Subscription) -> Result<Published, Error> {
    crate::checks::send(Subscription::next(this)).await
}
fn subscription_acknowledge(this: &mut Subscription, published: &Published) {
    Subscription::acknowledge(this, published)
}
async fn subscription_close(this: Subscription) -> Result<(), Error> {
    crate::checks::send(Subscription::close(this)).await
}
async fn client_find_message(
    this: &Client,
    request: v1::FindMessageRequest,
) -> Result<v1::FindMessageResponse, Error> {
    crate::checks::send(Client::find_message(this, request)).await
}
async fn client_describe_processing(
    this: &Client,
    queue: &str,
) -> Result<v1::DescribeProcessingResponse, Error> {
    crate::checks::send(Client::describe_processing(this, queue)).await
}
fn failure_new(class: impl Into<String>, error: impl ToString) -> Failure {
    Failure::new(class, error)
}
async fn client_work<F, W>(
    this: &Client,
    queue: &str,
    options: WorkerOptions,
    stop: watch::Receiver<bool>,
    work: W,
) -> Result<WorkerSummary, Error>
where
    F: Future<Output = Verdict> + Send + 'static,
    W: Fn(v1::IncomingMessage) -> F,
{
    Client::work::<F, W>(this, queue, options, stop, work).await
}

#[derive(Debug)]
struct Connector;

impl Connect for Connector {
    fn connect(&self, endpoint: tonic::transport::Endpoint) -> Connecting {
        Box::pin(async move { endpoint.connect().await })
    }
}

implements!(Admin: Debug + Clone + Send + Sync);
implements!(BackupParts: Debug + Send);
const _: fn(&Client) -> Client = Client::decoding_decimals;
const _: fn(events::Selection) -> events::Selection = events::Selection::complete;

async fn read_backup(admin: &Admin, request: v1::ReadBackupRequest) -> Result<(), Error> {
    let mut parts: BackupParts = crate::checks::send(admin.read_backup(request)).await?;
    let _: Option<v1::BackupPart> = crate::checks::send(parts.next()).await?;
    Ok(())
}

async fn offsets(client: &Client, group: &str, partitions: Vec<v1::TopicPartition>) {
    let _: Result<v1::FetchStableOffsetsResponse, Error> =
        crate::checks::send(client.fetch_stable_offsets_with_metadata(group, partitions)).await;
}

mod latest_calls {
    // The names that `call!` uses.
    use kontiki_client::{Error, Admin, v1};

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
    call!(switch_primary(SwitchPrimaryRequest) -> SwitchPrimaryResponse);
    call!(describe_grace(DescribeGraceRequest) -> DescribeGraceResponse);
    call!(change_grace(ChangeGraceRequest) -> ChangeGraceResponse);
    call!(describe_group(DescribeGroupRequest) -> DescribeGroupResponse);
    call!(list_queues(ListQueuesRequest) -> ListQueuesResponse);
    call!(begin_backup(BeginBackupRequest) -> BeginBackupResponse);
    call!(list_users(ListUsersRequest) -> ListUsersResponse);
    call!(set_user_origin(SetUserOriginRequest) -> SetUserOriginResponse);
}
