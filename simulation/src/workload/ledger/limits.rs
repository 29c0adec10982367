//! Workload that sends more messages to queues than their length or byte limits allow. It uses a
//! new queue for each round, because after a failed request the queue's contents are unknown.

use std::collections::BTreeSet;

use kontiki_client::{Error, v1};
use rand::Rng as _;
use tonic::Response;
use tonic::transport::Channel;
use v1::queue_client::QueueClient;

use super::{Context, Ledger, Settlement, TIMEOUT_MS, names, settle_call};
use crate::history::{Call, LedgerCall, Limit, OpId, OpResponse, RecordName};
use crate::workload::direct::failure;
use crate::workload::outcome;

const DEAD_LETTERS: &str = "limited-dead";
/// Maximum number of filler bytes in a message body. It is small enough that one message fits into
/// any queue of this workload.
const PADDING_MAX: usize = 1_500;

pub(in crate::workload) async fn run(context: Context) -> Result<(), String> {
    let mut ledger = Ledger::new(context);
    ledger.create(DEAD_LETTERS, None, None).await?;
    let mut queues = Vec::new();
    let mut dead_letters = BTreeSet::new();
    while !ledger.context.stopped() {
        let queue = format!("limited-{}", queues.len());
        let rng = &mut ledger.context.rng;
        let limit = if rng.random_bool(0.7) {
            Limit::Bytes(rng.random_range(4_000..16_000))
        } else {
            Limit::Length(rng.random_range(1..20))
        };
        let dead_letter = rng.random_bool(0.5).then_some(DEAD_LETTERS);
        ledger.create(&queue, Some(limit), dead_letter).await?;
        let unsettled = fill(&mut ledger, &queue).await;
        dead_letters.extend(unsettled.into_iter().filter(|_| dead_letter.is_some()));
        queues.push(queue);
        ledger.context.pause().await;
    }
    for queue in &queues {
        let remaining = ledger.list(queue, &BTreeSet::new()).await?;
        dead_letters.retain(|message| !remaining.contains(message));
    }
    ledger.list(DEAD_LETTERS, &dead_letters).await.map(drop)
}

/// Sends more messages to a queue than its limit allows, stopping at the first failed request.
/// Returns the messages that were stored and not acknowledged by a consumer.
async fn fill(ledger: &mut Ledger, queue: &str) -> BTreeSet<RecordName> {
    let node = ledger.any_node();
    let mut unsettled = BTreeSet::new();
    for _ in 0..ledger.context.rng.random_range(2..6) {
        let count = ledger.context.rng.random_range(1..16);
        let batch = ledger.batch(count, PADDING_MAX);
        let stored = if ledger.context.rng.random_bool(0.3) {
            burst(ledger, node, queue, batch).await
        } else {
            let names = names(&batch).into_iter().map(|(name, _)| name).collect();
            if ledger.send(node, queue, batch).await { names } else { Vec::new() }
        };
        unsettled.extend(&stored);
        if stored.len() < count {
            break;
        }
        if ledger.context.rng.random_bool(0.3) {
            let count = ledger.context.rng.random_range(1..4);
            if !consume(ledger, node, queue, count, &mut unsettled).await {
                break;
            }
        }
    }
    unsettled
}

/// Sends each message as its own request on one stream. Returns the messages that the broker
/// confirmed as stored.
async fn burst(
    ledger: &Ledger,
    node: u32,
    queue: &str,
    messages: Vec<v1::OutgoingMessage>,
) -> Vec<RecordName> {
    let context = &ledger.context;
    let invoke = |message: (RecordName, u64)| {
        let call = LedgerCall::Send { queue: queue.to_owned(), messages: vec![message] };
        (context.invoke(Call::Ledger(call)), message.0)
    };
    let ops: Vec<(OpId, RecordName)> = names(&messages).into_iter().map(invoke).collect();
    let request = |(message, (op, _)): (v1::OutgoingMessage, &(OpId, RecordName))| {
        let (queue, messages) = (queue.to_owned(), vec![message]);
        v1::SendRequest { queue, messages, timeout_ms: TIMEOUT_MS, correlation_id: op.0 }
    };
    let requests: Vec<_> = messages.into_iter().zip(&ops).map(request).collect();
    let send = async |channel: Channel| {
        let stream = QueueClient::new(channel).send_stream(tokio_stream::iter(requests)).await?;
        let (mut stream, mut responses) = (stream.into_inner(), Vec::new());
        while let Some(response) = stream.message().await? {
            responses.push(response);
        }
        Ok(Response::new(responses))
    };
    let responses = Box::pin(context.direct.call(node, send)).await.unwrap_or_default();
    let mut stored = Vec::new();
    for (op, message) in ops {
        let done = match responses.iter().find(|response| response.correlation_id == op.0) {
            Some(response) => {
                response.error.clone().map(Error::from).map_or(Ok(OpResponse::Done), Err)
            }
            None => Err(failure(v1::ErrorKind::Unknown, "the stream ended without a response")),
        };
        stored.extend(done.is_ok().then_some(message));
        context.complete(op, outcome(done));
    }
    stored
}

/// Receives and acknowledges up to `count` messages. Returns false if a failure has left it
/// uncertain which messages the queue holds.
async fn consume(
    ledger: &Ledger,
    node: u32,
    queue: &str,
    count: u32,
    unsettled: &mut BTreeSet<RecordName>,
) -> bool {
    let Some(leases) = ledger.receive(node, queue, count).await else { return false };
    unsettled.retain(|message| leases.iter().all(|(leased, _)| leased != message));
    let settlement = Settlement::Acknowledge { even_if_ended: false };
    let mut are_leases_known = true;
    let work = async {
        let response = ledger.try_settle(node, queue, &leases, settlement).await?;
        // Check that no message is still leased. If a response was lost between nodes, messages may
        // be leased without this client knowing, which changes what a full queue drops.
        let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
        let described = ledger.context.client.admin().describe_queue(request).await;
        are_leases_known = described.is_ok_and(|described| described.leased == 0);
        Ok(response)
    };
    let is_settled = ledger.op(settle_call(queue, &leases, settlement), work).await.is_some();
    if !are_leases_known {
        // Messages may have been leased without this client's knowledge. Record that possibility in
        // the history as a receive with an unknown outcome.
        let call = LedgerCall::Receive { queue: queue.to_owned() };
        let op = ledger.context.invoke(Call::Ledger(call));
        let error = failure(v1::ErrorKind::Unknown, "other messages may be leased");
        ledger.context.complete(op, outcome(Err(error)));
    }
    is_settled && are_leases_known
}
