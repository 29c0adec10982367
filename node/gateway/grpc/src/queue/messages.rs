//! Sending, receiving, settling and peeking at messages, and their protobuf conversions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::Error;
use kontiki_broker::options::bounds;
use kontiki_broker::queues::{
    Action, DeliveryState, FailureReason, Message, NewMessage, PeekPage, Receive, Send,
    SendOutcome, Settle, SettlementResult,
};
use kontiki_proto::v1;
use kontiki_records::Header;

use crate::deadline::Deadline;
use crate::{Service, fields};

type SentResult = v1::send_response::Result;

/// Number of messages that a peek returns if the client sets no limit.
const PEEK_COUNT_DEFAULT: u32 = 10;

impl Service {
    /// Starts sending messages. Their order in the queue is fixed when this function returns.
    pub(super) fn send_messages(
        &self,
        request: v1::SendRequest,
        deadline: Deadline,
    ) -> Result<impl Future<Output = Result<Vec<SentResult>, Error>> + use<>, Error> {
        let v1::SendRequest { queue, messages, timeout_ms, correlation_id: _ } = request;
        fields::non_empty("queue", &queue)?;
        let timeout_ms = match timeout_ms {
            0 => bounds::TIMEOUT_MS_DEFAULT,
            timeout_ms => fields::in_range("timeout_ms", timeout_ms, bounds::TIMEOUT_MS_MAX)?,
        };
        let messages = messages_from_wire(messages)?;
        let timeout = deadline.limit(Duration::from_millis(timeout_ms.into()));
        let sent = self.session.send(Send { queue, messages, timeout });
        Ok(async move { Ok(send_results(sent.await?)) })
    }

    pub(super) async fn receive_messages(
        &self,
        request: v1::ReceiveRequest,
        attempt_id: String,
        deadline: Deadline,
    ) -> Result<v1::ReceiveResponse, Error> {
        let v1::ReceiveRequest {
            queue, max_messages, lease_ms, wait_ms, consumer, priority, ..
        } = request;
        fields::non_empty("queue", &queue)?;
        let lease_ms = parse_lease(lease_ms)?;
        // Stop waiting before the deadline, so that no message is leased to a client that has timed
        // out.
        let wait = deadline.limit_wait(Duration::from_millis(wait_ms.into()));
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(wait_ms);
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
        let messages =
            received.into_iter().map(|message| message_to_wire(message, skew_ms)).collect();
        Ok(v1::ReceiveResponse { messages })
    }

    pub(super) async fn settle_all(
        &self,
        queue: String,
        receipts: Vec<String>,
        action: Result<Action, Error>,
        failure: Option<Arc<FailureReason>>,
    ) -> Result<v1::SettleResponse, Error> {
        fields::non_empty("queue", &queue)?;
        let action = action?;
        let settle = |receipt| Settle { receipt, action, cause: failure.clone() };
        let settlements = receipts.into_iter().map(settle).collect();
        let results = self.settle_each(&queue, settlements).await?;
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
        let result = |(receipt, outcome)| {
            settle_result(receipt, outcome, skew_ms, |error| self.wire_error(error))
        };
        Ok(outcomes.map(result).collect())
    }

    pub(super) async fn peek_messages(
        &self,
        request: v1::PeekRequest,
        deadline: Deadline,
    ) -> Result<v1::PeekResponse, Error> {
        let v1::PeekRequest { queue, from, max_messages, .. } = request;
        fields::non_empty("queue", &queue)?;
        let max = parse_peek_count(max_messages);
        let page = deadline.within("Peek", self.session.peek(&queue, from, max)).await?;
        Ok(peeked_to_wire(page, self.session.clock_skew_ms()))
    }
}

/// Applies the default to the `max_messages` of a peek or scan.
pub(crate) fn parse_peek_count(max_messages: u32) -> u32 {
    if max_messages == 0 { PEEK_COUNT_DEFAULT } else { max_messages }
}

pub(crate) fn peeked_to_wire(page: PeekPage, skew_ms: i64) -> v1::PeekResponse {
    let messages = page.messages.into_iter().map(|(message, standing)| {
        let standing = match standing {
            DeliveryState::Available => v1::peek_response::Standing::Available,
            DeliveryState::Leased => v1::peek_response::Standing::Leased,
            DeliveryState::Scheduled => v1::peek_response::Standing::Scheduled,
            DeliveryState::Moving => v1::peek_response::Standing::Moving,
            DeliveryState::Kept => v1::peek_response::Standing::Kept,
        };
        v1::peek_response::Peeked {
            message: Some(message_to_wire(message, skew_ms)),
            standing: standing.into(),
        }
    });
    v1::PeekResponse {
        messages: messages.collect(),
        next: page.next.unwrap_or(0),
        more: page.next.is_some(),
    }
}

/// Converts the outcome of one settlement to its protobuf result.
pub(super) fn settle_result(
    receipt: String,
    outcome: Result<SettlementResult, Error>,
    skew_ms: i64,
    wire: impl FnOnce(Error) -> v1::Error,
) -> v1::settle_response::Result {
    let (error, lease_until_ms) = match outcome {
        Ok(SettlementResult { lease_until_ms }) => {
            (None, wall_ms(lease_until_ms.unwrap_or(0), skew_ms))
        }
        Err(error) => (Some(wire(error)), 0),
    };
    v1::settle_response::Result { receipt, error, lease_until_ms }
}

/// Parses a lease duration. 0 selects the queue's default and returns `None`.
pub(super) fn parse_lease(lease_ms: u64) -> Result<Option<i64>, Error> {
    let lease_ms: i64 = fields::in_range("lease_ms", lease_ms, i64::MAX)?;
    Ok((lease_ms > 0).then_some(lease_ms))
}

/// Returns the consumer's failure details, or `None` if both strings are empty.
pub(super) fn failure_details(class: String, error: String) -> Option<Arc<FailureReason>> {
    let is_set = !class.is_empty() || !error.is_empty();
    is_set.then(|| Arc::new(FailureReason { class, error }))
}

pub(super) fn acknowledge_action(even_if_ended: bool) -> Action {
    if even_if_ended { Action::Delete } else { Action::Acknowledge }
}

pub(super) fn release_action(
    delay_ms: Option<u64>,
    failed: bool,
    unattempted: bool,
) -> Result<Action, Error> {
    let delay_ms =
        delay_ms.map(|delay| fields::in_range("delay_ms", delay, i64::MAX)).transpose()?;
    match (unattempted, failed) {
        (true, true) => Err(Error::invalid("unattempted", true, "false if failed is set")),
        (true, false) => {
            Ok(delay_ms.map_or(Action::Return, |delay_ms| Action::Postpone { delay_ms }))
        }
        (false, _) => Ok(Action::Release { delay_ms, failed }),
    }
}

pub(super) fn extend_action(lease_ms: u64) -> Result<Action, Error> {
    Ok(Action::Extend { lease_ms: fields::in_range("lease_ms", lease_ms, i64::MAX)? })
}

/// Converts headers from their protobuf messages.
pub(crate) fn headers_from_wire(headers: Vec<v1::Header>) -> Vec<Header> {
    let header = |v1::Header { name, value }| Header { name: Bytes::from(name), value };
    headers.into_iter().map(header).collect()
}

/// Converts headers to their protobuf messages. AMQP properties also get their plain names.
pub(crate) fn headers_to_wire(mut headers: Vec<Header>) -> Vec<v1::Header> {
    kontiki_broker::headers::properties::add_plain_copies(&mut headers);
    let header =
        |header: Header| v1::Header { name: header.name_lossy().into_owned(), value: header.value };
    headers.into_iter().map(header).collect()
}

/// Converts the outcomes of sent messages to their protobuf results.
pub(crate) fn send_results(sent: Vec<SendOutcome>) -> Vec<SentResult> {
    let result = |SendOutcome { message_id, duplicate }| SentResult { message_id, duplicate };
    sent.into_iter().map(result).collect()
}

/// Converts the messages of a request. An error names the message.
pub(crate) fn messages_from_wire(
    messages: Vec<v1::OutgoingMessage>,
) -> Result<Vec<NewMessage>, Error> {
    let convert = |(index, message): (usize, v1::OutgoingMessage)| {
        message_from_wire(message).map_err(|error| error.about(format_args!("messages[{index}]")))
    };
    messages.into_iter().enumerate().map(convert).collect()
}

pub(crate) fn message_from_wire(message: v1::OutgoingMessage) -> Result<NewMessage, Error> {
    let v1::OutgoingMessage { key, body, headers, delay_ms, deliver_at_ms, .. } = message;
    let v1::OutgoingMessage { time_to_live_ms, priority, group, deduplication_id, .. } = message;
    let duration = |field: &str, value: Option<u64>| {
        value.map(|value| fields::in_range(field, value, i64::MAX)).transpose()
    };
    Ok(NewMessage {
        key,
        body,
        headers: headers_from_wire(headers),
        delay_ms: duration("delay_ms", delay_ms)?,
        deliver_at_ms,
        time_to_live_ms: duration("time_to_live_ms", time_to_live_ms)?,
        ttl_after_delay: false,
        priority: fields::in_range("priority", priority, u8::MAX)?,
        group,
        deduplication_id,
        deduplication_namespace: None,
        gateway_id: None,
    })
}

/// Converts a lease expiry time from the cluster's internal clock to wall-clock time, for clients.
/// 0 means no lease, and stays 0.
fn wall_ms(until_ms: i64, skew_ms: i64) -> i64 {
    if until_ms == 0 { 0 } else { until_ms.saturating_add(skew_ms) }
}

pub(super) fn message_to_wire(message: Message, skew_ms: i64) -> v1::IncomingMessage {
    v1::IncomingMessage {
        message_id: message.message_id,
        receipt: message.receipt,
        key: message.key,
        body: message.body,
        headers: headers_to_wire(message.headers),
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
    fn errors_name_the_out_of_range_field() {
        let wrong = v1::OutgoingMessage { priority: 256, ..Default::default() };
        assert!(message_from_wire(wrong).expect_err("256").detail.starts_with("priority is 256"));
        let wrong = v1::OutgoingMessage { delay_ms: Some(u64::MAX), ..Default::default() };
        assert!(message_from_wire(wrong).expect_err("too long").detail.starts_with("delay_ms is"));
        assert_eq!(parse_lease(0), Ok(None));
        assert_eq!(release_action(None, false, true), Ok(Action::Return));
        assert_eq!(release_action(Some(1), false, true), Ok(Action::Postpone { delay_ms: 1 }));
        let error = release_action(None, true, true).expect_err("conflicting fields");
        assert!(error.detail.starts_with("unattempted is true"), "{error}");
    }
}
