//! Which requests have large responses, and how those are cut to fit a [link](crate::outbox).

use super::Request;

impl Request {
    /// Whether the response has messages or records, which can fill a link.
    pub(crate) fn reads_records(&self) -> bool {
        matches!(
            self,
            Self::Fetch(_)
                | Self::Receive(_)
                | Self::Peek(_)
                | Self::Select(_)
                | Self::ReadEvents(..)
                | Self::Lookup(_)
        )
    }

    /// Whether a cut limits the records that are examined, of which only a few may be sent.
    pub(crate) fn is_filtered(&self) -> bool {
        matches!(self, Self::Select(select) if select.filter.is_some())
    }

    /// Returns the queue or partition against whose share of the link the response counts.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most requests read no records")]
    pub(crate) fn first_partition(&self) -> Option<u64> {
        match self {
            Self::Fetch(fetch) => fetch.partitions.first().map(|part| part.partition),
            Self::Select(select) => select.partitions.first().map(|part| part.partition),
            Self::Receive(receive) => Some(receive.queue),
            Self::Peek(peek) => Some(peek.queue),
            Self::ReadEvents(_, _, partition, _) => *partition,
            _ => None,
        }
    }

    /// Returns the request for a response of about `bytes`, if its reader accepts a partial one.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most requests read no records")]
    pub(crate) fn cut_to(&self, bytes: u64) -> Self {
        let (mut request, bytes) = (self.clone(), u32::try_from(bytes).unwrap_or(u32::MAX).max(1));
        match &mut request {
            // Below `min_bytes`, the fetch would wait until its timeout.
            Self::Fetch(fetch) => fetch.max_bytes = fetch.max_bytes.min(bytes.max(fetch.min_bytes)),
            Self::Select(select) => select.max_bytes = select.max_bytes.min(bytes),
            Self::ReadEvents(.., bytes_max) => *bytes_max = Some(bytes),
            _ => {}
        }
        request
    }
}
