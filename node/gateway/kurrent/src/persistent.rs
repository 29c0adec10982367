//! The `PersistentSubscriptions` service. A subscription is a feed from the store to a queue, whose
//! dead-letter queue holds the parked events.
//!
//! | module | contents |
//! |---|---|
//! | `key`, `settings` | conversions of names, errors and settings |
//! | `subscription`, `offsets` | the stored definition, and the place where its feed starts |
//! | `admin`, `replay`, `info` | create, update and delete; replay parked events; describe |
//! | `read` | one consumer, with its `membership`, `deliveries`, `credit` and `dispatch` strategy |
//! | `connections` | the consumers of all nodes, with their statistics |
//! | `freshness` | skips the events that were deleted after the feed copied them |
//! | `parked` | the dead-letter queue as a stream |

mod admin;
mod connections;
mod credit;
mod deliveries;
mod dispatch;
mod freshness;
mod info;
mod key;
mod membership;
mod offsets;
pub(crate) mod parked;
mod read;
mod replay;
mod settings;
mod subscription;

use std::sync::Arc;

use futures_util::stream::{self, StreamExt as _};
use kontiki_broker::Session;
use kontiki_gateway::wakeups::absorb_self_wakes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use self::admin::Admin;
use self::connections::{Caller, Connections};
use self::dispatch::Turns;
use self::key::Key;
use self::subscription::Subscription;
use crate::authentication::session;
use crate::error::{missing, status};
use crate::gateway::Gateway;
use crate::wire::Empty;
use crate::wire::persistent::persistent_subscriptions_server::PersistentSubscriptions;
use crate::wire::persistent::{
    DefineRequest, DeleteRequest, Info, InfoRequest, InfoResponse, ListRequest, ListResponse,
    ReadRequest, ReadResponse, ReplayRequest,
};

/// Maximum number of responses buffered for a consumer.
const RESPONSES_MAX: usize = 16;
/// Maximum number of subscriptions that a list describes concurrently.
const DESCRIPTIONS_MAX: usize = 16;

pub(crate) struct Service {
    gateway: Arc<Gateway>,
    turns: Arc<Turns>,
    connections: Arc<Connections>,
}

impl Service {
    pub(crate) fn new(gateway: Arc<Gateway>) -> Self {
        let connections = Connections::serve(&gateway.broker);
        Self { gateway, turns: Arc::default(), connections }
    }

    fn admin<T>(&self, request: &Request<T>) -> Result<Admin, Status> {
        Ok(Admin { session: session(request)?, store: self.gateway.store.clone() })
    }
}

/// Describes a subscription and its connections.
async fn describe(gateway: Arc<Gateway>, session: Session, subscription: Subscription) -> Info {
    let (store, queue) = (gateway.store.clone(), subscription.queue.clone());
    let mut info = Box::pin(info::describe(session.clone(), store, subscription)).await;
    connections::describe(&gateway.broker, &session, &queue, &mut info).await;
    info
}

/// Runs a change of several steps to its end, even if the client cancels the call.
async fn complete(
    change: impl Future<Output = Result<(), Status>> + Send + 'static,
) -> Result<Response<Empty>, Status> {
    tokio::spawn(change).await.map_err(|_| Status::internal("the change was interrupted"))??;
    Ok(Response::new(Empty {}))
}

impl PersistentSubscriptions for Service {
    type ReadStream = ReceiverStream<Result<ReadResponse, Status>>;

    async fn create(&self, request: Request<DefineRequest>) -> Result<Response<Empty>, Status> {
        let admin = self.admin(&request)?;
        let (key, settings, events) = settings::decode(request.into_inner())?;
        complete(Box::pin(admin.create(key, settings, events))).await
    }

    async fn update(&self, request: Request<DefineRequest>) -> Result<Response<Empty>, Status> {
        let admin = self.admin(&request)?;
        let (key, settings, _) = settings::decode(request.into_inner())?;
        complete(Box::pin(admin.update(key, settings))).await
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<Empty>, Status> {
        let admin = self.admin(&request)?;
        let options = request.into_inner().options.ok_or_else(|| missing("options"))?;
        let key = Key::new(options.stream.as_ref(), options.all.is_some(), options.group)?;
        complete(Box::pin(admin.delete(key))).await
    }

    async fn read(
        &self,
        request: Request<Streaming<ReadRequest>>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let (session, store) = (session(&request)?, self.gateway.store.clone());
        let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
        let (turns, caller) = (Arc::clone(&self.turns), Caller::of(&request, &self.connections));
        let requests = request.into_inner().boxed();
        let served = read::serve(session, store, turns, caller, requests, responses);
        tokio::spawn(absorb_self_wakes(served));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn get_info(
        &self,
        request: Request<InfoRequest>,
    ) -> Result<Response<InfoResponse>, Status> {
        let (session, store) = (session(&request)?, self.gateway.store.clone());
        let options = request.into_inner().options.ok_or_else(|| missing("options"))?;
        let key = Key::new(options.stream.as_ref(), options.all.is_some(), options.group)?;
        let found = subscription::find(&session, &store, &key).await?;
        let info = describe(Arc::clone(&self.gateway), session, found).await;
        Ok(Response::new(InfoResponse { info: Some(info) }))
    }

    async fn replay_parked(
        &self,
        request: Request<ReplayRequest>,
    ) -> Result<Response<Empty>, Status> {
        let admin = self.admin(&request)?;
        let options = request.into_inner().options.ok_or_else(|| missing("options"))?;
        let key = Key::new(options.stream.as_ref(), options.all.is_some(), options.group)?;
        admin.replay(key, options.limit).await?;
        Ok(Response::new(Empty {}))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let (session, store) = (session(&request)?, self.gateway.store.clone());
        let source = request.into_inner().options.and_then(|options| options.source);
        let source = source.map(|it| key::source(it.stream.as_ref(), it.all.is_some()));
        let source = source.transpose()?;
        let mut all = subscription::list(&session, &store).await.map_err(status)?;
        all.retain(|it| source.as_ref().is_none_or(|source| it.key().stream == *source));
        if let Some(stream) = source.filter(|_| all.is_empty()) {
            return Err(Key { stream, group: String::new() }.not_found());
        }
        let gateway = Arc::clone(&self.gateway);
        let describe_one = move |one| describe(Arc::clone(&gateway), session.clone(), one);
        let described = stream::iter(all).map(describe_one).buffered(DESCRIPTIONS_MAX);
        Ok(Response::new(ListResponse { subscriptions: described.collect().await }))
    }

    /// A node has no state to reload: the feeds and queues are replicated.
    async fn restart_subsystem(&self, _: Request<Empty>) -> Result<Response<Empty>, Status> {
        Ok(Response::new(Empty {}))
    }
}

#[cfg(test)]
mod tests;
