//! A client connection. As in Kafka, requests take effect and are answered in the order in which
//! they arrive. They run one at a time, except that consecutive `Produce` requests are pipelined,
//! and so are consecutive `OffsetCommit` requests.
//!
//! `read` decodes the requests, `order` tracks the running ones, `write` sends the responses, and
//! `state` is shared by the handlers.

mod backlog;
mod order;
mod read;
pub(crate) mod state;
mod write;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream;
use kontiki_broker::{Broker, ServingState};
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_gateway::pipeline::{
    self, PipelineHandler, PipelineLimits, RESPONSES_MAX, ResponseOrder,
};
use kontiki_gateway::wakeups::absorb_self_wakes;
use tokio::io::{self, AsyncRead, AsyncWrite};
use tokio::sync::{Notify, mpsc};

use self::read::RequestReader;
use self::state::ConnectionState;
use crate::Gateway;
use crate::api::ResponseFuture;
use crate::frame::EncodedResponse;
use crate::login::Caller;

/// Grace period for in-flight requests after the client has closed its side.
const LINGER: Duration = Duration::from_secs(5);
/// Grace period for in-flight requests after the node has begun to send its clients elsewhere.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A producer with `acks=0` has sent everything to a stopping node after this silence.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The total time to wait for more bytes, in which a slow link empties the producer's send buffer.
const READ_WAIT_MAX: Duration = Duration::from_secs(10);
/// The interval at which these times are measured.
const READ_WAIT_STEP: Duration = Duration::from_millis(20);

/// The byte stream of a client: an accepted connection, or a simulated one.
pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// The reason why the node closes a connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CloseReason(pub(crate) String);

/// A request whose handler has been started.
struct InFlightRequest {
    bytes: usize,
    response: ResponseFuture,
}

/// The handler for a connection's pipelined requests. It only awaits the responses, because each
/// request was already started when it was read.
struct AwaitResponse(Arc<Gateway>);

impl PipelineHandler<InFlightRequest, Result<Option<EncodedResponse>, CloseReason>>
    for AwaitResponse
{
    fn parts(&self, _: &InFlightRequest) -> usize {
        1
    }

    fn bytes(&self, request: &InFlightRequest) -> usize {
        request.bytes
    }

    fn is_congested(&self) -> bool {
        self.0.broker.is_congested()
    }

    fn start(
        &self,
        request: InFlightRequest,
    ) -> BoxFuture<'static, Result<Option<EncodedResponse>, CloseReason>> {
        request.response
    }
}

/// Serves a connection until either side closes it.
pub fn serve_connection(
    gateway: Arc<Gateway>,
    socket: Box<dyn Socket>,
    peer: PeerInfo,
) -> BoxFuture<'static, ()> {
    Box::pin(absorb_self_wakes(serve(gateway, socket, peer)))
}

async fn serve(gateway: Arc<Gateway>, socket: Box<dyn Socket>, line: PeerInfo) {
    let caller = tokio::select! {
        biased;
        error = gateway.broker.draining() => Err(error),
        caller = async { Caller::new(&gateway, line.clone()) } => caller,
    };
    let caller = match caller {
        Ok(caller) => caller,
        Err(error) => {
            tracing::debug!(from = ?line.remote_address(), %error, "Kafka connection rejected");
            return;
        }
    };
    let (reader, writer) = io::split(socket);
    let (response_sender, response_receiver) = mpsc::channel(RESPONSES_MAX);
    let client_closed = Arc::new(Notify::new());
    let options = &gateway.options;
    let bounds = PipelineLimits {
        requests: options.unanswered_max,
        parts: usize::MAX,
        bytes: options.unanswered_bytes_max,
    };
    let revoked = caller.revoked();
    let requests = RequestReader::new(&gateway, reader, caller, Arc::clone(&client_closed));
    let (broker, state) = (&gateway.broker, Arc::clone(&requests.state));
    let requests = stream::unfold(requests, async |mut requests| {
        let next = requests.next().await?;
        Some((next, requests))
    });
    let served = pipeline::serve(
        requests,
        AwaitResponse(Arc::clone(&gateway)),
        reading_ended(broker, &state),
        bounds,
        ResponseOrder::Arrival,
        response_sender,
    );
    let half_close = async {
        broker.draining().await;
        if !reads_to_end(broker, &state) {
            pending::<()>().await;
        }
    };
    let written = write::write_responses(writer, response_receiver, broker.memory(), half_close);
    let both = async { tokio::join!(served, written).1 };
    let ended = tokio::select! {
        biased;
        why = revoked => Err(why),
        ended = pin!(both) => ended,
        () = async {
            client_closed.notified().await;
            tokio::time::sleep(LINGER).await;
            if state.write_guard.get().is_some() {
                state.order.wait_until_idle().await;
            }
        } => Ok(()),
        why = async {
            let error = broker.draining().await;
            if reads_to_end(broker, &state) {
                pending::<()>().await;
            }
            tokio::time::sleep(DRAIN_TIMEOUT).await;
            CloseReason(error.detail)
        } => Err(why),
    };
    if let Err(why) = ended {
        tracing::info!(from = ?line.remote_address(), %why, "Kafka connection closed");
    }
}

/// A producer with `acks=0` repeats nothing that it has sent. A stopping node therefore closes only
/// its own side, which sends the client elsewhere, and reads until the client closes too.
fn reads_to_end(broker: &Broker, state: &ConnectionState) -> bool {
    state.write_guard.get().is_some() && *broker.watch_serving().borrow() == ServingState::Stopping
}

/// Resolves when a node that sends its clients elsewhere reads no further request.
async fn reading_ended(broker: &Broker, state: &ConnectionState) -> CloseReason {
    let error = broker.draining().await;
    let (mut waited, mut silence) = (Duration::ZERO, Duration::ZERO);
    while waited < READ_WAIT_MAX && silence < SILENCE_MAX && reads_to_end(broker, state) {
        tokio::time::sleep(READ_WAIT_STEP).await;
        let step = READ_WAIT_STEP * u32::from(state.is_reading.load(Ordering::Relaxed));
        let has_read = state.has_read.swap(false, Ordering::Relaxed);
        (waited, silence) = (waited + step, if has_read { Duration::ZERO } else { silence + step });
    }
    CloseReason(error.detail)
}
