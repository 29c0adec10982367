//! Settles the messages whose requests have ended. An output is stored in the unit of work that
//! acknowledges its input, so at most one delivery of a message has an output.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_client::v1::{self, ErrorKind, IncomingMessage};
use kontiki_client::{Error, Header, NewRecord, codes};

use super::breaker::Attempt;
use super::endpoint::{Failure, Kind};
use super::output::Reply;
use super::{Output, Push, SETTLE};
use crate::monitor::Monitor;

/// The API's limit on the messages of one call.
pub(super) const BATCH_MAX: usize = 1_000;
/// A unit takes no further output once it has this many bytes. Its limit is 32 MiB.
const UNIT_BYTES: usize = 4 << 20;
/// Number of attempts of a call whose outcome is unknown. Repeating a settlement is harmless.
const ATTEMPTS_MAX: usize = 3;
/// The error class of failed and rejected deliveries, for the queue's `backoff.class.http`.
const ERROR_CLASS: &str = "http";

pub(super) struct Finished {
    pub message: IncomingMessage,
    pub outcome: Outcome,
}

pub(super) enum Outcome {
    /// The output to store, and the request that returned it.
    Store(Reply, Attempt),
    Settle(Action),
}

impl Finished {
    pub(super) fn output_bytes(&self) -> usize {
        match &self.outcome {
            Outcome::Store(reply, _) => reply.bytes(),
            Outcome::Settle(_) => 0,
        }
    }
}

/// A settlement without an output.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Acknowledge,
    Reject(String),
    Fail(String),
    /// Like `Unattempted`, with a delay.
    Postpone(Duration),
    Unattempted,
}

/// The receipts of the messages whose outputs were not stored. They are still leased.
pub(super) type Unstored = BTreeMap<String, Failure>;

type Transformed<'a> = (&'a IncomingMessage, &'a Reply);

/// Returns how many of the first messages fit into one batch; at least one.
pub(super) fn batch_len(finished: &[Finished]) -> usize {
    let mut bytes = 0;
    let fitting = finished.iter().take(BATCH_MAX).take_while(|it| {
        let fits = bytes < UNIT_BYTES;
        bytes += it.output_bytes() + it.message.key.as_ref().map_or(0, |key| key.len());
        fits
    });
    fitting.count()
}

pub(super) async fn run(
    link: &Push,
    monitor: &Monitor,
    batch: &[Finished],
    is_output_fifo: bool,
) -> Unstored {
    let (mut calls, mut outputs) = (BTreeMap::<&Action, Vec<String>>::new(), Vec::new());
    for Finished { message, outcome } in batch {
        match outcome {
            Outcome::Store(reply, _) => outputs.push((message, reply)),
            Outcome::Settle(action) => {
                calls.entry(action).or_default().push(message.receipt.clone())
            }
        }
    }
    let refused = commit_all(link, &outputs, is_output_fifo).await;
    monitor.delivered.fetch_add((outputs.len() - refused.len()) as u64, Ordering::Relaxed);
    join_all(calls.iter().map(|(action, receipts)| settle(link, monitor, action, receipts))).await;
    // Releasing is safe after an unknown outcome too: only the first settlement takes effect.
    let leased = refused.into_iter().filter(|(_, it)| it.code != codes::TRANSACTION_LEASE_ENDED);
    leased.map(|(message, error)| (message.receipt.clone(), failure(&error))).collect()
}

fn failure(error: &Error) -> Failure {
    if is_caused_by_output(error) {
        // The error's text can quote the output.
        Failure::new(Kind::Failed, format!("the output was refused with code {}", error.code))
    } else {
        Failure::new(Kind::Unavailable, format!("failed to store the output: {error}"))
    }
}

/// Whether another output could have been accepted.
fn is_caused_by_output(error: &Error) -> bool {
    const OF_DESTINATION: [u32; 4] = [
        codes::NOT_A_QUEUE,
        codes::NOT_A_TOPIC,
        codes::STATE_IS_AN_EVENT_STORE,
        codes::IS_A_MIRROR,
    ];
    error.kind == ErrorKind::Invalid && !OF_DESTINATION.contains(&error.code)
}

/// Commits the outputs, and returns the messages whose outputs were not surely committed.
async fn commit_all<'a>(
    link: &Push,
    outputs: &[Transformed<'a>],
    is_fifo: bool,
) -> Vec<(&'a IncomingMessage, Error)> {
    if outputs.is_empty() {
        return Vec::new();
    }
    let Err(error) = commit(link, outputs, is_fifo).await else { return Vec::new() };
    if outputs.len() == 1 || error.kind == ErrorKind::Unavailable {
        return outputs.iter().map(|(message, _)| (*message, error.clone())).collect();
    }
    // One ended lease or invalid output fails its whole unit.
    let alone = outputs.iter().map(|one| async move {
        Some((one.0, commit(link, std::slice::from_ref(one), is_fifo).await.err()?))
    });
    join_all(alone).await.into_iter().flatten().collect()
}

async fn commit(link: &Push, outputs: &[Transformed<'_>], is_fifo: bool) -> Result<(), Error> {
    let mut unit = link.client.unit();
    for (input, reply) in outputs {
        let (key, Reply { body, mut headers, timestamp_ms }) =
            (input.key.clone(), (*reply).clone());
        match &link.output {
            Some(Output::Queue(queue)) => {
                // A message cannot have a null body.
                if body.is_none() {
                    let name = "kontiki-source-tombstone".to_owned();
                    headers.push(v1::Header { name, value: Some("true".into()) });
                }
                let needs_group = is_fifo && input.group.is_empty();
                let group = if needs_group { &input.message_id } else { &input.group }.clone();
                // Equal outputs of different inputs are not duplicates.
                let deduplication_id =
                    if is_fifo { input.message_id.clone() } else { String::new() };
                let message = v1::OutgoingMessage {
                    key,
                    body: body.unwrap_or_default(),
                    headers,
                    group,
                    deduplication_id,
                    ..Default::default()
                };
                unit.send(queue, message);
            }
            Some(Output::Topic(topic)) => {
                // The key selects the partition, which keeps the order of a group.
                let group =
                    || Some(input.group.clone()).filter(|it| !it.is_empty()).map(Into::into);
                let header = |v1::Header { name, value }| Header { name: name.into(), value };
                unit.produce(NewRecord {
                    key: key.or_else(group),
                    value: body,
                    headers: headers.into_iter().map(header).collect(),
                    timestamp_ms,
                    ..NewRecord::tombstone(&**topic)
                });
            }
            None => {}
        }
        unit.acknowledge(&link.queue, &input.receipt);
    }
    Box::pin(unit.commit()).await.map(drop)
}

/// If this fails, the messages are delivered again when their leases end.
async fn settle(link: &Push, monitor: &Monitor, action: &Action, receipts: &[String]) {
    let mut result = call(link, action, receipts).await;
    for _ in 1..ATTEMPTS_MAX {
        if result.as_ref().is_err_and(Error::is_retriable) {
            result = call(link, action, receipts).await;
        }
    }
    let counter = match action {
        Action::Acknowledge => Some(&monitor.delivered),
        Action::Reject(_) => Some(&monitor.rejected),
        Action::Fail(_) => Some(&monitor.failed),
        Action::Postpone(_) | Action::Unattempted => None,
    };
    if let Some((response, counter)) = monitor.report(SETTLE, result).zip(counter) {
        let settled = response.results.iter().filter(|result| result.error.is_none());
        counter.fetch_add(settled.count() as u64, Ordering::Relaxed);
    }
}

async fn call(
    link: &Push,
    action: &Action,
    receipts: &[String],
) -> Result<v1::SettleResponse, Error> {
    let (admin, queue, receipts) = (link.client.admin(), link.queue.clone(), receipts.to_vec());
    let (error_class, release) = (ERROR_CLASS.to_owned(), v1::ReleaseRequest::default());
    let release = match action {
        Action::Acknowledge => {
            let request = v1::AcknowledgeRequest { queue, receipts, even_if_ended: true };
            return Box::pin(admin.acknowledge(request)).await;
        }
        Action::Reject(error) => {
            let request = v1::RejectRequest { queue, receipts, error: error.clone(), error_class };
            return Box::pin(admin.reject(request)).await;
        }
        Action::Fail(error) => {
            let error = error.chars().take(200).collect();
            v1::ReleaseRequest { queue, receipts, failed: true, error, error_class, ..release }
        }
        Action::Postpone(delay) => {
            let delay_ms = Some(delay.as_millis() as u64);
            v1::ReleaseRequest { queue, receipts, unattempted: true, delay_ms, ..release }
        }
        Action::Unattempted => v1::ReleaseRequest { queue, receipts, unattempted: true, ..release },
    };
    Box::pin(admin.release(release)).await
}
