//! Settings and limits of the Kafka listeners.

kontiki_storage::settings! {
    /// Settings of the Kafka listeners. Times are in milliseconds, sizes in bytes.
    pub struct Options;

    /// Maximum size of a produce request. As in Kafka, a larger request closes the connection.
    /// {min} ..= {max}; default {default}.
    produce_bytes_max: usize = 100 << 20, range 1 << 20..=1 << 30;
    /// Maximum size of any request other than produce. {min} ..= {max}; default {default}.
    request_bytes_max: usize = 16 << 20, range 64 << 10..=64 << 20;
    /// Maximum in-flight requests per connection. At the limit, the node stops reading from the
    /// connection. {min} ..= {max}; default {default}.
    unanswered_max: usize = 128, range 1..=1_024;
    /// Maximum total size of the in-flight requests per connection. At the limit, the node stops
    /// reading from the connection; one request is always allowed. {min} ..= {max};
    /// default {default}.
    unanswered_bytes_max: usize = 32 << 20, range 64 << 10..=1 << 30;
    /// Idle time after which a connection is closed. Clients reconnect when needed.
    /// {min} ..= {max}; default {default}.
    idle_ms: u64 = 600_000, range 10_000..=86_400_000;
    /// Whether to create a missing topic when a client requests its metadata and allows
    /// auto-creation, as producers and consumers do by default. Default {default}.
    create_topics: bool = true;
    /// Partition count of auto-created topics, and of topics created without a count.
    /// {min} ..= {max}; default {default}.
    partitions: u32 = 1, range 1..=1_000;
    /// Whether a consumer whose `client.rack` is the `node.rack` of a replica fetches from that
    /// replica instead of the leader, as with Kafka's `RackAwareReplicaSelector`.
    /// Default {default}.
    fetch_from_followers: bool = false;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_errors_name_the_setting() {
        assert_eq!(Options::default().check_ranges("kafka"), Ok(()));
        let options = Options { partitions: 0, ..Options::default() };
        let error =
            options.check_ranges("kafka").expect_err("a topic needs at least one partition");
        assert_eq!(error.to_string(), "kafka.partitions = 0: must be 1 to 1000");
    }
}
