//! Settings and limits of the AMQP listeners.

use documented::DocumentedFields;
use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

/// Settings of the AMQP listeners. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum channels per connection. 1 ..= 65,535; default 2,047.
    pub channels_max: u16,
    /// Maximum consumers per connection. 1 ..= 1,000,000; default 10,000.
    pub consumers_max: usize,
    /// Maximum frame size. The properties of a message must fit in one frame. 4 KiB ..= 1 MiB;
    /// default 128 KiB.
    pub frame_bytes_max: u32,
    /// Maximum size of a message body. The queue's own limit also applies. 1 KiB ..= 64 MiB;
    /// default 16 MiB.
    pub message_bytes_max: usize,
    /// Heartbeat timeout proposed to clients, rounded up to whole seconds; 0: disabled. 0 ..=
    /// 3,600,000; default 60,000.
    pub heartbeat_ms: u64,
    /// Maximum bytes per connection that are published but not yet stored. At this limit the node
    /// stops reading from the connection. Also the maximum size of a transaction. 1 MiB ..= 1 GiB;
    /// default 32 MiB.
    pub unconfirmed_bytes_max: usize,
    /// For a fast consumer of a deep backlog, the node leases in advance the messages that the
    /// consumer will process in this time plus two commits; 0: disabled. 0 ..= 50; default 10.
    pub read_ahead_ms: u64,
    /// Maximum time for which acknowledgements wait to be stored with other writes. Those that are
    /// not stored when the node fails cause redeliveries; 0: each is stored at once. 0 ..= 100;
    /// default 10.
    pub ack_interval_ms: u64,
    /// A channel is closed if a delivery stays unacknowledged for this long. `x-consumer-timeout`
    /// overrides this setting. 1,000 ..= 604,800,000; default 1,800,000.
    pub consumer_timeout_ms: u64,
    /// Lease duration of a delivered message. The node renews the lease while the channel is open,
    /// so this is the redelivery delay after a node failure. 3,000 ..= 3,600,000; default 30,000.
    pub lease_ms: u32,
    /// Offer the AMQPLAIN login mechanism, which php-amqplib uses by default. Default true.
    pub amqplain: bool,
    /// Report the product to clients as RabbitMQ 4, because some enable features by product name
    /// and version. Default true.
    pub announce_rabbitmq: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            channels_max: 2_047,
            consumers_max: 10_000,
            frame_bytes_max: 128 << 10,
            message_bytes_max: 16 << 20,
            heartbeat_ms: 60_000,
            unconfirmed_bytes_max: 32 << 20,
            read_ahead_ms: 10,
            ack_interval_ms: 10,
            consumer_timeout_ms: 1_800_000,
            lease_ms: 30_000,
            amqplain: true,
            announce_rabbitmq: true,
        }
    }
}

impl Options {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// Returns the first setting that is out of range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        const KIB: u64 = 1 << 10;
        const MIB: u64 = 1 << 20;
        let rows = [
            ("channels_max", self.channels_max.into(), 1, 65_535),
            ("consumers_max", self.consumers_max as u64, 1, 1_000_000),
            ("frame_bytes_max", self.frame_bytes_max.into(), 4 * KIB, MIB),
            ("message_bytes_max", self.message_bytes_max as u64, KIB, 64 * MIB),
            ("heartbeat_ms", self.heartbeat_ms, 0, 3_600_000),
            ("unconfirmed_bytes_max", self.unconfirmed_bytes_max as u64, MIB, 1 << 30),
            ("read_ahead_ms", self.read_ahead_ms, 0, 50),
            ("ack_interval_ms", self.ack_interval_ms, 0, 100),
            ("consumer_timeout_ms", self.consumer_timeout_ms, 1_000, 604_800_000),
            ("lease_ms", self.lease_ms.into(), 3_000, 3_600_000),
        ];
        check_ranges("amqp", &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_out_of_range_setting_is_reported() {
        assert_eq!(Options::default().validate(), Ok(()));
        let options = Options { channels_max: 0, ..Options::default() };
        let error = options.validate().expect_err("a connection needs a channel");
        assert_eq!(error.to_string(), "amqp.channels_max = 0: must be 1 to 65535");
    }
}
