//! Sends messages to queues, with unary requests and over streams. A failed send is retried with
//! the same deduplication ID.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_client::{Sender, SenderOptions, v1};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use super::{Context, JOBS, Queue, record};
use crate::history::{Call, OpResponse, RecordName};

/// Maximum number of attempts to send a message.
const SEND_ATTEMPTS_MAX: u32 = 6;
/// Timeout for a send request.
const TIMEOUT_MS: u32 = 3_000;
/// Number of message groups in FIFO and fair queues.
const GROUPS: u64 = 4;

pub(super) async fn run(mut context: Context, queues: Vec<Queue>) {
    let queues: Vec<Queue> = queues.into_iter().filter(|queue| queue.has_senders).collect();
    let mut number = 0;
    let mut senders: BTreeMap<String, Sender> = BTreeMap::new();
    while !context.stopped() {
        let queue = queues.choose(&mut context.rng).expect("the list is not empty");
        let message = RecordName { client: context.id.0, number };
        number += 1;
        let (key, body) = record::key_and_value(message, context.sizes, &mut context.rng);
        let group = queue.grouped.then(|| context.rng.random_range(0..GROUPS));
        let priority = context.rng.random_range(0..4);
        let is_delayed = queue.name == JOBS && context.rng.random_bool(0.3);
        let delay_ms = is_delayed.then(|| context.rng.random_range(100..2_000));
        for _ in 0..SEND_ATTEMPTS_MAX {
            let outgoing = v1::OutgoingMessage {
                key: key.clone(),
                body: body.clone(),
                group: group.map(|group| group.to_string()).unwrap_or_default(),
                deduplication_id: format!("{}/{}", message.client, message.number),
                priority,
                delay_ms: delay_ms.map(u64::from),
                ..v1::OutgoingMessage::default()
            };
            let by_stream = context.rng.random_bool(0.5);
            if by_stream && !senders.contains_key(&queue.name) {
                let options = SenderOptions { timeout_ms: TIMEOUT_MS, ..Default::default() };
                if let Ok(sender) = context.client.sender(&queue.name, options).await {
                    senders.insert(queue.name.clone(), sender);
                }
            }
            let sender = senders.get(&queue.name).filter(|_| by_stream).cloned();
            let request = v1::SendRequest {
                queue: queue.name.clone(),
                messages: vec![outgoing],
                timeout_ms: TIMEOUT_MS,
                correlation_id: 0,
            };
            let call = Call::Send { queue: queue.name.clone(), message, group, delay_ms };
            let admin = context.client.admin();
            let work = async move {
                let mut results = match sender {
                    Some(sender) => sender.send(request.messages).await?.await?,
                    None => admin.send(request).await?.results,
                };
                let sent = results.pop().expect("one result per sent message");
                let v1::send_response::Result { message_id, duplicate } = sent;
                Ok(OpResponse::Sent { message_id, duplicate })
            };
            let done = context.op(call, work).await;
            // Sometimes resend an acknowledged message, to exercise deduplication.
            if done.is_some() && context.rng.random_bool(0.9) {
                break;
            }
            // Stop retrying: a full queue stays full once the consumers have stopped.
            if done.is_none() && context.stopped() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        context.pause().await;
    }
}
