//! Limits of the public contract: the same on every node and in every release.

use crate::Error;

/// Partitions, queries or targets that one request may name.
pub const PARTITIONS_MAX: usize = 1_024;
/// Topic names in one metadata request.
pub const TOPICS_MAX: usize = 10_000;
/// The longest time that a client may give a write.
pub const TIMEOUT_MS_MAX: u32 = 300_000;
/// The time that a write has when the client doesn't say.
pub const TIMEOUT_MS_DEFAULT: u32 = 30_000;
/// The longest that a fetch may wait for records.
pub const WAIT_MS_MAX: u32 = 60_000;
/// Records in one fetch response, in bytes as stored.
pub const FETCH_BYTES_MAX: u32 = 64 << 20;
/// Records in one fetch response when the client doesn't say.
pub const FETCH_BYTES_DEFAULT: u32 = 8 << 20;
/// Records of one partition in one fetch response when the client doesn't say.
pub const PARTITION_BYTES_DEFAULT: u32 = 1 << 20;
/// What a client may allow a fetch stream to send before it allows more.
pub const CREDIT_BYTES_MAX: u64 = 64 << 20;
/// The largest record batch of any topic.
pub const BATCH_BYTES_MAX: u32 = 64 << 20;
/// The longest name of a record's header.
pub const HEADER_NAME_BYTES_MAX: usize = 32_767;
/// Header names that begin like this are the nodes' own.
pub const RESERVED_PREFIX: &str = "kontiki.";
/// Topics, queues, exchanges, bindings or users in one page of a list.
pub const LIST: Page = Page { default: 1_000, most: 10_000 };
/// Subscriptions or consumer groups in one page: other nodes are asked about them.
pub const LIST_ASKED: Page = Page { default: 100, most: 1_000 };
/// Settings that one request may name.
pub const SETTINGS_MAX: usize = 64;
/// Routing keys that a published message may have besides its own.
pub const FURTHER_KEYS_MAX: usize = 64;
/// A reply's body and headers, in bytes.
pub const REPLY_BYTES_MAX: usize = 16 << 20;
/// The longest reason of a reply that says what went wrong, in bytes.
pub const REPLY_ERROR_BYTES_MAX: usize = 1_024;
/// The longest correlation id of a reply, in bytes.
pub const CORRELATION_ID_BYTES_MAX: usize = 256;
/// The longest name of a consumer group, in bytes.
pub const GROUP_NAME_BYTES_MAX: usize = kontiki_state::group::NAME_BYTES_MAX;
/// The longest text that a consumer group may note with an offset, in bytes.
pub const OFFSET_METADATA_BYTES_MAX: usize = 4_096;

/// How many things one page of a list may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Page {
    /// When the client doesn't say.
    default: u32,
    most: u32,
}

impl Page {
    /// What a client gets that asks for so many; 0 is the default.
    ///
    /// # Errors
    /// It asks for more than one page has.
    pub fn size(self, limit: u32) -> Result<u32, Error> {
        match limit {
            0 => Ok(self.default),
            limit if limit <= self.most => Ok(limit),
            limit => {
                let expected = format!("at most {}, or 0 for the default", self.most);
                Err(Error::invalid("limit", limit, &expected))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_a_default_and_a_most() {
        assert_eq!((LIST.size(0).unwrap(), LIST.size(10_000).unwrap()), (1_000, 10_000));
        let refused = LIST_ASKED.size(1_001).expect_err("it is too much").detail;
        assert!(refused.contains("limit") && refused.contains("at most 1000"), "{refused}");
    }
}
