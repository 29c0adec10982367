//! `StreamingReceive`: delivers messages while the client has credit, and accepts settlements on
//! the same stream.
//!
//! A failed settlement is reported as a result and does not end the stream. No further messages are
//! received until the connection has taken the previous responses.

use std::sync::Arc;

use futures_util::future;
use futures_util::stream::{Stream, StreamExt as _};
use kontiki_broker::queues::{Action, Message, Said, Settle};
use kontiki_broker::{Error, Kind};
use kontiki_gateway::consumer::{Consume, Consumer, Event, Outcome, Queues};
use kontiki_proto::v1;
use kontiki_storage::id::NodeId;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::messages::{acknowledged, extended, incoming, lease, released, said, settled_one};
use crate::{Service, error, fields};

/// Maximum size of the messages in one response, unless it has only one. gRPC clients accept 4 MiB
/// by default.
const ANSWER_BYTES: usize = 1 << 20;
/// Maximum number of responses buffered for the client.
const ANSWERS_MAX: usize = 4;

type Request = v1::StreamingReceiveRequest;
type Answers = mpsc::Sender<Result<v1::StreamingReceiveResponse, Status>>;
/// Returns the client address of a node.
type Addresses = Box<dyn Fn(NodeId) -> Option<String> + Send + Sync>;

pub(super) fn serve(
    service: Service,
    requests: Streaming<Request>,
) -> ReceiverStream<Result<v1::StreamingReceiveResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWERS_MAX);
    tokio::spawn(async move {
        let session = service.session.clone();
        // This guard delays shutdown until the stream's leased messages are released.
        let in_order = session.open();
        let addresses: Addresses = Box::new(move |node| service.session.client_address(node));
        let clock = session.clone();
        let skew_ms = Box::new(move || clock.clock_skew_ms());
        let client = Client { answers, addresses, skew_ms };
        client.run(session.clone(), requests, session.ended(), in_order).await;
    });
    ReceiverStream::new(receiver)
}

/// The client side of one receive stream.
struct Client {
    answers: Answers,
    addresses: Addresses,
    /// Returns how far the wall clock is ahead of cluster time, in milliseconds.
    skew_ms: Box<dyn Fn() -> i64 + Send + Sync>,
}

impl Client {
    /// Serves the stream until the client half-closes or disconnects, or the session ends. Drops
    /// `in_order` after releasing the unsettled messages.
    async fn run(
        self,
        queues: impl Queues,
        requests: impl Stream<Item = Result<Request, Status>> + Send,
        ended: impl Future<Output = Error> + Send,
        in_order: impl Send,
    ) {
        let mut consumer = None;
        let done = tokio::select! {
            done = self.serve(queues, requests, &mut consumer) => done,
            error = ended => Err(error),
        };
        // Unsettled messages count as failed attempts only if the client caused the stream to end.
        let failed = done.as_ref().map_or_else(|error| error.kind == Kind::Invalid, |()| true);
        let tell = async {
            if let Err(error) = done {
                // The client may have disconnected or stopped reading.
                let _ = self.answers.send(Err(error::status(error, &self.addresses))).await;
            }
        };
        let leave = async {
            // Before the first request there is no consumer, and so nothing to release.
            if let Some(mut consumer) = consumer {
                consumer.give_back(failed).await;
                drop(in_order);
                consumer.leave().await;
            }
        };
        future::join(tell, leave).await;
    }

    async fn serve<Q: Queues>(
        &self,
        queues: Q,
        requests: impl Stream<Item = Result<Request, Status>> + Send,
        consumer: &mut Option<Consumer<Q>>,
    ) -> Result<(), Error> {
        tokio::pin!(requests);
        let Some(Ok(first)) = requests.next().await else { return Ok(()) };
        fields::present("queue", &first.queue)?;
        let consume = Consume {
            queue: first.queue.clone(),
            lease_ms: lease(first.lease_ms)?,
            consumer: first.consumer.clone(),
            priority: first.priority,
        };
        let consumer = consumer.insert(Consumer::new(queues, consume));
        take(consumer, first)?;
        loop {
            let has_read = self.answers.capacity() == ANSWERS_MAX;
            tokio::select! {
                request = requests.next(), if consumer.may_settle() => match request {
                    Some(Ok(request)) => take(consumer, request)?,
                    Some(Err(_)) | None => break,
                },
                event = consumer.next(has_read) => {
                    let is_there = match event? {
                        Event::Received(messages) => self.deliver(messages).await,
                        Event::Settled(outcomes) => self.settled(outcomes).await,
                    };
                    if !is_there {
                        break;
                    }
                }
                () = self.read(), if !has_read => {}
                () = self.answers.closed() => break,
            }
        }
        // Finish pending settlements before releasing the other messages, even after a disconnect.
        while let Some(outcomes) = consumer.rest().await {
            self.settled(outcomes).await;
        }
        Ok(())
    }

    /// Waits until the connection has taken all buffered responses.
    async fn read(&self) {
        // After a disconnect, the caller's `closed` branch ends the stream.
        if self.answers.reserve_many(ANSWERS_MAX).await.is_err() {
            future::pending().await
        }
    }

    /// Sends messages to the client. Returns whether it is still connected.
    async fn deliver(&self, received: Vec<Message>) -> bool {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        let skew_ms = (self.skew_ms)();
        for message in received {
            let message = incoming(message, skew_ms);
            let more = message.encoded_len();
            if !messages.is_empty() && bytes + more > ANSWER_BYTES {
                if !self.answer(std::mem::take(&mut messages), Vec::new()).await {
                    return false;
                }
                bytes = 0;
            }
            bytes += more;
            messages.push(message);
        }
        messages.is_empty() || self.answer(messages, Vec::new()).await
    }

    /// Sends settlement results to the client. Returns whether it is still connected.
    async fn settled(&self, outcomes: Vec<Outcome>) -> bool {
        let skew_ms = (self.skew_ms)();
        let result = |(receipt, outcome)| {
            settled_one(receipt, outcome, skew_ms, |error| error::wire(error, &self.addresses))
        };
        self.answer(Vec::new(), outcomes.into_iter().map(result).collect()).await
    }

    /// Sends one response. Returns whether the client is still connected.
    async fn answer(
        &self,
        messages: Vec<v1::IncomingMessage>,
        results: Vec<v1::settle_response::Result>,
    ) -> bool {
        let answer = v1::StreamingReceiveResponse { messages, results };
        self.answers.send(Ok(answer)).await.is_ok()
    }
}

/// Applies the credit and the settlements of a request.
fn take<Q: Queues>(consumer: &mut Consumer<Q>, request: Request) -> Result<(), Error> {
    consumer.credit(request.credit)?;
    let settlements = request.settlements.into_iter().map(|settlement| {
        let v1::Settlement { receipt, action } = settlement;
        let (action, said) = self::action(action)?;
        Ok(Settle { receipt, action, said })
    });
    consumer.settle(settlements.collect::<Result<_, Error>>()?);
    Ok(())
}

type Saying = (Action, Option<Arc<Said>>);

fn action(action: Option<v1::settlement::Action>) -> Result<Saying, Error> {
    use v1::settlement::Action as Wire;
    use v1::settlement::{Acknowledged, Extended, Rejected, Released};
    match action {
        Some(Wire::Acknowledge(Acknowledged { even_if_ended })) => {
            Ok((acknowledged(even_if_ended), None))
        }
        Some(Wire::Release(Released { delay_ms, failed, error_class, error, unattempted })) => {
            Ok((released(delay_ms, failed, unattempted)?, said(error_class, error)))
        }
        Some(Wire::Reject(Rejected { error, error_class })) => {
            Ok((Action::Reject, said(error_class, error)))
        }
        Some(Wire::Extend(Extended { lease_ms })) => Ok((extended(lease_ms)?, None)),
        None => {
            let expected = "one of acknowledge, release, reject, extend";
            Err(Error::invalid("settlements.action", "empty", expected))
        }
    }
}

#[cfg(test)]
#[path = "stream_test.rs"]
mod tests;
