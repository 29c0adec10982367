//! One connection: its requests are read in order, begun in order, and answered in order; several
//! may be under way.
//!
//! `read` turns bytes into requests, `write` sends the answers.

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

/// What is under way has this long to end when the client has closed its side.
const LINGER: Duration = Duration::from_secs(5);

/// Why a connection is closed by this side.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Ended(pub(crate) String);

/// A request that has begun.
struct Begun {
    bytes: usize,
    answer: Answering,
}

/// Requests have begun when they come here.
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

/// Until one of both sides closes it.
pub(crate) async fn serve(gateway: Arc<Gateway>, connection: Connection) {
    let line = connection.line().clone();
    let caller = match Caller::new(&gateway, line.clone()).await {
        Ok(caller) => caller,
        Err(error) => {
            tracing::debug!(from = ?line.from(), %error, "a connection is closed");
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
        Ended("the node is stopping".to_owned())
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
        tracing::info!(from = ?line.from(), %why, "a connection of a Kafka client is closed");
    }
}
