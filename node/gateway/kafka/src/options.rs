//! Settings and limits of the Kafka listeners.

use documented::DocumentedFields;
use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

/// Settings of the Kafka listeners. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum size of a produce request. As in Kafka, a larger request closes the connection. 1
    /// MiB ..= 1 GiB; default 100 MiB.
    pub produce_bytes_max: usize,
    /// Maximum size of any request other than produce. 64 KiB ..= 64 MiB; default 16 MiB.
    pub request_bytes_max: usize,
    /// Maximum in-flight requests per connection. At the limit, the node stops reading from the
    /// connection. 1 ..= 1,024; default 128.
    pub unanswered_max: usize,
    /// Maximum total size of the in-flight requests per connection. At the limit, the node stops
    /// reading from the connection; one request is always allowed. 64 KiB ..= 1 GiB; default 32
    /// MiB.
    pub unanswered_bytes_max: usize,
    /// Idle time after which a connection is closed. Clients reconnect when needed. 10,000 ..=
    /// 86,400,000; default 600,000.
    pub idle_ms: u64,
    /// Whether to create a missing topic when a client requests its metadata and allows
    /// auto-creation, as producers and consumers do by default. Default true.
    pub create_topics: bool,
    /// Partition count of auto-created topics, and of topics created without a count. 1 ..= 1,000;
    /// default 1.
    pub partitions: u32,
    /// Whether a consumer whose `client.rack` is the `node.rack` of a replica fetches from that
    /// replica instead of the leader, as with Kafka's `RackAwareReplicaSelector`. Default false.
    pub fetch_from_followers: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            produce_bytes_max: 100 << 20,
            request_bytes_max: 16 << 20,
            unanswered_max: 128,
            unanswered_bytes_max: 32 << 20,
            idle_ms: 600_000,
            create_topics: true,
            partitions: 1,
            fetch_from_followers: false,
        }
    }
}

impl Options {
    /// Checks every setting against its documented range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        const KIB: u64 = 1 << 10;
        const MIB: u64 = 1 << 20;
        let rows = [
            ("produce_bytes_max", self.produce_bytes_max as u64, MIB, 1 << 30),
            ("request_bytes_max", self.request_bytes_max as u64, 64 * KIB, 64 * MIB),
            ("unanswered_max", self.unanswered_max as u64, 1, 1_024),
            ("unanswered_bytes_max", self.unanswered_bytes_max as u64, 64 * KIB, 1 << 30),
            ("idle_ms", self.idle_ms, 10_000, 86_400_000),
            ("partitions", self.partitions.into(), 1, 1_000),
        ];
        check_ranges("kafka", &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_errors_name_the_setting() {
        assert_eq!(Options::default().validate(), Ok(()));
        let options = Options { partitions: 0, ..Options::default() };
        let error = options.validate().expect_err("a topic needs at least one partition");
        assert_eq!(error.to_string(), "kafka.partitions = 0: must be 1 to 1000");
    }
}
