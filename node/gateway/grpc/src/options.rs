//! Limits and timeouts of the gRPC listener.

use documented::DocumentedFields;
use kontiki_gateway::options::{InvalidOption, check_ranges};
use serde::{Deserialize, Serialize};

use crate::metering::STREAM_BYTES;

/// Settings of the gRPC listener for clients. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum size of a request that reads or writes records; a larger one fails with
    /// `OUT_OF_RANGE`. Must be slightly above the largest batch that a topic allows (64 MiB).
    /// Decoding a request of many tiny records can take about 60 times its size in memory. 1 MiB
    /// ..= 1 GiB; default 68 MiB.
    pub message_bytes_max: usize,
    /// Maximum size of an administrative request, such as one about topics or the cluster. 64 KiB
    /// ..= 64 MiB; default 4 MiB.
    pub admin_message_bytes_max: usize,
    /// Maximum number of in-flight requests on one produce, send or publish stream. At the limit,
    /// the node stops reading the stream. 1 ..= 1,024; default 1,024.
    pub stream_unanswered_max: usize,
    /// Maximum total number of partitions in the in-flight requests of one produce stream. At the
    /// limit, the node stops reading the stream; one request is always allowed. At least 1; default
    /// 16,384.
    pub stream_unanswered_partitions_max: usize,
    /// Maximum total number of messages in the in-flight requests of one send or publish stream. At
    /// the limit, the node stops reading the stream; one request is always allowed. At least 1;
    /// default 65,536.
    pub stream_unanswered_messages_max: usize,
    /// Maximum total size of the in-flight requests of one publish stream. At the limit, the node
    /// stops reading the stream; one request is always allowed. 64 KiB ..= 1 GiB; default 16 MiB.
    pub stream_unanswered_bytes_max: usize,
    /// Maximum number of concurrent calls on one connection; the client queues further calls. The
    /// value 4,096 is lowered to one call per 256 KiB of `broker.memory.client_bytes_max`, but not
    /// below 256. At least 1; default 4,096.
    pub streams_max: u32,
    /// Maximum encoded size of a response or stream message, even if the request asks for more; the
    /// remainder is left for the next request. A larger record, batch or list entry is returned
    /// alone. The default matches the default limit of gRPC clients: raise it only after raising
    /// the limit in all clients. 64 KiB ..= 1 GiB; default 4 MiB.
    pub answer_bytes_max: usize,
    /// Maximum number of bytes that are decompressed for one fetch response. At least one batch is
    /// always decompressed; the rest is left for the next fetch. 1 MiB ..= 1 GiB; default 16 MiB.
    pub decoded_bytes_max: usize,
    /// Idle time after which the node pings a connection. At least 1,000; default 20,000.
    pub keepalive_interval_ms: u64,
    /// Time to wait for the response to a ping before closing the connection. At least 1,000;
    /// default 10,000.
    pub keepalive_timeout_ms: u64,
    /// HTTP/2 flow-control window of one stream: the bytes that a client may send before the node
    /// reads them. Capped at 1/128 of `broker.memory.client_bytes_max`. 65,535 ..= 64 MiB; default
    /// 1 MiB.
    pub stream_window_bytes: u32,
    /// HTTP/2 flow-control window of one connection, shared by all its streams. A stream of writes
    /// that the node has paused occupies its own window of it. Capped at 1/64 of
    /// `broker.memory.client_bytes_max`. 65,535 ..= 256 MiB; default 16 MiB.
    pub connection_window_bytes: u32,
    /// Maximum total size of the headers of one call. 4 KiB ..= 1 MiB; default 16 KiB.
    pub header_bytes_max: u32,
    /// Interval at which a health `Watch` call polls the node's status. 100 ..= 60,000; default
    /// 1,000.
    pub health_watch_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            message_bytes_max: 68 << 20,
            admin_message_bytes_max: 4 << 20,
            stream_unanswered_max: 1_024,
            stream_unanswered_partitions_max: 16_384,
            stream_unanswered_messages_max: 65_536,
            stream_unanswered_bytes_max: 16 << 20,
            streams_max: STREAMS_DEFAULT,
            answer_bytes_max: 4 << 20,
            decoded_bytes_max: 16 << 20,
            keepalive_interval_ms: 20_000,
            keepalive_timeout_ms: 10_000,
            stream_window_bytes: 1 << 20,
            connection_window_bytes: 16 << 20,
            header_bytes_max: 16 << 10,
            health_watch_ms: 1_000,
        }
    }
}

/// The initial window size defined by HTTP/2.
const WINDOW_BYTES_MIN: u32 = 65_535;
const STREAMS_DEFAULT: u32 = 4_096;
/// The lowest default, however small the memory budget is.
const STREAMS_DEFAULT_MIN: u32 = 256;

impl Options {
    /// Limits the part of `memory_bytes`, the client memory budget, that one connection can use
    /// for its streams and flow-control windows.
    pub fn fit_to_memory(&mut self, memory_bytes: usize) {
        if self.streams_max == STREAMS_DEFAULT {
            // Streams that hold a quarter of the budget do not yet lower the limit of writes.
            let streams = u32::try_from(memory_bytes / 4 / STREAM_BYTES).unwrap_or(u32::MAX);
            self.streams_max = streams.clamp(STREAMS_DEFAULT_MIN, STREAMS_DEFAULT);
        }
        let capped = |window: u32, divisor: usize| {
            let cap = u32::try_from(memory_bytes / divisor).unwrap_or(u32::MAX);
            window.min(cap.max(WINDOW_BYTES_MIN))
        };
        self.stream_window_bytes = capped(self.stream_window_bytes, 128);
        self.connection_window_bytes = capped(self.connection_window_bytes, 64);
    }

    /// Checks every setting against its documented range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        const KIB: u64 = 1 << 10;
        const MIB: u64 = 1 << 20;
        const HOUR_MS: u64 = 3_600_000;
        let rows = [
            ("message_bytes_max", self.message_bytes_max as u64, MIB, 1 << 30),
            ("admin_message_bytes_max", self.admin_message_bytes_max as u64, 64 * KIB, 64 * MIB),
            ("stream_unanswered_max", self.stream_unanswered_max as u64, 1, 1_024),
            (
                "stream_unanswered_partitions_max",
                self.stream_unanswered_partitions_max as u64,
                1,
                1 << 20,
            ),
            (
                "stream_unanswered_messages_max",
                self.stream_unanswered_messages_max as u64,
                1,
                1 << 20,
            ),
            (
                "stream_unanswered_bytes_max",
                self.stream_unanswered_bytes_max as u64,
                64 * KIB,
                1 << 30,
            ),
            ("streams_max", self.streams_max.into(), 1, u64::from(u32::MAX >> 1)),
            ("answer_bytes_max", self.answer_bytes_max as u64, 64 * KIB, 1 << 30),
            ("decoded_bytes_max", self.decoded_bytes_max as u64, MIB, 1 << 30),
            ("keepalive_interval_ms", self.keepalive_interval_ms, 1_000, HOUR_MS),
            ("keepalive_timeout_ms", self.keepalive_timeout_ms, 1_000, HOUR_MS),
            ("stream_window_bytes", self.stream_window_bytes.into(), 65_535, 64 * MIB),
            ("connection_window_bytes", self.connection_window_bytes.into(), 65_535, 256 * MIB),
            ("header_bytes_max", self.header_bytes_max.into(), 4 * KIB, MIB),
            ("health_watch_ms", self.health_watch_ms, 100, 60_000),
        ];
        check_ranges("grpc", &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_are_capped_by_the_memory_budget() {
        let capped = |memory_bytes| {
            let mut options = Options::default();
            options.fit_to_memory(memory_bytes);
            (options.stream_window_bytes, options.connection_window_bytes)
        };
        assert_eq!(capped(1 << 30), (1 << 20, 16 << 20));
        assert_eq!(capped(64 << 20), (512 << 10, 1 << 20));
        assert_eq!(capped(1), (65_535, 65_535));
    }

    #[test]
    fn the_default_streams_of_a_connection_fit_into_a_quarter_of_the_memory_budget() {
        let fitted = |streams_max, memory_bytes| {
            let mut options = Options { streams_max, ..Options::default() };
            options.fit_to_memory(memory_bytes);
            options.streams_max
        };
        let budgets = [usize::MAX, 1 << 30, 256 << 20, 1];
        assert_eq!(budgets.map(|bytes| fitted(STREAMS_DEFAULT, bytes)), [4_096, 4_096, 1_024, 256]);
        assert_eq!(fitted(2_000, 256 << 20), 2_000, "a configured limit is kept");
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Options::default().validate(), Ok(()));
    }

    #[test]
    fn a_setting_out_of_range_is_named() {
        let options = Options { stream_unanswered_max: 1_025, ..Options::default() };
        let error = options.validate().expect_err("the API allows at most 1,024");
        assert_eq!(error.to_string(), "grpc.stream_unanswered_max = 1025: must be 1 to 1024");
        let options = Options { stream_window_bytes: 1_000, ..Options::default() };
        assert_eq!(options.validate().expect_err("too small").field, "stream_window_bytes");
    }
}
