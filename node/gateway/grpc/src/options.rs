//! Limits and timeouts of the gRPC listener.

use crate::metering::STREAM_BYTES;

kontiki_storage::settings! {
    /// Settings of the gRPC listener for clients. Times are in milliseconds, sizes in bytes.
    pub struct Options;

    /// Maximum size of a request that reads or writes records; a larger one fails with
    /// `OUT_OF_RANGE`. Must be slightly above the largest batch that a topic allows (64 MiB).
    /// Decoding a request of many tiny records can take about 60 times its size in memory.
    /// {min} ..= {max}; default {default}.
    message_bytes_max: usize = 68 << 20, range 1 << 20..=1 << 30;
    /// Maximum size of an administrative request, such as one about topics or the cluster.
    /// {min} ..= {max}; default {default}.
    admin_message_bytes_max: usize = 4 << 20, range 64 << 10..=64 << 20;
    /// Maximum number of in-flight requests on one produce, send or publish stream. At the limit,
    /// the node stops reading the stream. {min} ..= {max}; default {default}.
    stream_unanswered_max: usize = 1_024, range 1..=1_024;
    /// Maximum total number of partitions in the in-flight requests of one produce stream. At the
    /// limit, the node stops reading the stream; one request is always allowed. At least {min};
    /// default {default}.
    stream_unanswered_partitions_max: usize = 16_384, range 1..=1 << 20;
    /// Maximum total number of messages in the in-flight requests of one send or publish stream. At
    /// the limit, the node stops reading the stream; one request is always allowed. At least {min};
    /// default {default}.
    stream_unanswered_messages_max: usize = 65_536, range 1..=1 << 20;
    /// Maximum total size of the in-flight requests of one publish stream. At the limit, the node
    /// stops reading the stream; one request is always allowed. {min} ..= {max}; default {default}.
    stream_unanswered_bytes_max: usize = 16 << 20, range 64 << 10..=1 << 30;
    /// Maximum number of concurrent calls on one connection; the client queues further calls. The
    /// value 4,096 is lowered to one call per 256 KiB of `broker.memory.client_bytes_max`, but not
    /// below 256. At least {min}; default {default}.
    streams_max: u32 = STREAMS_DEFAULT, range 1..=(1 << 31) - 1;
    /// Maximum encoded size of a response or stream message, even if the request asks for more; the
    /// remainder is left for the next request. A larger record, batch or list entry is returned
    /// alone. The default matches the default limit of gRPC clients: raise it only after raising
    /// the limit in all clients. {min} ..= {max}; default {default}.
    answer_bytes_max: usize = 4 << 20, range 64 << 10..=1 << 30;
    /// Maximum number of bytes that are decompressed for one fetch response. At least one batch is
    /// always decompressed; the rest is left for the next fetch. {min} ..= {max};
    /// default {default}.
    decoded_bytes_max: usize = 16 << 20, range 1 << 20..=1 << 30;
    /// Idle time after which the node pings a connection. At least {min}; default {default}.
    keepalive_interval_ms: u64 = 20_000, range 1_000..=3_600_000;
    /// Time to wait for the response to a ping before closing the connection. At least {min};
    /// default {default}.
    keepalive_timeout_ms: u64 = 10_000, range 1_000..=3_600_000;
    /// HTTP/2 flow-control window of one stream: the bytes that a client may send before the node
    /// reads them. Capped at 1/128 of `broker.memory.client_bytes_max`. {min} ..= {max};
    /// default {default}.
    stream_window_bytes: u32 = 1 << 20, range 65_535..=64 << 20;
    /// HTTP/2 flow-control window of one connection, shared by all its streams. A stream of writes
    /// that the node has paused occupies its own window of it. Capped at 1/64 of
    /// `broker.memory.client_bytes_max`. {min} ..= {max}; default {default}.
    connection_window_bytes: u32 = 16 << 20, range 65_535..=256 << 20;
    /// Maximum total size of the headers of one call. {min} ..= {max}; default {default}.
    header_bytes_max: u32 = 16 << 10, range 4 << 10..=1 << 20;
    /// Interval at which a health `Watch` call polls the node's status. {min} ..= {max};
    /// default {default}.
    health_watch_ms: u64 = 1_000, range 100..=60_000;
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
        assert_eq!(Options::default().check_ranges("grpc"), Ok(()));
    }

    #[test]
    fn a_setting_out_of_range_is_named() {
        let options = Options { stream_unanswered_max: 1_025, ..Options::default() };
        let error = options.check_ranges("grpc").expect_err("the API allows at most 1,024");
        assert_eq!(error.to_string(), "grpc.stream_unanswered_max = 1025: must be 1 to 1024");
        let options = Options { stream_window_bytes: 1_000, ..Options::default() };
        assert_eq!(
            options.check_ranges("grpc").expect_err("too small").key,
            "grpc.stream_window_bytes"
        );
    }
}
