//! A client connection. Requests are read and started in order, and responses are sent in the same
//! order; several requests may be in flight.
//!
//! `read` decodes the requests, `write` sends the responses.

mod read;
mod write;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream;
use kontiki_gateway::answers::{self, ANSWERS, Bounds, Order, Serve};
use kontiki_gateway::connection::Connection;
use tokio::io;
use tokio::sync::{Notify, mpsc};

use self::read::Requests;
use crate::Gateway;
use crate::api::Answering;
use crate::frame::Outgoing;
use crate::login::Caller;

/// Grace period for in-flight requests after the client has closed its side.
const LINGER: Duration = Duration::from_secs(5);

/// The reason why the node closes a connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Ended(pub(crate) String);

/// A request whose handler has been started.
struct Begun {
    bytes: usize,
    answer: Answering,
}

/// Only awaits the responses: the reader has already started the requests.
struct Await;

impl Serve<Begun, Result<Option<Outgoing>, Ended>> for Await {
    fn parts(&self, _: &Begun) -> usize {
        1
    }

    fn bytes(&self, request: &Begun) -> usize {
        request.bytes
    }

    fn start(&self, request: Begun) -> BoxFuture<'static, Result<Option<Outgoing>, Ended>> {
        request.answer
    }
}

/// Serves a connection until either side closes it.
pub(crate) async fn serve(gateway: Arc<Gateway>, connection: Connection) {
    let line = connection.line().clone();
    let caller = match Caller::new(&gateway, line.clone()).await {
        Ok(caller) => caller,
        Err(error) => {
            tracing::debug!(from = ?line.from(), %error, "Kafka connection rejected");
            return;
        }
    };
    let (reader, writer) = io::split(connection);
    let (answers, answered) = mpsc::channel(ANSWERS);
    let left = Arc::new(Notify::new());
    let options = &gateway.options;
    let bounds = Bounds {
        requests: options.unanswered_max,
        parts: usize::MAX,
        bytes: options.unanswered_bytes_max,
    };
    let revoked = caller.revoked();
    let requests = Requests::new(&gateway, reader, caller, Arc::clone(&left));
    let requests = stream::unfold(requests, async |mut requests| {
        let next = requests.next().await?;
        Some((next, requests))
    });
    let stopped = async {
        gateway.broker.stopped().await;
        Ended("node is shutting down".to_owned())
    };
    let served = answers::serve(requests, Await, stopped, bounds, Order::AsAsked, answers);
    let written = write::answers(writer, answered, gateway.broker.memory());
    let both = async { tokio::join!(served, written).1 };
    let ended = tokio::select! {
        biased;
        why = revoked => Err(why),
        ended = pin!(both) => ended,
        () = async {
            left.notified().await;
            tokio::time::sleep(LINGER).await;
        } => Ok(()),
    };
    if let Err(why) = ended {
        tracing::info!(from = ?line.from(), %why, "Kafka connection closed");
    }
}
