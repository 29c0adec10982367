//! The request metadata that selects the isolation level of `Fetch`, `FetchStream` and
//! `ListOffsets`. See the `Log` service in `log.proto`.

/// The metadata key.
pub const KEY: &str = "kontiki-isolation";
/// The value that hides open and aborted transactions, which is the default.
pub const READ_COMMITTED: &str = "read_committed";
/// The value that selects the log as stored.
pub const READ_UNCOMMITTED: &str = "read_uncommitted";
