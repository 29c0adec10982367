//! The types and functions of `kontiki_client::transactions` in this release. Frozen: do not edit.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::transactions::*;
use kontiki_client::*;
use tokio::sync::watch;

variants!(Decision { Commit, Abort });
implements!(Decision: Debug + Clone + Copy + PartialEq + Eq + Send + Sync);
fields!(Outcome { id: String, duplicate: Option<Bytes>, results: Vec<WriteResult> });
implements!(Outcome: Debug + Clone + PartialEq + Eq + Send + Sync);
variants!(WriteResult { Produced, Sent, Published, Appended, Done });
variant_fields!(WriteResult, Produced { partition: u32, offset: u64 });
variant_fields!(WriteResult, Sent { message_id: String, duplicate: bool });
variant_fields!(WriteResult, Published { queues: u32 });
variant_fields!(WriteResult, Appended { position: u64, revisions: Vec<(String, u64)> });
implements!(WriteResult: Debug + Clone + PartialEq + Eq + Send + Sync);
fields!(Prepared { id: String, duplicate: Option<Bytes> });
implements!(Prepared: Debug + Clone + PartialEq + Eq + Send + Sync);
implements!(QueueProcessor: Debug + Clone + Send + Sync);
variants!(Step { Idle, Committed(Outcome), Failed(Failure), Dropped(Error) });
implements!(Step: Debug + Clone + PartialEq + Send + Sync);
fields!(Summary { committed: u64, failed: u64, dropped: u64 });
implements!(Summary: Debug + Clone + Copy + Default + PartialEq + Eq + Send + Sync);
implements!(TopicProcessor: Debug + Send);
implements!(Unit: Debug + Clone + Send + Sync);
implements!(IdempotencyKey: Debug + Clone + PartialEq + Send + Sync);
variants!(Expected { Any, None, Offset(u64) });
implements!(Expected: Debug + Clone + Copy + PartialEq + Eq + Send + Sync);
implements!(IdempotencyKey: for<'a> From<&'a str>);
implements!(IdempotencyKey: From<String>);

async fn client_decide_transaction(
    this: &Client,
    id: &str,
    decision: Decision,
) -> Result<v1::TransactionDescription, Error> {
    crate::checks::send(Client::decide_transaction(this, id, decision)).await
}
async fn client_describe_transaction(
    this: &Client,
    id: &str,
) -> Result<v1::TransactionDescription, Error> {
    crate::checks::send(Client::describe_transaction(this, id)).await
}
async fn client_describe_key(
    this: &Client,
    key: &str,
) -> Result<Option<v1::IdempotencyKeyDescription>, Error> {
    crate::checks::send(Client::describe_key(this, key)).await
}
async fn client_list_transactions(
    this: &Client,
    prefix: &str,
) -> Result<Vec<v1::TransactionDescription>, Error> {
    crate::checks::send(Client::list_transactions(this, prefix)).await
}
async fn client_list_prepared(
    this: &Client,
    prefix: &str,
) -> Result<Vec<v1::TransactionDescription>, Error> {
    crate::checks::send(Client::list_prepared(this, prefix)).await
}
async fn client_fetch_stable_offsets(
    this: &Client,
    group: &str,
    partitions: Vec<v1::TopicPartition>,
) -> Result<Vec<v1::fetch_stable_offsets_response::Position>, Error> {
    crate::checks::send(Client::fetch_stable_offsets(this, group, partitions)).await
}
fn client_queue_processor(
    this: &Client,
    queue: &str,
    options: WorkerOptions,
) -> Result<QueueProcessor, Error> {
    Client::queue_processor(this, queue, options)
}
async fn queue_processor_step<H, F>(this: &QueueProcessor, handler: H) -> Result<Step, Error>
where
    H: FnOnce(v1::IncomingMessage, Unit) -> F,
    F: Future<Output = Result<Unit, Failure>>,
{
    QueueProcessor::step::<H, F>(this, handler).await
}
async fn queue_processor_run<H, F>(
    this: &QueueProcessor,
    stop: watch::Receiver<bool>,
    handler: H,
) -> Result<Summary, Error>
where
    H: Fn(v1::IncomingMessage, Unit) -> F,
    F: Future<Output = Result<Unit, Failure>>,
{
    QueueProcessor::run::<H, F>(this, stop, handler).await
}
async fn client_topic_processor(
    this: &Client,
    options: GroupOptions,
) -> Result<TopicProcessor, Error> {
    crate::checks::send(Client::topic_processor(this, options)).await
}
async fn topic_processor_step<H, F>(this: &mut TopicProcessor, handler: H) -> Result<Step, Error>
where
    H: FnOnce(Fetched, Unit) -> F,
    F: Future<Output = Result<Unit, Failure>>,
{
    TopicProcessor::step::<H, F>(this, handler).await
}
async fn topic_processor_run<H, F>(
    this: TopicProcessor,
    stop: watch::Receiver<bool>,
    handler: H,
) -> Result<Summary, Error>
where
    H: FnMut(Fetched, Unit) -> F,
    F: Future<Output = Result<Unit, Failure>>,
{
    TopicProcessor::run::<H, F>(this, stop, handler).await
}
async fn topic_processor_close(this: TopicProcessor) {
    crate::checks::send(TopicProcessor::close(this)).await
}
fn idempotency_key_new(name: impl Into<String>) -> IdempotencyKey {
    IdempotencyKey::new(name)
}
fn idempotency_key_fingerprint(
    this: IdempotencyKey,
    fingerprint: impl Into<Bytes>,
) -> IdempotencyKey {
    IdempotencyKey::fingerprint(this, fingerprint)
}
fn idempotency_key_result(this: IdempotencyKey, result: impl Into<Bytes>) -> IdempotencyKey {
    IdempotencyKey::result(this, result)
}
fn idempotency_key_retention(this: IdempotencyKey, retention: Duration) -> IdempotencyKey {
    IdempotencyKey::retention(this, retention)
}
fn client_unit(this: &Client) -> Unit {
    Client::unit(this)
}
fn unit_produce(this: &mut Unit, record: NewRecord) -> &mut Unit {
    Unit::produce(this, record)
}
fn unit_send<'a>(this: &'a mut Unit, queue: &str, message: v1::OutgoingMessage) -> &'a mut Unit {
    Unit::send(this, queue, message)
}
fn unit_publish<'a>(
    this: &'a mut Unit,
    exchange: &str,
    publication: v1::Publication,
) -> &'a mut Unit {
    Unit::publish(this, exchange, publication)
}
fn unit_append<'a>(this: &'a mut Unit, store: &str, append: events::Append) -> &'a mut Unit {
    Unit::append(this, store, append)
}
fn unit_acknowledge<'a>(this: &'a mut Unit, queue: &str, receipt: &str) -> &'a mut Unit {
    Unit::acknowledge(this, queue, receipt)
}
fn unit_release<'a>(
    this: &'a mut Unit,
    queue: &str,
    receipt: &str,
    failure: Option<Failure>,
) -> &'a mut Unit {
    Unit::release(this, queue, receipt, failure)
}
fn unit_reject<'a>(
    this: &'a mut Unit,
    queue: &str,
    receipt: &str,
    failure: Failure,
) -> &'a mut Unit {
    Unit::reject(this, queue, receipt, failure)
}
fn unit_commit_offset<'a>(
    this: &'a mut Unit,
    group: &str,
    offset: v1::GroupOffset,
    expected: Expected,
) -> &'a mut Unit {
    Unit::commit_offset(this, group, offset, expected)
}
fn unit_key(this: &mut Unit, key: impl Into<IdempotencyKey>) -> &mut Unit {
    Unit::key(this, key)
}
fn unit_timeout(this: &mut Unit, timeout: Duration) -> &mut Unit {
    Unit::timeout(this, timeout)
}
async fn unit_commit(this: &Unit) -> Result<Outcome, Error> {
    crate::checks::send(Unit::commit(this)).await
}
async fn unit_prepare(this: &Unit) -> Result<Prepared, Error> {
    crate::checks::send(Unit::prepare(this)).await
}
