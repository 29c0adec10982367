//! Settings and limits of the AMQP listeners.

kontiki_storage::settings! {
    /// Settings of the AMQP listeners. Times are in milliseconds, sizes in bytes.
    pub struct Options;

    /// Maximum channels per connection. {min} ..= {max}; default {default}.
    channels_max: u16 = 2_047, range 1..=65_535;
    /// Maximum consumers per connection. {min} ..= {max}; default {default}.
    consumers_max: usize = 10_000, range 1..=1_000_000;
    /// Maximum frame size. The properties of a message must fit in one frame. {min} ..= {max};
    /// default {default}.
    frame_bytes_max: u32 = 128 << 10, range 4 << 10..=1 << 20;
    /// Maximum size of a message body. The queue's own limit also applies. {min} ..= {max};
    /// default {default}.
    message_bytes_max: usize = 16 << 20, range 1 << 10..=64 << 20;
    /// Heartbeat timeout proposed to clients, rounded up to whole seconds; 0: disabled.
    /// {min} ..= {max}; default {default}.
    heartbeat_ms: u64 = 60_000, range 0..=3_600_000;
    /// Maximum bytes per connection that are published but not yet stored. At this limit the node
    /// stops reading from the connection. Also the maximum size of a transaction. {min} ..= {max};
    /// default {default}.
    unconfirmed_bytes_max: usize = 32 << 20, range 1 << 20..=1 << 30;
    /// For a fast consumer of a deep backlog, the node leases in advance the messages that the
    /// consumer will process in this time plus two commits; 0: disabled. {min} ..= {max};
    /// default {default}.
    read_ahead_ms: u64 = 10, range 0..=50;
    /// Maximum time for which acknowledgements wait to be stored with other writes. Those that are
    /// not stored when the node fails cause redeliveries; 0: each is stored at once.
    /// {min} ..= {max}; default {default}.
    ack_interval_ms: u64 = 10, range 0..=100;
    /// A channel is closed if a delivery stays unacknowledged for this long. `x-consumer-timeout`
    /// overrides this setting. {min} ..= {max}; default {default}.
    consumer_timeout_ms: u64 = 1_800_000, range 1_000..=604_800_000;
    /// Lease duration of a delivered message. The node renews the lease while the channel is open,
    /// so this is the redelivery delay after a node failure. {min} ..= {max}; default {default}.
    lease_ms: u32 = 30_000, range 3_000..=3_600_000;
    /// Offer the AMQPLAIN login mechanism, which php-amqplib uses by default. Default {default}.
    amqplain: bool = true;
    /// Report the product to clients as RabbitMQ 4, because some enable features by product name
    /// and version. Default {default}.
    announce_rabbitmq: bool = true;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_out_of_range_setting_is_reported() {
        assert_eq!(Options::default().check_ranges("amqp"), Ok(()));
        let options = Options { channels_max: 0, ..Options::default() };
        let error = options.check_ranges("amqp").expect_err("a connection needs a channel");
        assert_eq!(error.to_string(), "amqp.channels_max = 0: must be 1 to 65535");
    }
}
