//! `StreamingReceive`: messages as long as there is credit, settlements on the same stream.
//!
//! A settlement that fails is a result like any other: the stream goes on. Nothing is received
//! before the connection has taken what was received last.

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

/// Bytes of one answer, but at least one message: clients take 4 MiB if they are not told
/// otherwise.
const ANSWER_BYTES: usize = 1 << 20;
/// Answers that wait for the client to read them.
const ANSWERS_MAX: usize = 4;

type Request = v1::StreamingReceiveRequest;
type Answers = mpsc::Sender<Result<v1::StreamingReceiveResponse, Status>>;
/// Where clients reach a node.
type Addresses = Box<dyn Fn(NodeId) -> Option<String> + Send + Sync>;

pub(super) fn serve(
    service: Service,
    requests: Streaming<Request>,
) -> ReceiverStream<Result<v1::StreamingReceiveResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWERS_MAX);
    tokio::spawn(async move {
        let session = service.session.clone();
        // A node that stops waits until what it has is given back.
        let in_order = session.open();
        let addresses: Addresses = Box::new(move |node| service.session.client_address(node));
        let clock = session.clone();
        let skew_ms = Box::new(move || clock.clock_skew_ms());
        let client = Client { answers, addresses, skew_ms };
        client.run(session.clone(), requests, session.ended(), in_order).await;
    });
    ReceiverStream::new(receiver)
}

/// Who gets what is received.
struct Client {
    answers: Answers,
    addresses: Addresses,
    /// How far the wall clocks are ahead of the cluster's time.
    skew_ms: Box<dyn Fn() -> i64 + Send + Sync>,
}

impl Client {
    /// Until the client closes its side or is gone, or the session ends. `in_order` is dropped when
    /// what is left has been given back.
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
        // What the client is to blame for has failed.
        let failed = done.as_ref().map_or_else(|error| error.kind == Kind::Invalid, |()| true);
        let tell = async {
            if let Err(error) = done {
                // Whoever asked may have gone, or may not read.
                let _ = self.answers.send(Err(error::status(error, &self.addresses))).await;
            }
        };
        let leave = async {
            // Who has said nothing yet has nothing, and nothing to say.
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
        // What it has asked for is done before the rest is given back, also where it has gone.
        while let Some(outcomes) = consumer.rest().await {
            self.settled(outcomes).await;
        }
        Ok(())
    }

    /// Until the connection has taken all answers.
    async fn read(&self) {
        // Where it is gone, another event says so.
        if self.answers.reserve_many(ANSWERS_MAX).await.is_err() {
            future::pending().await
        }
    }

    /// Returns whether the client is still there.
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

    /// Returns whether the client is still there.
    async fn settled(&self, outcomes: Vec<Outcome>) -> bool {
        let skew_ms = (self.skew_ms)();
        let result = |(receipt, outcome)| {
            settled_one(receipt, outcome, skew_ms, |error| error::wire(error, &self.addresses))
        };
        self.answer(Vec::new(), outcomes.into_iter().map(result).collect()).await
    }

    /// Returns whether the client is still there.
    async fn answer(
        &self,
        messages: Vec<v1::IncomingMessage>,
        results: Vec<v1::settle_response::Result>,
    ) -> bool {
        let answer = v1::StreamingReceiveResponse { messages, results };
        self.answers.send(Ok(answer)).await.is_ok()
    }
}

/// More credit, and what is to be settled.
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
