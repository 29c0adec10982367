//! `StreamingReceive`: delivers messages while the client has credit, and accepts settlements on
//! the same stream.
//!
//! A failed settlement is reported as a result and does not end the stream. No further messages are
//! received until the connection has taken the previous responses.

use std::sync::Arc;

use futures_util::future;
use futures_util::stream::{Stream, StreamExt as _};
use kontiki_broker::queues::{Action, Attachment, FailureReason, Message, Settle};
use kontiki_broker::{Error, Kind};
use kontiki_gateway::consumer::{Consumer, ConsumerEvent, QueueOperations, SettleOutcome};
use kontiki_gateway::wakeups::absorb_self_wakes;
use kontiki_proto::v1;
use kontiki_storage::id::NodeId;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::messages::{
    acknowledge_action, extend_action, failure_details, message_to_wire, parse_lease,
    release_action, settle_result,
};
use crate::conversion::Requests;
use crate::{Service, error, fields};

/// Maximum size of the messages in one response, unless it has only one. gRPC clients accept 4 MiB
/// by default.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of responses buffered for the client.
const RESPONSES_MAX: usize = 4;

type Request = v1::StreamingReceiveRequest;
type Response = v1::StreamingReceiveResponse;
type ResponseSender = mpsc::Sender<Result<Response, Status>>;
/// Returns the client address of a node.
type AddressLookup = Box<dyn Fn(NodeId) -> Option<String> + Send + Sync>;

/// Serves a stream. `failure` ends it without counting its messages as failed deliveries.
pub(super) fn serve(
    service: Service,
    requests: Requests<Request>,
    failure: impl Future<Output = Error> + Send + 'static,
) -> ReceiverStream<Result<Response, Status>> {
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    tokio::spawn(absorb_self_wakes(async move {
        let session = service.session.clone();
        // This guard delays shutdown until the stream's leased messages are released.
        let shutdown_guard = session.shutdown_guard();
        let addresses: AddressLookup = Box::new(move |node| service.session.client_address(node));
        let clock = session.clone();
        let skew_ms = Box::new(move || clock.clock_skew_ms());
        let stream = ReceiveStream { responses, addresses, skew_ms };
        let ended = async {
            tokio::select! {
                biased;
                error = session.ended() => error,
                error = failure => error,
            }
        };
        stream.run(session.clone(), requests, ended, shutdown_guard).await;
    }));
    ReceiverStream::new(receiver)
}

/// The client side of one receive stream.
struct ReceiveStream {
    responses: ResponseSender,
    addresses: AddressLookup,
    /// Returns how far this node's wall clock is ahead of the clock that the cluster uses for
    /// leases, in milliseconds.
    skew_ms: Box<dyn Fn() -> i64 + Send + Sync>,
}

impl ReceiveStream {
    /// Serves the stream until the client half-closes or disconnects, or the session ends. Drops
    /// `shutdown_guard` after releasing the unsettled messages.
    async fn run(
        self,
        queues: impl QueueOperations,
        requests: impl Stream<Item = Result<Request, Status>> + Send,
        ended: impl Future<Output = Error> + Send,
        shutdown_guard: impl Send,
    ) {
        let mut consumer = None;
        let result = tokio::select! {
            result = self.serve(queues, requests, &mut consumer) => result,
            error = ended => Err(error),
        };
        // If the client ended the stream or sent an invalid request, each unsettled message counts
        // as a failed delivery.
        let failed = result.as_ref().map_or_else(|error| error.kind == Kind::Invalid, |()| true);
        let report_error = async {
            if let Err(error) = result {
                // Ignore a send error: the client may have disconnected.
                let _ = self.responses.send(Err(error::status(error, &self.addresses))).await;
            }
        };
        let leave = async {
            // Before the first request there is no consumer, and so nothing to release.
            if let Some(consumer) = consumer {
                consumer.leave(failed).await;
                drop(shutdown_guard);
            }
        };
        future::join(report_error, leave).await;
    }

    async fn serve<Q: QueueOperations>(
        &self,
        queues: Q,
        requests: impl Stream<Item = Result<Request, Status>> + Send,
        consumer: &mut Option<Consumer<Q>>,
    ) -> Result<(), Error> {
        tokio::pin!(requests);
        let Some(Ok(first)) = requests.next().await else { return Ok(()) };
        fields::non_empty("queue", &first.queue)?;
        let id = if first.consumer.is_empty() { &queues.consumer_id() } else { &first.consumer };
        let attachment = Attachment::new(&first.queue, id, first.priority, false);
        let consumer =
            consumer.insert(Consumer::new(queues, attachment, parse_lease(first.lease_ms)?));
        self.handle_request(consumer, Request { conversion: None, ..first }).await?;
        loop {
            let is_drained = self.responses.capacity() == RESPONSES_MAX;
            tokio::select! {
                request = requests.next(), if consumer.may_settle() => match request {
                    Some(Ok(request)) => self.handle_request(consumer, request).await?,
                    Some(Err(_)) | None => break,
                },
                event = consumer.next(is_drained) => {
                    let is_connected = match event? {
                        ConsumerEvent::Received(messages) => self.deliver(messages).await,
                        ConsumerEvent::Settled(outcomes) => self.send_results(outcomes).await,
                    };
                    if !is_connected {
                        break;
                    }
                }
                () = self.drained(), if !is_drained => {}
                () = self.responses.closed() => break,
            }
        }
        // Complete the client's pending acks, releases and rejects, even if it has disconnected.
        // Its remaining messages are requeued afterwards.
        while let Some(outcomes) = consumer.drain_settlement().await {
            self.send_results(outcomes).await;
        }
        Ok(())
    }

    /// Applies the credit and the settlements of a request.
    async fn handle_request<Q: QueueOperations>(
        &self,
        consumer: &mut Consumer<Q>,
        request: Request,
    ) -> Result<(), Error> {
        if request.conversion.is_some() {
            return Err(Error::invalid("conversion", "set", "no value after the first message"));
        }
        let withdrawn_credit = (request.withdraw_credit > 0)
            .then(|| consumer.withdraw_credit(request.withdraw_credit));
        consumer.add_credit(request.credit)?;
        let settlements = request.settlements.into_iter().map(settlement_from_wire);
        consumer.settle(settlements.collect::<Result<_, Error>>()?);
        if withdrawn_credit.is_some() {
            self.send(Response { withdrawn_credit, ..Response::default() }).await;
        }
        Ok(())
    }

    /// Waits until the connection has taken all buffered responses.
    async fn drained(&self) {
        // If the client has disconnected, wait forever: the caller detects that and ends the
        // stream.
        if self.responses.reserve_many(RESPONSES_MAX).await.is_err() {
            future::pending().await
        }
    }

    /// Sends messages to the client. Returns whether it is still connected.
    async fn deliver(&self, received: Vec<Message>) -> bool {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        let skew_ms = (self.skew_ms)();
        for message in received {
            let message = message_to_wire(message, skew_ms);
            let more = message.encoded_len();
            if !messages.is_empty() && bytes + more > RESPONSE_BYTES_MAX {
                let messages = std::mem::take(&mut messages);
                if !self.send(Response { messages, ..Response::default() }).await {
                    return false;
                }
                bytes = 0;
            }
            bytes += more;
            messages.push(message);
        }
        messages.is_empty() || self.send(Response { messages, ..Response::default() }).await
    }

    /// Sends settlement results to the client. Returns whether it is still connected.
    async fn send_results(&self, outcomes: Vec<SettleOutcome>) -> bool {
        let skew_ms = (self.skew_ms)();
        let result = |(receipt, outcome)| {
            settle_result(receipt, outcome, skew_ms, |error| error::to_wire(error, &self.addresses))
        };
        let results = outcomes.into_iter().map(result).collect();
        self.send(Response { results, ..Response::default() }).await
    }

    /// Sends one response. Returns whether the client is still connected.
    async fn send(&self, response: Response) -> bool {
        self.responses.send(Ok(response)).await.is_ok()
    }
}

/// Validates a settlement and converts it for the broker.
pub(crate) fn settlement_from_wire(settlement: v1::Settlement) -> Result<Settle, Error> {
    let v1::Settlement { receipt, action } = settlement;
    let (action, cause) = parse_action(action)?;
    Ok(Settle { receipt, action, cause })
}

type ParsedAction = (Action, Option<Arc<FailureReason>>);

fn parse_action(action: Option<v1::settlement::Action>) -> Result<ParsedAction, Error> {
    use v1::settlement::Action as ProtoAction;
    use v1::settlement::{Acknowledged, Extended, Rejected, Released};
    match action {
        Some(ProtoAction::Acknowledge(Acknowledged { even_if_ended })) => {
            Ok((acknowledge_action(even_if_ended), None))
        }
        Some(ProtoAction::Release(Released {
            delay_ms,
            failed,
            error_class,
            error,
            unattempted,
        })) => Ok((
            release_action(delay_ms, failed, unattempted)?,
            failure_details(error_class, error),
        )),
        Some(ProtoAction::Reject(Rejected { error, error_class })) => {
            Ok((Action::Reject, failure_details(error_class, error)))
        }
        Some(ProtoAction::Extend(Extended { lease_ms })) => Ok((extend_action(lease_ms)?, None)),
        None => {
            let expected = "one of acknowledge, release, reject, extend";
            Err(Error::invalid("settlements.action", "empty", expected))
        }
    }
}

#[cfg(test)]
mod tests;
