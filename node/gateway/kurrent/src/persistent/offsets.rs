//! Finds the offsets in the store at which a subscription's feed starts or resumes.

use kontiki_broker::events::event::Event;
use kontiki_broker::events::request::{Read, Source};
use kontiki_broker::feeds::event_of;
use kontiki_broker::queues::{DeliveryState, Message};
use kontiki_broker::{Error, Session};

use super::key::Key;
use super::settings::Start;
use super::subscription::Subscription;

/// The number of messages to examine in one request.
const PEEK_MESSAGES: u32 = 1_000;

/// Returns the event that a feed has copied into a message.
pub(super) fn event(message: &Message) -> Event {
    event_of(message.key.as_deref(), message.body.clone(), &message.headers)
}

/// Returns the offset of the first event at or after `start`, or else the end of the store.
pub(super) async fn first(
    session: &Session,
    store: &str,
    key: &Key,
    start: Start,
) -> Result<u64, Error> {
    let (Some(stream), Start::At(mut revision)) = (&key.stream, start) else {
        // The read also creates the default store, and fails if the topic is not an event store.
        let read = Read { is_backward: true, limit: 1, ..Read::default() };
        let head = session.read_events(store, read).await?.head;
        return Ok(match start {
            Start::At(position) => position.saturating_sub(1),
            Start::End => head,
        });
    };
    loop {
        let source = Source::Stream(stream.clone());
        let read = Read { source, start: Some(revision), limit: 1, ..Read::default() };
        let page = session.read_events(store, read).await?;
        match (page.events.first(), page.next) {
            (Some(event), _) => return Ok(event.position.saturating_sub(1)),
            (None, Some(next)) => revision = next,
            (None, None) => return Ok(page.head),
        }
    }
}

/// Returns the offset below which the feed has copied all matching events.
pub(super) async fn copied(
    session: &Session,
    store: &str,
    subscription: &Subscription,
) -> Result<u64, Error> {
    let (_, partitions) = session.describe_feed(&subscription.feed_name(store)).await?;
    Ok(partitions.first().map_or(0, |it| it.offset).max(subscription.start_offset))
}

/// Returns the offset of the oldest event that is neither acknowledged nor parked.
pub(super) async fn unsettled(
    session: &Session,
    store: &str,
    subscription: &Subscription,
) -> Result<u64, Error> {
    // The feed is read first, so that an event that it copies meanwhile is covered by its offset.
    let mut oldest = copied(session, store, subscription).await?;
    // A replayed event is old but at the end of the queue, so every message is examined.
    let mut next = Some(0);
    while let Some(from) = next {
        let page = session.peek(&subscription.queue, from, PEEK_MESSAGES).await?;
        let staying = page.messages.iter().filter(|(_, state)| *state != DeliveryState::Moving);
        // A message that another client sent to the queue has no position.
        let offsets = staying.filter_map(|(message, _)| event(message).position.checked_sub(1));
        oldest = offsets.fold(oldest, u64::min);
        next = page.next;
    }
    Ok(oldest)
}
