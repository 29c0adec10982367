//! Queue workload that sends batches of messages and receives them from random nodes, both over
//! streams and with single requests. Consumers also close, drop or stop reading their streams while
//! messages are unsettled.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::FutureExt as _;
use kontiki_client::{Error, v1};
use rand::Rng as _;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;
use v1::queue_client::QueueClient;
use v1::settlement::{Acknowledged, Extended, Rejected, Released};
use v1::{StreamingReceiveRequest, StreamingReceiveResponse};

use super::direct::{self, REQUEST_TIMEOUT, failure};
use super::queue_receive::{delivery, settle};
use super::{BULKY, BULKY_DEAD, Context, LEASE_MS, outcome, record};
use crate::history::{Action, Call, ConsumerCall, Delivery, OpId, OpResponse, Outcome, RecordName};

/// Timeout for the next response on a stream.
const WAIT: Duration = Duration::from_millis(500);
/// The client stops granting credit once this much is outstanding.
const CREDIT_MAX: u32 = 40;
/// Maximum number of requests buffered for the stream.
const REQUESTS_MAX: usize = 64;
/// Maximum number of attempts to send a batch.
const SEND_ATTEMPTS_MAX: u32 = 6;

/// Repeatedly sends batches of messages; each batch is stored atomically.
pub(super) async fn send(mut context: Context) {
    let mut number = 0;
    while !context.stopped() {
        let names: Vec<RecordName> = (0..context.rng.random_range(1..9))
            .map(|more| RecordName { client: context.id.0, number: number + more })
            .collect();
        number += names.len() as u64;
        let outgoing = names.iter().map(|name| v1::OutgoingMessage {
            body: record::bulky(*name, &mut context.rng),
            deduplication_id: format!("{}/{}", name.client, name.number),
            ..v1::OutgoingMessage::default()
        });
        let request = v1::SendRequest {
            queue: BULKY.to_owned(),
            messages: outgoing.collect(),
            timeout_ms: 3_000,
            correlation_id: 0,
        };
        for _ in 0..SEND_ATTEMPTS_MAX {
            let call = |message: &RecordName| Call::Send {
                queue: BULKY.to_owned(),
                message: *message,
                group: None,
                delay_ms: None,
            };
            let ops: Vec<OpId> = names.iter().map(|name| context.invoke(call(name))).collect();
            let done = context.client.admin().send(request.clone()).await;
            let is_done = done.is_ok();
            for (at, op) in ops.into_iter().enumerate() {
                let sent = done.clone().map(|response| {
                    let v1::send_response::Result { message_id, duplicate } =
                        response.results[at].clone();
                    OpResponse::Sent { message_id, duplicate }
                });
                context.complete(op, outcome(sent));
            }
            if is_done || context.stopped() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        context.pause().await;
    }
}

/// Receives messages until the client is stopped.
///
/// # Errors
/// Fails if a node returns settlement results out of order, or exceeds the credit.
pub(super) async fn run(mut context: Context) -> Result<(), String> {
    while !context.stopped() {
        if context.rng.random_bool(0.3) {
            receive_unary(&mut context).await;
        } else {
            let node = context.direct.random_node(&mut context.rng);
            let op = context.invoke(Call::Consumer(ConsumerCall::Stream { node }));
            receive_streaming(&mut context, node).await?;
            context.complete(op, Outcome::Ok(OpResponse::Done));
        }
        context.pause().await;
    }
    Ok(())
}

/// Randomly chooses how to settle a message (such as ack or reject); `None` leaves it unsettled for
/// now.
fn random_action(context: &mut Context) -> Option<Action> {
    match context.rng.random_range(0..100) {
        0..8 => None,
        8..14 => Some(Action::Extend),
        14..22 => Some(Action::Release),
        22..34 => Some(Action::Fail),
        34..37 => Some(Action::Reject),
        _ => Some(Action::Acknowledge),
    }
}

async fn receive_unary(context: &mut Context) {
    let node = context.direct.random_node(&mut context.rng);
    let queue = if context.rng.random_bool(0.9) { BULKY } else { BULKY_DEAD };
    let max = context.rng.random_range(1..20);
    let request = v1::ReceiveRequest {
        queue: queue.to_owned(),
        max_messages: max,
        lease_ms: LEASE_MS,
        wait_ms: context.rng.random_range(0..1_000),
        ..v1::ReceiveRequest::default()
    };
    let mut receipts = Vec::new();
    let (direct, receipts_out) = (&context.direct, &mut receipts);
    let work = async move {
        let receive = async |channel: Channel| QueueClient::new(channel).receive(request).await;
        let messages = direct.call(node, receive).await?.messages;
        receipts_out.extend(messages.iter().map(|message| message.receipt.clone()));
        Ok(OpResponse::Received(messages.iter().map(delivery).collect()))
    };
    let done = context.op(Call::Receive { queue: queue.to_owned(), max }, work).await;
    let Some(OpResponse::Received(deliveries)) = done else { return };
    for (delivery, receipt) in deliveries.into_iter().zip(receipts) {
        if let Some(action) = random_action(context) {
            // Acknowledge instead of rejecting a message in the dead-letter queue, which has
            // nowhere to move it.
            let is_last = queue == BULKY_DEAD && action == Action::Reject;
            let action = if is_last { Action::Acknowledge } else { action };
            settle(context, queue, &delivery, receipt, action).await;
        }
    }
}

async fn receive_streaming(context: &mut Context, node: u32) -> Result<(), String> {
    let credit = context.rng.random_range(0..6);
    let Some(mut session) = Session::open(context, node, credit).await else { return Ok(()) };
    for _ in 0..context.rng.random_range(1..30) {
        if context.stopped() {
            break;
        }
        if !session.next(context, WAIT).await? {
            session.record_end(context);
            return Ok(());
        }
        session.grant_and_settle(context).await;
    }
    match context.rng.random_range(0..10) {
        0..5 => session.close(context).await?,
        5..8 => session.abandon(context),
        _ => {
            // Keep the stream open without reading it, possibly until the leases have expired.
            let ms = context.rng.random_range(500..5_000);
            tokio::time::sleep(Duration::from_millis(ms)).await;
            session.abandon(context);
        }
    }
    Ok(())
}

/// An open receive stream.
struct Session {
    requests: mpsc::Sender<StreamingReceiveRequest>,
    responses: Streaming<StreamingReceiveResponse>,
    /// Number of messages that the node may still deliver.
    credit: u32,
    /// The withdrawn credit. The node may hold leases for it, which the client never sees.
    withdrawn: u32,
    /// Received messages that are not yet acked, released or rejected, each with the receipt needed
    /// to do so.
    unsettled: Vec<(Delivery, String)>,
    /// Acks, releases and rejects that await a result, oldest first.
    pending: VecDeque<PendingSettlement>,
    /// Whether the stream ended with an error.
    has_failed: bool,
}

struct PendingSettlement {
    op: OpId,
    delivery: Delivery,
    receipt: String,
    action: Action,
}

fn receive_call(max: u32) -> Call {
    Call::Receive { queue: BULKY.to_owned(), max }
}

impl Session {
    /// Opens a receive stream. The attempt is recorded in the history as a receive, because it may
    /// lease messages even if it fails.
    async fn open(context: &Context, node: u32, credit: u32) -> Option<Self> {
        let op = context.invoke(receive_call(credit));
        match Self::open_at(context, node, credit).await {
            Ok(session) => {
                context.complete(op, Outcome::Ok(OpResponse::Received(Vec::new())));
                Some(session)
            }
            Err(error) => {
                context.direct.evict_if_broken(node, &error);
                context.complete(op, outcome(Err(error)));
                None
            }
        }
    }

    async fn open_at(context: &Context, node: u32, credit: u32) -> Result<Self, Error> {
        let channel = context.direct.channel(node).await?;
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let first = StreamingReceiveRequest {
            queue: BULKY.to_owned(),
            lease_ms: LEASE_MS,
            credit,
            ..StreamingReceiveRequest::default()
        };
        requests.try_send(first).expect("the channel is empty");
        let mut client = QueueClient::new(channel);
        let opened = client.streaming_receive(ReceiverStream::new(received));
        let opened = timeout(REQUEST_TIMEOUT, opened).await;
        let timed_out = |_| failure(v1::ErrorKind::Unknown, "request timed out");
        let responses =
            opened.map_err(timed_out)?.map_err(|status| direct::error(&status))?.into_inner();
        let (unsettled, pending) = (Vec::new(), VecDeque::new());
        Ok(Self {
            requests,
            responses,
            credit,
            withdrawn: 0,
            unsettled,
            pending,
            has_failed: false,
        })
    }

    /// Returns the most leases that the node may hold without having delivered them.
    fn leases_max(&self) -> u32 {
        self.credit + self.withdrawn
    }

    /// Processes the next response, if one arrives within `wait`. Returns whether the stream is
    /// still open.
    async fn next(&mut self, context: &Context, wait: Duration) -> Result<bool, String> {
        let op = context.invoke(receive_call(self.leases_max()));
        let nothing = || Outcome::Ok(OpResponse::Received(Vec::new()));
        let response = match timeout(wait, self.responses.message()).await {
            Err(_) => {
                context.complete(op, nothing());
                return Ok(true);
            }
            Ok(Ok(Some(response))) => response,
            Ok(Ok(None)) => {
                context.complete(op, nothing());
                return Ok(false);
            }
            Ok(Err(status)) => {
                self.has_failed = true;
                // The broker sends messages only while the client has credit. So if credit remains,
                // messages may have been leased and lost in transit.
                let unseen = Outcome::Unknown(direct::error(&status).to_string());
                context.complete(op, if self.leases_max() > 0 { unseen } else { nothing() });
                return Ok(false);
            }
        };
        let StreamingReceiveResponse { messages, results, withdrawn_credit } = response;
        let deliveries: Vec<Delivery> = messages.iter().map(delivery).collect();
        let count = u32::try_from(deliveries.len()).unwrap_or(u32::MAX);
        let (withdrawn, credit) = (withdrawn_credit.unwrap_or(0), self.credit);
        self.credit = credit.checked_sub(count + withdrawn).ok_or_else(|| {
            format!("{count} messages and a withdrawal of {withdrawn} exceed the credit {credit}")
        })?;
        self.withdrawn += withdrawn;
        let receipts = messages.into_iter().map(|message| message.receipt);
        self.unsettled.extend(deliveries.iter().cloned().zip(receipts));
        context.complete(op, Outcome::Ok(OpResponse::Received(deliveries)));
        for result in results {
            self.handle_result(context, result)?;
        }
        Ok(true)
    }

    /// Records the result of an ack, release or reject in the history. Fails unless it answers the
    /// oldest pending one.
    fn handle_result(
        &mut self,
        context: &Context,
        result: v1::settle_response::Result,
    ) -> Result<(), String> {
        let v1::settle_response::Result { receipt, error, lease_until_ms } = result;
        let pending = self.pending.pop_front().filter(|pending| pending.receipt == receipt);
        let Some(PendingSettlement { op, delivery, receipt, action }) = pending else {
            return Err(format!("settlement result for receipt {receipt} is out of order"));
        };
        let settled = |done| OpResponse::Settled { done, until_ms: lease_until_ms };
        let (outcome, ended) = match error {
            None => (Outcome::Ok(settled(true)), action != Action::Extend),
            Some(error) if error.kind() == v1::ErrorKind::Conflict => {
                (Outcome::Ok(settled(false)), true)
            }
            Some(error) => (outcome(Err(error.into())), false),
        };
        context.complete(op, outcome);
        if !ended {
            self.unsettled.push((delivery, receipt));
        }
        Ok(())
    }

    /// Randomly grants or withdraws credit, and settles some of the unsettled messages.
    async fn grant_and_settle(&mut self, context: &mut Context) {
        if context.rng.random_bool(0.5) && self.credit < CREDIT_MAX {
            let more = context.rng.random_range(1..12);
            let request = StreamingReceiveRequest { credit: more, ..Default::default() };
            if self.requests.try_send(request).is_ok() {
                self.credit += more;
            }
        }
        if context.rng.random_bool(0.1) {
            let withdraw_credit = context.rng.random_range(1..20);
            // The credit counts until the node confirms, so a lost request changes nothing.
            let request = StreamingReceiveRequest { withdraw_credit, ..Default::default() };
            drop(self.requests.try_send(request));
        }
        let mut settlements = Vec::new();
        let mut batch = Vec::new();
        for (delivery, receipt) in std::mem::take(&mut self.unsettled) {
            let Some(action) = random_action(context) else {
                self.unsettled.push((delivery, receipt));
                continue;
            };
            if context.rng.random_bool(0.1) {
                // Settle the message with a separate request. The stream does not learn of this, so
                // it still counts the message as unsettled.
                settle(context, BULKY, &delivery, receipt.clone(), action).await;
                self.unsettled.push((delivery, receipt));
                continue;
            }
            settlements.push(v1::Settlement { receipt: receipt.clone(), action: to_proto(action) });
            let message_id = delivery.message_id.clone();
            let (queue, number) = (BULKY.to_owned(), delivery.number);
            let call = Call::Settle { queue, message_id, delivery: number, action };
            batch.push(PendingSettlement { op: context.invoke(call), delivery, receipt, action });
        }
        if settlements.is_empty() {
            return;
        }
        let request = StreamingReceiveRequest { settlements, ..Default::default() };
        if self.requests.try_send(request).is_ok() {
            self.pending.extend(batch);
            return;
        }
        for PendingSettlement { op, delivery, receipt, .. } in batch {
            let error = failure(v1::ErrorKind::Unavailable, "the stream ended");
            context.complete(op, outcome(Err(error)));
            self.unsettled.push((delivery, receipt));
        }
    }

    /// Closes the request side of the stream and reads the remaining responses.
    async fn close(mut self, context: &Context) -> Result<(), String> {
        let (requests, _) = mpsc::channel(1);
        drop(std::mem::replace(&mut self.requests, requests));
        let since = tokio::time::Instant::now();
        while self.next(context, REQUEST_TIMEOUT).await? {
            if since.elapsed() >= REQUEST_TIMEOUT {
                self.abandon(context);
                return Ok(());
            }
        }
        self.record_end(context);
        Ok(())
    }

    /// Drops the stream without closing it. Buffered and in-flight messages are never seen.
    fn abandon(mut self, context: &Context) {
        while let Some(response) = self.responses.message().now_or_never() {
            self.has_failed |= response.is_err();
            if !matches!(response, Ok(Some(_))) {
                break;
            }
        }
        if self.leases_max() > 0 {
            let op = context.invoke(receive_call(self.leases_max()));
            context.complete(op, Outcome::Unknown("the stream was dropped".to_owned()));
        }
        self.record_end(context);
    }

    /// Records in the history that the node may release the unsettled messages when the stream
    /// ends. Whether a release counts as a failed delivery depends on which side ended the stream,
    /// so both are recorded after an error.
    fn record_end(self, context: &Context) {
        let mut unsettled = self.unsettled;
        let unknown = || Outcome::Unknown("the stream ended".to_owned());
        for PendingSettlement { op, delivery, receipt, .. } in self.pending {
            context.complete(op, unknown());
            unsettled.push((delivery, receipt));
        }
        let returned = self.has_failed.then_some(Action::Return);
        for (delivery, _) in unsettled {
            let Delivery { message_id, number, .. } = delivery;
            for action in [Action::Fail].into_iter().chain(returned) {
                let (queue, message_id) = (BULKY.to_owned(), message_id.clone());
                let op =
                    context.invoke(Call::Settle { queue, message_id, delivery: number, action });
                context.complete(op, unknown());
            }
        }
    }
}

fn to_proto(action: Action) -> Option<v1::settlement::Action> {
    use v1::settlement::Action as ProtoAction;
    let released = |failed| ProtoAction::Release(Released { failed, ..Released::default() });
    Some(match action {
        Action::Acknowledge => ProtoAction::Acknowledge(Acknowledged { even_if_ended: false }),
        Action::Release => released(false),
        Action::Fail => released(true),
        Action::Return => return None,
        Action::Reject => ProtoAction::Reject(Rejected::default()),
        Action::Extend => ProtoAction::Extend(Extended { lease_ms: LEASE_MS }),
    })
}
