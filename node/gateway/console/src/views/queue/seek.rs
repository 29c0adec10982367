//! Finds the offset of a time in a queue. A queue has no time index, so this is an exponential
//! search followed by a binary search, with one peek for each comparison.

use kontiki_broker::queues::offset_of;
use kontiki_broker::{Error, Session};

/// Returns the lowest offset from `from` on that is followed by no message older than `time_ms`.
/// With `i64::MAX`, that is the offset after the newest message.
pub(super) async fn offset_at(
    session: &Session,
    queue: &str,
    from: u64,
    time_ms: i64,
) -> Result<u64, Error> {
    let (mut low, mut high, mut step) = (from, None, 0_u64);
    loop {
        let probe = match high {
            Some(high) if low >= high => return Ok(low),
            Some(high) => low + (high - low) / 2,
            None => low.saturating_add(step),
        };
        match first_message(session, queue, probe).await? {
            Some((offset, sent_ms)) if sent_ms < time_ms => low = offset + 1,
            Some(_) | None => high = Some(probe),
        }
        step = step.saturating_mul(4).max(4);
    }
}

/// Returns the offset and time of the first message at or after `from`.
async fn first_message(
    session: &Session,
    queue: &str,
    from: u64,
) -> Result<Option<(u64, i64)>, Error> {
    let mut next = Some(from);
    // A page is empty if all the offsets that it examined are settled.
    while let Some(from) = next {
        let page = session.peek(queue, from, 1).await?;
        if let Some((message, _)) = page.messages.first() {
            return Ok(offset_of(&message.message_id).map(|offset| (offset.0, message.sent_ms)));
        }
        next = page.next;
    }
    Ok(None)
}
