//! Converts between topic numbers and Kafka topic IDs. A topic ID is a UUID: the high 64 bits of
//! the cluster ID, then the topic number.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

/// The cluster ID, which also provides the prefix of all topic IDs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterId(u128);

impl ClusterId {
    /// Parses the broker's format: 32 hexadecimal digits.
    pub(crate) fn new(text: &str) -> Self {
        Self(u128::from_str_radix(text, 16).unwrap_or_default())
    }

    /// Returns Kafka's format: 22 base64 characters.
    pub(crate) fn text(self) -> String {
        URL_SAFE_NO_PAD.encode(self.0.to_be_bytes())
    }

    /// Returns the Kafka topic ID for a topic number.
    pub(crate) fn topic(self, number: u64) -> Uuid {
        Uuid::from_u64_pair(self.half(), number)
    }

    /// Returns the topic number in `id`, or `None` if `id` belongs to another cluster.
    pub(crate) fn number(self, id: Uuid) -> Option<u64> {
        let (half, number) = id.as_u64_pair();
        (half == self.half()).then_some(number)
    }

    fn half(self) -> u64 {
        (self.0 >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_found_again_and_one_of_another_cluster_is_not() {
        let cluster = ClusterId::new("00000000000000ab00000000000000cd");
        let id = cluster.topic(7);
        assert_eq!(cluster.number(id), Some(7));
        assert_ne!(id, cluster.topic(8));
        assert_eq!(ClusterId::new("1").number(id), None);
        assert_eq!(cluster.text().len(), 22);
    }
}
