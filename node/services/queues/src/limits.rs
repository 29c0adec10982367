//! Limits of the public queue API and of the leaders' background work.

use std::time::Duration;

use kontiki_base::Error;

/// Maximum number of messages that one call may send, receive or settle.
pub const MESSAGES_MAX: usize = 1_000;
/// The longest that a receive may wait for messages.
pub const WAIT_MS_MAX: u32 = 60_000;
/// Longest name of a FIFO group or deduplication id, in bytes.
pub const ID_BYTES_MAX: usize = 128;
/// Longest id of a consumer, in bytes.
pub const CONSUMER_BYTES_MAX: usize = 128;

/// Maximum in-flight proposals per node for each kind of background work.
pub(crate) const PROPOSALS_MAX: usize = 16;
/// Timeout of a background request for one queue; short, because it delays other queues.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks that a call has 1 to [`MESSAGES_MAX`] items.
pub fn check_count(field: &str, count: usize) -> Result<(), Error> {
    if (1..=MESSAGES_MAX).contains(&count) {
        return Ok(());
    }
    Err(Error::invalid(&format!("the number of {field}"), count, &format!("1 to {MESSAGES_MAX}")))
}
/// Timeout of a catalog request. It is short, because the cleanup of other queues waits meanwhile.
pub(crate) const CATALOG_TIMEOUT: Duration = Duration::from_secs(3);
