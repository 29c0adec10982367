//! Simulated clients that track every message they send, so that the `messages_conserved` check can
//! detect lost messages.
//!
//! Each client has its own queues and topics, and lists their contents at the end. Requests that
//! change messages are never retried, so each result belongs to exactly one attempt.

pub(super) mod bindings;
pub(super) mod deletions;
mod grace;
pub(super) mod limits;
pub(super) mod producers;
pub(super) mod restore;
mod standby;

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_client::{Error, v1};
use rand::Rng as _;
use tonic::transport::Channel;
use v1::peek_response::Standing;
use v1::queue_client::QueueClient;

use super::{Context, record};
use crate::history::{Call, LedgerCall, Limit, OpResponse, RecordName};

/// Maximum number of attempts of a request that the workload needs to succeed. The client library
/// also retries within each attempt.
const ATTEMPTS_MAX: u32 = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Lease duration; longer than a run, so that no lease expires.
const LEASE_MS: u64 = 600_000;
const TIMEOUT_MS: u32 = 1_500;

/// A leased message and its receipt.
type Lease = (RecordName, String);

/// The ways to settle messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Settlement {
    Acknowledge { even_if_ended: bool },
    Reject,
}

/// Retries an idempotent request until it succeeds, at most `ATTEMPTS_MAX` times. `step` names it
/// in the error.
pub(super) async fn retry<T>(
    step: &str,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, String> {
    let mut attempts = 1;
    loop {
        match Box::pin(attempt()).await {
            Ok(done) => return Ok(done),
            Err(error) if attempts == ATTEMPTS_MAX => return Err(format!("{step}: {error}")),
            Err(_) => attempts += 1,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn names(messages: &[v1::OutgoingMessage]) -> Vec<(RecordName, u64)> {
    let name = |message: &v1::OutgoingMessage| {
        let name = record::name(Some(&message.body)).expect("this client created the body");
        (name, message.body.len() as u64)
    };
    messages.iter().map(name).collect()
}

struct Ledger {
    context: Context,
    next_number: u64,
}

impl Ledger {
    fn new(context: Context) -> Self {
        Self { context, next_number: 0 }
    }

    fn any_node(&mut self) -> u32 {
        self.context.direct.random_node(&mut self.context.rng)
    }

    fn message(&mut self, padding_max: usize) -> (RecordName, v1::OutgoingMessage) {
        let name = RecordName { client: self.context.id.0, number: self.next_number };
        self.next_number += 1;
        let padding = self.context.rng.random_range(0..=padding_max);
        let body = record::padded(name, padding, &mut self.context.rng);
        (name, v1::OutgoingMessage { body, ..v1::OutgoingMessage::default() })
    }

    fn batch(&mut self, count: usize, padding_max: usize) -> Vec<v1::OutgoingMessage> {
        (0..count).map(|_| self.message(padding_max).1).collect()
    }

    async fn op(
        &self,
        call: LedgerCall,
        work: impl Future<Output = Result<OpResponse, Error>>,
    ) -> Option<OpResponse> {
        self.context.op(Call::Ledger(call), Box::pin(work)).await
    }

    /// Records an operation that has already succeeded, for the simulation's checks.
    async fn record(&self, call: LedgerCall, response: OpResponse) {
        self.op(call, async { Ok(response) }).await;
    }

    async fn create(
        &self,
        queue: &str,
        limit: Option<Limit>,
        dead_letter: Option<&str>,
    ) -> Result<(), String> {
        let mut request = v1::CreateQueueRequest {
            queue: queue.to_owned(),
            if_not_exists: true,
            ..v1::CreateQueueRequest::default()
        };
        let mut set = |name: &str, value: String| request.settings.insert(name.to_owned(), value);
        if let Some(limit) = limit {
            match limit {
                Limit::Length(max) => set("length_max", max.to_string()),
                Limit::Bytes(max) => set("bytes_max", max.to_string()),
            };
            let overflow = if dead_letter.is_some() { "dead-letter-head" } else { "drop-head" };
            set("overflow", overflow.to_owned());
        }
        if let Some(queue) = dead_letter {
            set("dead_letter", queue.to_owned());
        }
        let admin = self.context.client.admin();
        retry(queue, async || admin.create_queue(request.clone()).await).await?;
        let (queue, dead_letter) = (queue.to_owned(), dead_letter.map(str::to_owned));
        self.record(LedgerCall::Create { queue, limit, dead_letter }, OpResponse::Done).await;
        Ok(())
    }

    /// Sends a batch of messages to a queue through `node`. Returns whether the send was
    /// acknowledged.
    async fn send(&self, node: u32, queue: &str, messages: Vec<v1::OutgoingMessage>) -> bool {
        let queue = queue.to_owned();
        let call = LedgerCall::Send { queue: queue.clone(), messages: names(&messages) };
        let request =
            v1::SendRequest { queue, messages, timeout_ms: TIMEOUT_MS, correlation_id: 0 };
        let send = async |channel: Channel| QueueClient::new(channel).send(request).await;
        let work = async { self.context.direct.call(node, send).await.map(|_| OpResponse::Done) };
        self.op(call, work).await.is_some()
    }

    /// Leases messages through one node. Returns `None` if the request failed.
    async fn receive(&self, node: u32, queue: &str, max_messages: u32) -> Option<Vec<Lease>> {
        let request = v1::ReceiveRequest {
            queue: queue.to_owned(),
            max_messages,
            lease_ms: LEASE_MS,
            wait_ms: 200,
            ..v1::ReceiveRequest::default()
        };
        let receive = async |channel: Channel| QueueClient::new(channel).receive(request).await;
        let mut leases = Vec::new();
        let work = async {
            let messages = self.context.direct.call(node, receive).await?.messages;
            let lease = |it: v1::IncomingMessage| Some((record::name(Some(&it.body))?, it.receipt));
            leases.extend(messages.into_iter().filter_map(lease));
            Ok(OpResponse::Messages(leases.iter().map(|(name, _)| *name).collect()))
        };
        self.op(LedgerCall::Receive { queue: queue.to_owned() }, work).await?;
        Some(leases)
    }

    /// Settles messages in one request, and returns those for which that succeeded.
    async fn try_settle(
        &self,
        node: u32,
        queue: &str,
        leases: &[Lease],
        settlement: Settlement,
    ) -> Result<OpResponse, Error> {
        let queue = queue.to_owned();
        let receipts = leases.iter().map(|(_, receipt)| receipt.clone()).collect();
        let settle = async move |channel: Channel| {
            let mut client = QueueClient::new(channel);
            match settlement {
                Settlement::Acknowledge { even_if_ended } => {
                    let request = v1::AcknowledgeRequest { queue, receipts, even_if_ended };
                    client.acknowledge(request).await
                }
                Settlement::Reject => {
                    client.reject(v1::RejectRequest { queue, receipts, ..Default::default() }).await
                }
            }
        };
        let results = self.context.direct.call(node, settle).await?.results;
        let done = leases.iter().zip(results).filter(|(_, result)| result.error.is_none());
        Ok(OpResponse::Messages(done.map(|((name, _), _)| *name).collect()))
    }

    /// Acknowledges or rejects messages, and records the operation for the simulation's checks.
    async fn settle(
        &self,
        node: u32,
        queue: &str,
        leases: &[Lease],
        settlement: Settlement,
    ) -> Vec<RecordName> {
        if leases.is_empty() {
            return Vec::new();
        }
        let work = self.try_settle(node, queue, leases, settlement);
        match self.op(settle_call(queue, leases, settlement), work).await {
            Some(OpResponse::Messages(done)) => done,
            _ => Vec::new(),
        }
    }

    /// Lists the messages in a queue without leasing them. Skips messages that are being moved to
    /// another queue.
    async fn peek(&self, queue: &str) -> Result<Vec<RecordName>, Error> {
        let (mut found, mut from) = (Vec::new(), 0);
        loop {
            let request = v1::PeekRequest {
                queue: queue.to_owned(),
                from,
                max_messages: 1_000,
                ..Default::default()
            };
            let page = self.context.client.admin().peek(request).await?;
            let staying = page.messages.iter().filter(|it| it.standing() != Standing::Moving);
            found.extend(staying.filter_map(|it| record::name(Some(&it.message.as_ref()?.body))));
            if !page.more {
                return Ok(found);
            }
            from = page.next;
        }
    }

    /// Waits for the `awaited` messages to arrive in a queue, then records the queue's contents for
    /// the simulation's checks.
    async fn list(
        &self,
        queue: &str,
        awaited: &BTreeSet<RecordName>,
    ) -> Result<BTreeSet<RecordName>, String> {
        let (mut listed, mut found) = (Vec::new(), BTreeSet::new());
        for _ in 0..ATTEMPTS_MAX {
            listed = retry(queue, async || self.peek(queue).await).await?;
            found = listed.iter().copied().collect();
            if found.is_superset(awaited) {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        let response = OpResponse::Messages(listed);
        self.record(LedgerCall::List { name: queue.to_owned() }, response).await;
        Ok(found)
    }
}

fn settle_call(queue: &str, leases: &[Lease], settlement: Settlement) -> LedgerCall {
    let messages = leases.iter().map(|(name, _)| *name).collect();
    let reject = settlement == Settlement::Reject;
    LedgerCall::Settle { queue: queue.to_owned(), messages, reject }
}
