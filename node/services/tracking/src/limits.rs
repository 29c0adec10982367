//! The bounds of a search. A search that reaches one reports it in a warning.

use std::time::Duration;

/// Maximum length of an id, in bytes.
pub(crate) const ID_BYTES_MAX: usize = 1_024;
/// Maximum number of searches that a node runs at a time for its clients.
pub(crate) const SEARCHES_MAX: usize = 16;
/// Maximum number of requests that a search has in flight.
pub(crate) const REQUESTS_MAX: usize = 16;
/// The time that a shard has to respond. It is enough for the election of a leader.
pub(crate) const SHARD_TIMEOUT: Duration = Duration::from_secs(4);
/// The time after which a search stops waiting for any shard.
pub(crate) const SEARCH_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of messages in a report.
pub(crate) const MESSAGES_MAX: usize = 64;
/// Maximum size of the messages' steps, in a report and in a shard's response.
pub(crate) const STEP_BYTES_MAX: usize = 2 << 20;
/// Maximum number of times that a search follows the messages that it has found to other queues.
pub(crate) const ROUNDS_MAX: usize = 8;
/// Maximum number of lookups of aliases, and of their messages' states, in one request.
pub(crate) const PROBES_MAX: usize = 50_000;

/// Maximum number of records in a report.
pub(crate) const RECORDS_MAX: usize = 20;
/// The number of records that the scan of a topic examines, divided among its partitions.
pub(crate) const SCAN_RECORDS: u64 = 100_000;
/// The uncompressed bytes that the scan of a topic examines, divided among its partitions.
pub(crate) const SCAN_BYTES: u64 = 64 << 20;

/// Maximum number of groups that one request examines.
pub(crate) const GROUPS_MAX: usize = 10_000;
/// Maximum number of groups, and of subscriptions per partition, in a shard's response.
pub(crate) const POSITIONS_MAX: usize = 1_000;
/// Maximum number of readers of a record in a report.
pub(crate) const READERS_MAX: usize = 100;
