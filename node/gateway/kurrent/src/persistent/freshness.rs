//! Decides which of the copies in a subscription's queue a consumer still gets.
//!
//! A hidden event is skipped, unless the consumer is keeping up. KurrentDB sends such a consumer
//! each event as it is appended, before a limit or a deletion can apply. Here the event takes some
//! time to pass through the queue, in which it must not be lost.

use kontiki_broker::events::event::{Event, LINK_TYPE, link_target};
use kontiki_broker::events::visibility::{EventKey, Visibility};
use kontiki_broker::feeds::LIVE_MS;
use kontiki_broker::queues::Message;
use kontiki_broker::queues::messages::envelope::ORIGINAL_QUEUE;
use kontiki_broker::{Error, Session};

/// The extent to which one consumer is keeping up.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// The position of the store's last event when the consumer connected.
    pub(super) head: u64,
    /// The last time at which the consumer's buffer was full.
    pub(super) full_ms: i64,
    pub(super) resolves_links: bool,
}

impl Freshness {
    /// Returns for each event whether to deliver it.
    pub(super) async fn check(
        &self,
        session: &Session,
        store: &str,
        received: &[(Event, Message)],
    ) -> Result<Vec<bool>, Error> {
        let (now_ms, mut keys, mut owners) = (session.time_ms(), Vec::new(), Vec::new());
        for (index, (event, message)) in received.iter().enumerate() {
            // A time far in the future, from a wrong clock, does not make an event recent.
            let is_live = event.position > self.head
                && now_ms.abs_diff(event.time_ms) < LIVE_MS.unsigned_abs()
                && is_first_delivery(message);
            // The buffer has had room since the append, so the event counts as sent at that time.
            if is_live && event.time_ms > self.full_ms {
                continue;
            }
            keys.push(EventKey::of(event));
            owners.push((index, is_live));
            if self.resolves_links
                && event.content.event_type == LINK_TYPE
                && let Some((revision, stream)) = link_target(&event.content.data)
            {
                keys.push(EventKey::linked(stream, revision));
                owners.push((index, false));
            }
        }
        let mut delivers = vec![true; received.len()];
        if keys.is_empty() {
            return Ok(delivers);
        }
        let found = session.event_visibility(store, &keys).await?;
        for ((index, is_live), visibility) in owners.into_iter().zip(found.events) {
            delivers[index] &= match visibility {
                Visibility::Visible(_) => true,
                // One append can exceed both the count limit and the buffer.
                Visibility::OverCount => is_live,
                Visibility::Deleted => false,
            };
        }
        Ok(delivers)
    }
}

/// Whether a message is neither retried nor replayed.
fn is_first_delivery(message: &Message) -> bool {
    message.acquired == 1 && message.headers.iter().all(|it| it.name != ORIGINAL_QUEUE)
}
