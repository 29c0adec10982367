//! Limits of the public API: the same on every node and in every release.

use crate::Error;

/// The maximum number of partitions, queries or targets in one request.
pub const PARTITIONS_MAX: usize = 1_024;
/// The maximum number of topic names in one metadata request.
pub const TOPICS_MAX: usize = 10_000;
/// The longest timeout that a client may set for a write.
pub const TIMEOUT_MS_MAX: u32 = 300_000;
/// The timeout of a write if the client sets none.
pub const TIMEOUT_MS_DEFAULT: u32 = 30_000;
/// The longest time that a fetch may wait for records.
pub const WAIT_MS_MAX: u32 = 60_000;
/// The maximum size of the records in one fetch response, in bytes as stored.
pub const FETCH_BYTES_MAX: u32 = 64 << 20;
/// The size limit of one fetch response if the client sets none.
pub const FETCH_BYTES_DEFAULT: u32 = 8 << 20;
/// The size limit for one partition in a fetch response if the client sets none.
pub const PARTITION_BYTES_DEFAULT: u32 = 1 << 20;
/// The maximum flow-control credit that a client may grant to a fetch stream.
pub const CREDIT_BYTES_MAX: u64 = 64 << 20;
/// The largest record batch of any topic.
pub const BATCH_BYTES_MAX: u32 = 64 << 20;
/// The longest name of a record header.
pub const HEADER_NAME_BYTES_MAX: usize = 32_767;
/// Header names with this prefix are reserved for the server.
pub const RESERVED_PREFIX: &str = "kontiki.";
/// Page sizes for lists of topics, queues, exchanges, bindings and users.
pub const LIST: PageLimits = PageLimits { default: 1_000, max: 10_000 };
/// Page sizes for lists of subscriptions and consumer groups. They are smaller, because building
/// these lists requires asking other nodes.
pub const LIST_REMOTE: PageLimits = PageLimits { default: 100, max: 1_000 };
/// The maximum number of settings in one request.
pub const SETTINGS_MAX: usize = 64;
/// The maximum number of additional (CC and BCC) routing keys of a published message.
pub const EXTRA_KEYS_MAX: usize = 64;
/// The maximum size of a reply's body and headers, in bytes.
pub const REPLY_BYTES_MAX: usize = 16 << 20;
/// The longest error text in a reply, in bytes.
pub const REPLY_ERROR_BYTES_MAX: usize = 1_024;
/// The longest correlation id of a reply, in bytes.
pub const CORRELATION_ID_BYTES_MAX: usize = 256;
/// The longest name of a consumer group, in bytes.
pub const GROUP_NAME_BYTES_MAX: usize = kontiki_state::group::NAME_BYTES_MAX;
/// The longest metadata that a consumer group may commit with an offset, in bytes.
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;

/// The default and maximum page size of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimits {
    /// The page size if the client sets none.
    default: u32,
    max: u32,
}

impl PageLimits {
    /// Returns the page size for a client's `limit`; 0 selects the default.
    ///
    /// # Errors
    /// `limit` exceeds the maximum page size.
    pub fn size(self, limit: u32) -> Result<u32, Error> {
        match limit {
            0 => Ok(self.default),
            limit if limit <= self.max => Ok(limit),
            limit => {
                let expected = format!("at most {}, or 0 for the default", self.max);
                Err(Error::invalid("limit", limit, &expected))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_size_has_a_default_and_a_maximum() {
        assert_eq!((LIST.size(0).unwrap(), LIST.size(10_000).unwrap()), (1_000, 10_000));
        let detail = LIST_REMOTE.size(1_001).expect_err("the limit exceeds the maximum").detail;
        assert!(detail.contains("limit") && detail.contains("at most 1000"), "{detail}");
    }
}
