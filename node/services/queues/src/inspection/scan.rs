//! Returns the messages of a queue that match a filter.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::{Error, NameFilter};
use kontiki_shards::{Node, boxed};

use crate::inspection::scanner::{PAGE_MESSAGES, Progress, QueueScan, Scanner, size};
use crate::{DeliveryState, MESSAGES_MAX, Message, Queues};

/// The result of one step of a scan.
#[derive(Debug, Clone, PartialEq)]
pub struct ScanPage {
    /// The matching messages, oldest first, without receipts. There may be none although the scan
    /// has not ended.
    pub messages: Vec<(Message, DeliveryState)>,
    /// Number of messages that this step examined.
    pub scanned: u64,
    /// Number of those for which the filter failed to evaluate. They do not match.
    pub filter_errors: u64,
    /// The `from` of the next step; `None`: the scan has reached the end of the queue.
    pub next: Option<u64>,
}

/// Runs one step of a scan. Its messages fit in `broker.queues.receive_bytes_max`, unless there is
/// only one. The filter decodes with the schemas of `subjects`.
///
/// # Errors
/// Unknown queue, invalid filter, `max` out of range, or no leader in time.
#[boxed]
pub async fn scan(
    node: &Node,
    queues: &Arc<Queues>,
    request: &QueueScan,
    subjects: NameFilter,
) -> Result<ScanPage, Error> {
    let max = request.max as usize;
    if !(1..=MESSAGES_MAX).contains(&max) {
        return Err(Error::invalid("max_messages", max, &format!("1 to {MESSAGES_MAX}")));
    }
    // Without a filter, one message more than requested shows where the next step starts.
    let wanted = if request.filter.is_empty() { request.max + 1 } else { PAGE_MESSAGES };
    let bytes_max = node.options.queues.receive_bytes_max;
    let (mut messages, mut bytes) = (Vec::new(), 0);
    let accept = |message: &Message, state: DeliveryState| {
        bytes += size(message);
        let fits = messages.is_empty() || messages.len() < max && bytes <= bytes_max;
        if fits {
            messages.push((copy(message), state));
        }
        fits
    };
    let progress =
        Scanner::new(queues, request, subjects)?.run(wanted.min(PAGE_MESSAGES), accept).await?;
    let Progress { scanned, filter_errors, next } = progress;
    Ok(ScanPage { messages, scanned, filter_errors, next })
}

/// Copies a message's bytes. A clone would keep its whole record batch in memory.
fn copy(message: &Message) -> Message {
    let mut copy = message.clone();
    let headers =
        copy.headers.iter_mut().flat_map(|it| std::iter::once(&mut it.name).chain(&mut it.value));
    for bytes in headers.chain(&mut copy.key).chain([&mut copy.body]) {
        *bytes = Bytes::copy_from_slice(&bytes[..]);
    }
    copy
}
