//! Every limit of the listeners for AMQP clients.

use serde::{Deserialize, Serialize};

/// Settings of the listeners for AMQP clients. Milliseconds and bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Channels of one connection. 1 ..= 65,535; default 2,047.
    pub channels_max: u16,
    /// Consumers of one connection. 1 ..= 1,000,000; default 10,000.
    pub consumers_max: usize,
    /// The largest frame. The properties of a message have to fit into one.
    /// 4 KiB ..= 1 MiB; default 128 KiB.
    pub frame_bytes_max: u32,
    /// The largest body of a message; a queue has its own limit too. 1 KiB ..= 64 MiB; default
    /// 16 MiB.
    pub message_bytes_max: usize,
    /// The heartbeat that clients are offered, in whole seconds; 0: none. 0 ..= 3,600,000; default
    /// 60,000.
    pub heartbeat_ms: u64,
    /// Bytes that one connection has published and that aren't stored yet; with that many, the node
    /// stops reading it. Also the largest transaction. 1 MiB ..= 1 GiB; default 32 MiB.
    pub unconfirmed_bytes_max: usize,
    /// A channel that holds a message for this long without acknowledging it is closed, unless
    /// `x-consumer-timeout` says otherwise. 1,000 ..= 604,800,000; default 1,800,000.
    pub consumer_timeout_ms: u64,
    /// The lease of a delivered message. The node renews it while the channel is open, so this is
    /// how long messages stay away after the node has died. 3,000 ..= 3,600,000; default 30,000.
    pub lease_ms: u32,
    /// Offer the login mechanism AMQPLAIN. Default false.
    pub amqplain: bool,
    /// Tell clients that the product is RabbitMQ 4: some enable features by name and version.
    /// Default true.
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
            consumer_timeout_ms: 1_800_000,
            lease_ms: 30_000,
            amqplain: false,
            announce_rabbitmq: true,
        }
    }
}

/// A setting that can't work.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("amqp.{field} = {value}: must be {low} to {high}")]
pub struct InvalidOption {
    /// Name of the setting.
    pub field: &'static str,
    /// What it is set to.
    pub value: u64,
    /// The smallest value.
    pub low: u64,
    /// The largest value.
    pub high: u64,
}

impl Options {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// The first one that is out of it.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        const KIB: u64 = 1 << 10;
        const MIB: u64 = 1 << 20;
        let rows: [(&'static str, u64, u64, u64); 8] = [
            ("channels_max", self.channels_max.into(), 1, 65_535),
            ("consumers_max", self.consumers_max as u64, 1, 1_000_000),
            ("frame_bytes_max", self.frame_bytes_max.into(), 4 * KIB, MIB),
            ("message_bytes_max", self.message_bytes_max as u64, KIB, 64 * MIB),
            ("heartbeat_ms", self.heartbeat_ms, 0, 3_600_000),
            ("unconfirmed_bytes_max", self.unconfirmed_bytes_max as u64, MIB, 1 << 30),
            ("consumer_timeout_ms", self.consumer_timeout_ms, 1_000, 604_800_000),
            ("lease_ms", self.lease_ms.into(), 3_000, 3_600_000),
        ];
        for (field, value, low, high) in rows {
            if value < low || value > high {
                return Err(InvalidOption { field, value, low, high });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_a_setting_out_of_range_is_named() {
        assert_eq!(Options::default().validate(), Ok(()));
        let options = Options { channels_max: 0, ..Options::default() };
        let error = options.validate().expect_err("a connection needs a channel");
        assert_eq!(error.to_string(), "amqp.channels_max = 0: must be 1 to 65535");
    }
}
