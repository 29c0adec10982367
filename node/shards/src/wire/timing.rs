//! How long each request may wait on its leader, and whether it may be repeated.

use super::Request;
use crate::standing::DeliverySender;

impl Request {
    /// Returns the time that the request may wait for data, in milliseconds.
    #[must_use]
    pub fn wait_ms(&self) -> u32 {
        match self {
            Self::Fetch(fetch) => fetch.wait_ms,
            Self::Receive(receive) => receive.wait_ms,
            Self::Select(select) => select.wait_ms,
            Self::ReadEvents { wait_ms, .. } | Self::Replicated { wait_ms, .. } => *wait_ms,
            Self::Offsets(_)
            | Self::Sizes(_)
            | Self::Expiring(_)
            | Self::CopiedBytes(_)
            | Self::CopiedRanges(_)
            | Self::Peek(_)
            | Self::Queues(_)
            | Self::Positions(_)
            | Self::Attach(_)
            | Self::FeedPauses(_)
            | Self::FeedDemand(_)
            | Self::Redrives(_)
            | Self::CheckLeases(..)
            | Self::PurgeRefused { .. }
            | Self::SkipDamaged { .. }
            | Self::Group { .. }
            | Self::Transaction(_)
            | Self::AppendEvents(_)
            | Self::EventVisibility(_)
            | Self::Lookup(_)
            | Self::Tracking(_)
            | Self::GatewayHeartbeat { .. }
            | Self::Consumer(_) => 0,
        }
    }

    /// Sets how long the request may wait for data, so that a retry waits only for the remaining
    /// time.
    pub(crate) fn set_wait_ms(&mut self, wait_ms: u32) {
        match self {
            Self::Fetch(fetch) => fetch.wait_ms = wait_ms,
            Self::Receive(receive) => receive.wait_ms = wait_ms,
            Self::Select(select) => select.wait_ms = wait_ms,
            Self::ReadEvents { wait_ms: own, .. } | Self::Replicated { wait_ms: own, .. } => {
                *own = wait_ms;
            }
            Self::Offsets(_)
            | Self::Sizes(_)
            | Self::Expiring(_)
            | Self::CopiedBytes(_)
            | Self::CopiedRanges(_)
            | Self::Peek(_)
            | Self::Queues(_)
            | Self::Positions(_)
            | Self::Attach(_)
            | Self::FeedPauses(_)
            | Self::FeedDemand(_)
            | Self::Redrives(_)
            | Self::CheckLeases(..)
            | Self::PurgeRefused { .. }
            | Self::SkipDamaged { .. }
            | Self::Group { .. }
            | Self::Transaction(_)
            | Self::AppendEvents(_)
            | Self::EventVisibility(_)
            | Self::Lookup(_)
            | Self::Tracking(_)
            | Self::GatewayHeartbeat { .. }
            | Self::Consumer(_) => {}
        }
    }

    /// Returns where the messages of a standing receive go, if this is one.
    pub(crate) fn deliveries(&self) -> Option<&DeliverySender> {
        if let Self::Receive(receive) = self { receive.deliveries.as_ref() } else { None }
    }

    /// Whether the request is not idempotent, and must be served at most once.
    pub(crate) fn is_at_most_once(&self) -> bool {
        matches!(
            self,
            Self::Receive(_)
                | Self::Group { once: true, .. }
                | Self::AppendEvents(_)
                | Self::SkipDamaged { .. }
        )
    }
}
