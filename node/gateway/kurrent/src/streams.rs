//! The `Streams` service.
//!
//! * `read`, `subscribe`: the two modes of `Read`, which send through an `output`
//! * `parked`: both modes for the parked stream of a persistent subscription
//! * `projected`: the parts of both modes that are specific to `$ce-` and `$et-` streams
//! * `single`, `batch`, `delete`: the writes, whose shared messages are in `target`

mod batch;
mod delete;
mod output;
mod parked;
mod projected;
mod read;
mod single;
mod subscribe;
mod target;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use kontiki_gateway::pipeline::RESPONSES_MAX;
use kontiki_gateway::wakeups::absorb_self_wakes;
use kontiki_grpc::Reservations;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use self::output::Output;
use self::read::Selection;
use crate::authentication::session;
use crate::error::{missing, status};
use crate::gateway::Gateway;
use crate::id::{self, UuidForm};
use crate::persistent::parked::is_parked;
use crate::responses::Backpressure;
use crate::wire::streams::read_options::Mode;
use crate::wire::streams::streams_server::Streams;
use crate::wire::streams::{
    AppendRequest, AppendResponse, BatchRequest, BatchResponse, DeleteRequest, DeleteResponse,
    ReadRequest, ReadResponse,
};

pub(crate) struct Service {
    gateway: Arc<Gateway>,
    /// Counts reads, to give each subscription its own id.
    read_count: AtomicU32,
}

impl Service {
    pub(crate) fn new(gateway: Arc<Gateway>) -> Self {
        Self { gateway, read_count: AtomicU32::new(0) }
    }
}

impl Streams for Service {
    type ReadStream = ReceiverStream<Result<ReadResponse, Status>>;
    type BatchAppendStream = ReceiverStream<Result<BatchResponse, Status>>;

    async fn read(
        &self,
        request: Request<ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let session = session(&request)?;
        let options = request.into_inner().options.ok_or_else(|| missing("options"))?;
        let mode = options.mode.ok_or_else(|| missing("count or subscription"))?;
        let (form, resolves_links) =
            (UuidForm::requested(options.uuid_option), options.resolve_links);
        let selection = Selection::new(options)?;
        let number = u64::from(self.read_count.fetch_add(1, Ordering::Relaxed));
        let number = (u64::from(session.node().0) << 32) | number;
        let id = id::of_numbers(session.time_ms().cast_unsigned(), number);
        let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
        let gateway = Arc::clone(&self.gateway);
        let backpressure = Backpressure::default();
        let output = Output { session, gateway, form, resolves_links, responses, backpressure };
        tokio::spawn(async move {
            let serving = Box::pin(async {
                let parked = selection.stream.as_deref().filter(|it| is_parked(it));
                match (mode, parked.map(str::to_owned)) {
                    (Mode::Count(count), Some(stream)) => {
                        Box::pin(parked::read(&output, &stream, selection, count)).await
                    }
                    (Mode::Count(count), None) => read::serve(&output, selection, count).await,
                    (Mode::Subscription(_), Some(stream)) if !selection.is_backward => {
                        Box::pin(parked::subscribe(&output, &stream, selection.origin, id)).await
                    }
                    (Mode::Subscription(_), _) => subscribe::serve(&output, selection, id).await,
                }
            });
            let result = tokio::select! {
                biased;
                () = output.responses.closed() => Ok(()),
                error = output.session.ended() => Err(status(error)),
                result = serving => result,
            };
            if let Err(error) = result {
                // The client may have disconnected.
                let _ = output.responses.send(Err(error)).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<AppendResponse>, Status> {
        let session = session(&request)?;
        single::serve(&session, &self.gateway, request.into_inner()).await.map(Response::new)
    }

    async fn delete(
        &self,
        request: Request<DeleteRequest>,
    ) -> Result<Response<DeleteResponse>, Status> {
        let (session, store) = (session(&request)?, &self.gateway.store);
        delete::serve(&session, store, request.into_inner(), false).await.map(Response::new)
    }

    async fn tombstone(
        &self,
        request: Request<DeleteRequest>,
    ) -> Result<Response<DeleteResponse>, Status> {
        let (session, store) = (session(&request)?, &self.gateway.store);
        delete::serve(&session, store, request.into_inner(), true).await.map(Response::new)
    }

    async fn batch_append(
        &self,
        request: Request<Streaming<BatchRequest>>,
    ) -> Result<Response<Self::BatchAppendStream>, Status> {
        let (session, gateway) = (session(&request)?, Arc::clone(&self.gateway));
        let reservations = Reservations::from_extensions(request.extensions());
        let requests = request.into_inner();
        let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
        tokio::spawn(absorb_self_wakes(async move {
            let serving = batch::serve(&session, &gateway, requests, reservations, &responses);
            if let Err(error) = Box::pin(serving).await {
                // The client may have disconnected.
                let _ = responses.send(Err(error)).await;
            }
        }));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}
