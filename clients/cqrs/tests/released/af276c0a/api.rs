//! The types and functions of `kontiki_cqrs` in this release. Frozen: do not edit.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use kontiki_client::events::EventStore;
use kontiki_client::{Client, WorkerOptions, v1};
use kontiki_cqrs::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

implements!(CommandBus: Debug + Clone + Send + Sync);
implements!(QueryBus: Debug + Clone + Send + Sync);
fields!(Receipt { version: u64, position: u64 });
implements!(Receipt: Debug + Clone + Copy + Default + PartialEq);
implements!(Receipt: Eq + Serialize + DeserializeOwned + Send + Sync);
variants!(Error {
    Client(kontiki_client::Error),
    Conflict,
    Rejected(String),
    Invalid(String),
    UndecodableEvent(String),
    EventFailed,
    Inconsistent,
});
variant_fields!(Error, Conflict { stream: String, expected: u64, actual: u64 });
variant_fields!(Error, EventFailed { position: u64, stream: String, reason: String });
variant_fields!(Error, Inconsistent { name: String, problem: &'static str });
implements!(Error: Debug + Clone + PartialEq + std::error::Error + Send + Sync);
implements!(ReadModel: Debug + Clone + Send + Sync);
implements!(Entries: Debug + Send);
variants!(Input<u8> { Message(u8), Reply, Timeout(String) });
variant_fields!(Input<u8>, Reply { command: String, result: Result<Bytes, String> });

fn entity_new<A: Aggregate>(id: &str) -> Entity<A> {
    Entity::<A>::new(id)
}
fn entity_stream<A: Aggregate>(this: &Entity<A>) -> &str {
    Entity::<A>::stream(this)
}
fn entity_state<A: Aggregate>(this: &Entity<A>) -> &A {
    Entity::<A>::state(this)
}
fn entity_version<A: Aggregate>(this: &Entity<A>) -> u64 {
    Entity::<A>::version(this)
}
fn entity_record<'a, A: Aggregate>(
    this: &'a mut Entity<A>,
    event: &A::Event,
) -> Result<&'a mut v1::NewEvent, Error> {
    Entity::<A>::record(this, event)
}
fn command_bus_new(client: &Client, queue: &str) -> CommandBus {
    CommandBus::new(client, queue)
}
fn command_bus_timeout(this: CommandBus, timeout: Duration) -> CommandBus {
    CommandBus::timeout(this, timeout)
}
async fn command_bus_send<C: Command>(this: &CommandBus, command: &C) -> Result<Receipt, Error> {
    CommandBus::send::<C>(this, command).await
}
async fn command_bus_send_with_id<C: Command>(
    this: &CommandBus,
    id: &str,
    command: &C,
) -> Result<Receipt, Error> {
    CommandBus::send_with_id::<C>(this, id, command).await
}
fn query_bus_new(client: &Client, queue: &str) -> QueryBus {
    QueryBus::new(client, queue)
}
fn query_bus_timeout(this: QueryBus, timeout: Duration) -> QueryBus {
    QueryBus::timeout(this, timeout)
}
async fn query_bus_ask<R: DeserializeOwned>(
    this: &QueryBus,
    query: &impl Serialize,
) -> Result<R, Error> {
    QueryBus::ask::<R>(this, query).await
}
async fn serve_commands<C: Command>(
    repository: &Repository<C::Aggregate>,
    queue: &str,
    options: WorkerOptions,
    stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    kontiki_cqrs::serve_commands::<C>(repository, queue, options, stop).await
}
fn error_is_conflict(this: &Error) -> bool {
    Error::is_conflict(this)
}
fn decode_event<E: DeserializeOwned>(event: &v1::Event) -> Result<E, Error> {
    kontiki_cqrs::decode_event::<E>(event)
}
fn projector_new<P: Projection>(model: &ReadModel, projection: P) -> Projector<P> {
    Projector::<P>::new(model, projection)
}
fn projector_dead_letter_queue<P: Projection>(this: Projector<P>, queue: &str) -> Projector<P> {
    Projector::<P>::dead_letter_queue(this, queue)
}
fn projector_cache_bytes_max<P: Projection>(this: Projector<P>, bytes: usize) -> Projector<P> {
    Projector::<P>::cache_bytes_max(this, bytes)
}
async fn projector_run<P: Projection>(
    this: &Projector<P>,
    stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    crate::checks::send(Projector::<P>::run(this, stop)).await
}
fn view_get<T: DeserializeOwned>(this: &mut View<'_>, key: &str) -> Result<Option<T>, Error> {
    View::get::<T>(this, key)
}
fn view_put<T: Serialize>(
    this: &mut View<'_>,
    key: impl Into<String>,
    value: &T,
) -> Result<(), Error> {
    View::put::<T>(this, key, value)
}
fn view_delete(this: &mut View<'_>, key: impl Into<String>) {
    View::delete(this, key)
}
async fn serve_queries<Q, R, H, F>(
    client: &Client,
    queue: &str,
    options: WorkerOptions,
    stop: watch::Receiver<bool>,
    handler: H,
) -> Result<(), Error>
where
    Q: DeserializeOwned,
    R: Serialize + 'static,
    H: Fn(Q) -> F,
    F: Future<Output = Result<R, Error>> + Send + 'static,
{
    kontiki_cqrs::serve_queries::<Q, R, H, F>(client, queue, options, stop, handler).await
}
fn read_model_new(store: &EventStore, name: &str) -> ReadModel {
    ReadModel::new(store, name)
}
fn read_model_after(this: &ReadModel, position: u64, timeout: Duration) -> ReadModel {
    ReadModel::after(this, position, timeout)
}
async fn read_model_get<T: DeserializeOwned>(
    this: &ReadModel,
    key: &str,
) -> Result<Option<T>, Error> {
    ReadModel::get::<T>(this, key).await
}
fn read_model_list(this: &ReadModel, prefix: &str) -> Entries {
    ReadModel::list(this, prefix)
}
fn read_model_range(this: &ReadModel, start: &str, end: &str) -> Entries {
    ReadModel::range(this, start, end)
}
async fn read_model_create(this: &ReadModel) -> Result<(), Error> {
    crate::checks::send(ReadModel::create(this)).await
}
async fn read_model_delete(this: &ReadModel) -> Result<(), Error> {
    crate::checks::send(ReadModel::delete(this)).await
}
async fn read_model_checkpoint(this: &ReadModel) -> Result<Option<u64>, Error> {
    crate::checks::send(ReadModel::checkpoint(this)).await
}
async fn read_model_wait_until_current(this: &ReadModel) -> Result<(), Error> {
    crate::checks::send(ReadModel::wait_until_current(this)).await
}
async fn entries_next_page<T: DeserializeOwned>(
    this: &mut Entries,
) -> Result<Option<Vec<(String, T)>>, Error> {
    Entries::next_page::<T>(this).await
}
async fn entries_all<T: DeserializeOwned>(this: Entries) -> Result<Vec<(String, T)>, Error> {
    Entries::all::<T>(this).await
}
fn repository_new<A: Aggregate>(store: &EventStore) -> Repository<A> {
    Repository::<A>::new(store)
}
fn repository_with_snapshots<A: Aggregate>(this: Repository<A>, interval: u64) -> Repository<A>
where
    A: Serialize + DeserializeOwned,
{
    Repository::<A>::with_snapshots(this, interval)
}
fn repository_store<A: Aggregate>(this: &Repository<A>) -> &EventStore {
    Repository::<A>::store(this)
}
async fn repository_load<A: Aggregate>(this: &Repository<A>, id: &str) -> Result<Entity<A>, Error> {
    crate::checks::send(Repository::<A>::load(this, id)).await
}
async fn repository_load_as_of<A: Aggregate>(
    this: &Repository<A>,
    id: &str,
    time_ms: i64,
) -> Result<Entity<A>, Error> {
    crate::checks::send(Repository::<A>::load_as_of(this, id, time_ms)).await
}
async fn repository_save<A: Aggregate>(
    this: &Repository<A>,
    entity: &mut Entity<A>,
) -> Result<u64, Error> {
    crate::checks::send(Repository::<A>::save(this, entity)).await
}
async fn repository_update<A: Aggregate, F>(
    this: &Repository<A>,
    id: &str,
    change: F,
) -> Result<u64, Error>
where
    F: FnMut(&mut Entity<A>) -> Result<(), Error>,
{
    Repository::<A>::update::<F>(this, id, change).await
}
fn step_id<E>(this: &Step<E>) -> &str {
    Step::<E>::id(this)
}
fn step_record<E>(this: &mut Step<E>, event: E) {
    Step::<E>::record(this, event)
}
fn step_send<E>(this: &mut Step<E>, queue: &str, command: &impl Serialize) -> Result<(), Error> {
    Step::<E>::send(this, queue, command)
}
fn step_timeout<E>(this: &mut Step<E>, name: &str, delay: Duration) {
    Step::<E>::timeout(this, name, delay)
}
fn saga_runner_new<S: Saga>(
    repository: &Repository<S>,
    inbox: &str,
    timeouts: &str,
) -> SagaRunner<S> {
    SagaRunner::<S>::new(repository, inbox, timeouts)
}
fn saga_runner_input<S: Saga>(this: SagaRunner<S>, queue: &str) -> SagaRunner<S> {
    SagaRunner::<S>::input(this, queue)
}
async fn saga_runner_run<S: Saga>(
    this: SagaRunner<S>,
    options: WorkerOptions,
    stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    crate::checks::send(SagaRunner::<S>::run(this, options, stop)).await
}

implements!(Error: From<kontiki_client::Error>);
implements!(Repository<Minimal>: Clone + Send + Sync);

/// Implements only the required items of the traits. The example implements `Command`.
#[derive(Default)]
struct Minimal;

impl Aggregate for Minimal {
    type Event = u8;
    const CATEGORY: &'static str = "minimal";
    fn apply(&mut self, _: &u8) {}
}

impl Saga for Minimal {
    type Message = u16;
    fn id(_: &u16, key: &str) -> String {
        key.to_owned()
    }
    fn react(&self, _: &Input<u16>, _: &mut Step<u8>) -> Result<(), Error> {
        Ok(())
    }
}

impl Projection for Minimal {
    fn project(&self, _: &v1::Event, _: &mut View<'_>) -> Result<(), Error> {
        Ok(())
    }
}

const _: fn(&Minimal) -> v1::EventFilter = Projection::filter;

variants!(Error { IncompleteHistory, UnknownType(String), EventRemoved });
variant_fields!(Error, IncompleteHistory { stream: String, revision: u64 });

fn removed(it: &impl Projection, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
    it.project_removed(event, view)
}
