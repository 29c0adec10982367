//! Sending, receiving, settling and peeking at messages, and their protobuf conversions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::options::bounds;
use kontiki_broker::queues::{
    Action, Message, Outgoing, Receive, Said, Send, Sent, Settle, Settled, Standing,
};
use kontiki_proto::v1;
use kontiki_records::Header;

use crate::deadline::Deadline;
use crate::{Service, fields};

type SentResult = v1::send_response::Result;

/// Number of messages that a peek returns if the client sets no limit.
const PEEKED_DEFAULT: u32 = 10;

impl Service {
    /// Starts sending messages. Their order in the queue is fixed when this function returns.
    pub(super) fn send_messages(
        &self,
        request: v1::SendRequest,
        deadline: Deadline,
    ) -> Result<impl Future<Output = Result<Vec<SentResult>, Error>> + use<>, Error> {
        let v1::SendRequest { queue, messages, timeout_ms, correlation_id: _ } = request;
        fields::present("queue", &queue)?;
        let timeout_ms = match timeout_ms {
            0 => bounds::TIMEOUT_MS_DEFAULT,
            timeout_ms => fields::fits("timeout_ms", timeout_ms, bounds::TIMEOUT_MS_MAX)?,
        };
        let outgoing = (0_usize..).zip(messages).map(|(at, message)| {
            outgoing(message).map_err(|error| error.about(format_args!("messages[{at}]")))
        });
        let messages = outgoing.collect::<Result<_, _>>()?;
        let timeout = deadline.bounds(Duration::from_millis(timeout_ms.into()));
        let sent = self.session.send(Send { queue, messages, timeout });
        let result =
            |Sent { message_id, duplicate }| v1::send_response::Result { message_id, duplicate };
        Ok(async move { Ok(sent.await?.into_iter().map(result).collect()) })
    }

    pub(super) async fn receive_messages(
        &self,
        request: v1::ReceiveRequest,
        attempt_id: String,
        deadline: Deadline,
    ) -> Result<v1::ReceiveResponse, Error> {
        let v1::ReceiveRequest { queue, max_messages, lease_ms, wait_ms, consumer, priority } =
            request;
        fields::present("queue", &queue)?;
        let lease_ms = lease(lease_ms)?;
        // Stop waiting at the deadline, so that no message is leased to a client that has timed
        // out.
        let wait = deadline.bounds(Duration::from_millis(wait_ms.into()));
        let wait_ms = if wait_ms == 0 { 0 } else { u32::try_from(wait.as_millis()).unwrap_or(0) };
        let max = max_messages.max(1);
        let receive = Receive {
            queue,
            max,
            lease_ms,
            wait_ms,
            consumer,
            priority,
            attempt_id,
            ..Receive::default()
        };
        let received = deadline.within("Receive", self.session.receive(receive)).await?;
        let skew_ms = self.session.clock_skew_ms();
        let messages = received.into_iter().map(|message| incoming(message, skew_ms)).collect();
        Ok(v1::ReceiveResponse { messages })
    }

    pub(super) async fn settle_all(
        &self,
        verb: &str,
        queue: String,
        receipts: Vec<String>,
        action: Result<Action, Error>,
        said: Option<Arc<Said>>,
        deadline: Deadline,
    ) -> Result<v1::SettleResponse, Error> {
        fields::present("queue", &queue)?;
        let action = action?;
        let settle = |receipt| Settle { receipt, action, said: said.clone() };
        let settlements = receipts.into_iter().map(settle).collect();
        let results = deadline.within(verb, self.settle_each(&queue, settlements)).await?;
        Ok(v1::SettleResponse { results })
    }

    async fn settle_each(
        &self,
        queue: &str,
        settlements: Vec<Settle>,
    ) -> Result<Vec<v1::settle_response::Result>, Error> {
        let receipts: Vec<String> = settlements.iter().map(|one| one.receipt.clone()).collect();
        let settled = self.session.settle(queue, settlements).await?;
        let outcomes = receipts.into_iter().zip(settled);
        let skew_ms = self.session.clock_skew_ms();
        let result =
            |(receipt, outcome)| settled_one(receipt, outcome, skew_ms, |error| self.error(error));
        Ok(outcomes.map(result).collect())
    }

    pub(super) async fn peek_messages(
        &self,
        request: v1::PeekRequest,
        deadline: Deadline,
    ) -> Result<v1::PeekResponse, Error> {
        let v1::PeekRequest { queue, from, max_messages } = request;
        fields::present("queue", &queue)?;
        let max = if max_messages == 0 { PEEKED_DEFAULT } else { max_messages };
        let peeked = deadline.within("Peek", self.session.peek(&queue, from, max)).await?;
        let messages = peeked.messages.into_iter().map(|(message, standing)| {
            let standing = match standing {
                Standing::Available => v1::peek_response::Standing::Available,
                Standing::Leased => v1::peek_response::Standing::Leased,
                Standing::Scheduled => v1::peek_response::Standing::Scheduled,
                Standing::Moving => v1::peek_response::Standing::Moving,
            };
            v1::peek_response::Peeked {
                message: Some(incoming(message, self.session.clock_skew_ms())),
                standing: standing.into(),
            }
        });
        Ok(v1::PeekResponse {
            messages: messages.collect(),
            next: peeked.next.unwrap_or(0),
            more: peeked.next.is_some(),
        })
    }
}

/// Converts the outcome of one settlement to its protobuf result.
pub(super) fn settled_one(
    receipt: String,
    outcome: Result<Settled, Error>,
    skew_ms: i64,
    wire: impl FnOnce(Error) -> v1::Error,
) -> v1::settle_response::Result {
    let (error, lease_until_ms) = match outcome {
        Ok(Settled { lease_until_ms }) => (None, wall_ms(lease_until_ms.unwrap_or(0), skew_ms)),
        Err(error) => (Some(wire(error)), 0),
    };
    v1::settle_response::Result { receipt, error, lease_until_ms }
}

/// Parses a lease duration. 0 selects the queue's default and returns `None`.
pub(super) fn lease(lease_ms: u64) -> Result<Option<i64>, Error> {
    let lease_ms: i64 = fields::fits("lease_ms", lease_ms, i64::MAX)?;
    Ok((lease_ms > 0).then_some(lease_ms))
}

/// Returns the consumer's failure details, or `None` if both strings are empty.
pub(super) fn said(class: String, error: String) -> Option<Arc<Said>> {
    let something = !class.is_empty() || !error.is_empty();
    something.then(|| Arc::new(Said { class, error }))
}

pub(super) fn acknowledged(even_if_ended: bool) -> Action {
    if even_if_ended { Action::Delete } else { Action::Acknowledge }
}

pub(super) fn released(
    delay_ms: Option<u64>,
    failed: bool,
    unattempted: bool,
) -> Result<Action, Error> {
    if unattempted {
        if failed || delay_ms.is_some() {
            let expected = "false if failed or delay_ms is set";
            return Err(Error::invalid("unattempted", true, expected));
        }
        return Ok(Action::Return);
    }
    let delay_ms = delay_ms.map(|delay| fields::fits("delay_ms", delay, i64::MAX)).transpose()?;
    Ok(Action::Release { delay_ms, failed })
}

pub(super) fn extended(lease_ms: u64) -> Result<Action, Error> {
    Ok(Action::Extend { lease_ms: fields::fits("lease_ms", lease_ms, i64::MAX)? })
}

/// Converts headers from their protobuf messages.
pub(crate) fn headers_of(headers: Vec<v1::Header>) -> Vec<Header> {
    let header = |v1::Header { name, value }| Header { name: Bytes::from(name), value };
    headers.into_iter().map(header).collect()
}

/// Converts headers to their protobuf messages.
pub(crate) fn shown_headers(headers: Vec<Header>) -> Vec<v1::Header> {
    let header =
        |header: Header| v1::Header { name: header.name_lossy().into_owned(), value: header.value };
    headers.into_iter().map(header).collect()
}

pub(crate) fn outgoing(message: v1::OutgoingMessage) -> Result<Outgoing, Error> {
    let v1::OutgoingMessage { key, body, headers, delay_ms, deliver_at_ms, .. } = message;
    let v1::OutgoingMessage { time_to_live_ms, priority, group, deduplication_id, .. } = message;
    let span = |field: &str, value: Option<u64>| {
        value.map(|value| fields::fits(field, value, i64::MAX)).transpose()
    };
    Ok(Outgoing {
        key,
        body,
        headers: headers_of(headers),
        delay_ms: span("delay_ms", delay_ms)?,
        deliver_at_ms,
        time_to_live_ms: span("time_to_live_ms", time_to_live_ms)?,
        priority: fields::fits("priority", priority, u8::MAX)?,
        group,
        deduplication_id,
        deduplication_namespace: None,
    })
}

/// Converts a lease expiry from cluster time to wall-clock time, which clients use. 0 (no lease) is
/// unchanged.
fn wall_ms(until_ms: i64, skew_ms: i64) -> i64 {
    if until_ms == 0 { 0 } else { until_ms.saturating_add(skew_ms) }
}

pub(super) fn incoming(message: Message, skew_ms: i64) -> v1::IncomingMessage {
    v1::IncomingMessage {
        message_id: message.message_id,
        receipt: message.receipt,
        key: message.key,
        body: message.body,
        headers: shown_headers(message.headers),
        sent_ms: message.sent_ms,
        deliveries: message.acquired,
        failures: message.failed,
        until_ms: wall_ms(message.lease_until_ms, skew_ms),
        group: message.group,
        priority: message.priority.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_out_of_bounds_are_named() {
        let wrong = v1::OutgoingMessage { priority: 256, ..Default::default() };
        assert!(outgoing(wrong).expect_err("256").detail.starts_with("priority is 256"));
        let wrong = v1::OutgoingMessage { delay_ms: Some(u64::MAX), ..Default::default() };
        assert!(outgoing(wrong).expect_err("too long").detail.starts_with("delay_ms is"));
        assert_eq!(lease(0), Ok(None));
        assert_eq!(released(None, false, true), Ok(Action::Return));
        for (delay_ms, failed) in [(Some(1), false), (None, true)] {
            let error = released(delay_ms, failed, true).expect_err("conflicting fields");
            assert!(error.detail.starts_with("unattempted is true"), "{error}");
        }
    }
}
