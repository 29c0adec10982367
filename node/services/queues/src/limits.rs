//! Limits of the public contract for queues, and of what leaders do at a time.

use std::time::Duration;

use kontiki_shards::Error;

/// Messages that one call may send, receive or settle.
pub const MESSAGES_MAX: usize = 1_000;
/// The longest that a receive may wait for messages.
pub const WAIT_MS_MAX: u32 = 60_000;
/// Longest name of a FIFO group or deduplication id, in bytes.
pub const ID_BYTES_MAX: usize = 128;
/// Longest id of a consumer, in bytes.
pub const CONSUMER_BYTES_MAX: usize = 128;

/// Proposals that a leader has under way at a time for each kind of background work.
pub(crate) const PROPOSALS_AT_ONCE: usize = 16;
/// How long one queue is waited for: the others wait as well.
pub(crate) const ASKED: Duration = Duration::from_secs(3);

/// Whether a call may have so many messages.
pub(crate) fn within(field: &str, count: usize) -> Result<(), Error> {
    if (1..=MESSAGES_MAX).contains(&count) {
        return Ok(());
    }
    Err(Error::invalid(&format!("the number of {field}"), count, &format!("1 to {MESSAGES_MAX}")))
}
