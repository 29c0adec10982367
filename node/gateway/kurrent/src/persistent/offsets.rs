//! Finds the offsets in the store at which a subscription's feed starts or resumes.

use kontiki_broker::events::event::Event;
use kontiki_broker::events::request::{Read, Source};
use kontiki_broker::feeds::{event_of, is_copied_from};
use kontiki_broker::queues::{DeliveryState, Message};
use kontiki_broker::{Error, Session};

use super::key::Key;
use super::settings::Start;
use super::subscription::Subscription;
use crate::projection::Projection;

/// The number of messages to examine in one request.
const PEEK_MESSAGES: u32 = 1_000;

/// Returns the event that a feed has copied from `store`; `None` for any other message.
pub(super) fn event(store: &str, message: &Message) -> Option<Event> {
    is_copied_from(store, &message.headers)
        .then(|| event_of(message.key.as_deref(), message.body.clone(), &message.headers))
}

/// Returns the offset of the first event at or after `start`, or else the end of the store.
pub(super) async fn first(
    session: &Session,
    store: &str,
    key: &Key,
    start: Start,
) -> Result<u64, Error> {
    let (Some(stream), Start::At(mut revision)) = (key.stored_stream(), start) else {
        // The read also creates the default store, and fails if the topic is not an event store.
        let read = Read { is_backward: true, limit: 1, ..Read::default() };
        let head = session.read_events(store, read).await?.head;
        return Ok(match start {
            Start::At(position) => position.saturating_sub(1),
            Start::End => head,
        });
    };
    loop {
        let source = Source::Stream(stream.to_owned());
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
    let copied = copied(session, store, subscription).await?;
    Ok(copied.min(oldest(session, store, &subscription.queue, false).await?))
}

/// Whether the first link of a subscription to `projection` is settled.
pub(super) async fn has_settled_link(
    session: &Session,
    store: &str,
    subscription: &Subscription,
    projection: Projection<'_>,
) -> Result<bool, Error> {
    // An event's position is its offset plus one.
    let last_settled = unsettled(session, store, subscription).await?;
    let mut next = subscription.start_offset.checked_add(1);
    while let Some(position) = next.filter(|position| *position <= last_settled) {
        let (filter, start, end) = (projection.filter(), Some(position), Some(last_settled));
        let read = Read { filter, start, end, ..Read::default() };
        let page = session.read_events(store, read).await?;
        if page.events.iter().any(|event| projection.includes(&event.content)) {
            return Ok(true);
        }
        next = page.next;
    }
    Ok(false)
}

/// Returns the offset of the oldest event in a queue, or `u64::MAX` if it has none.
pub(super) async fn oldest(
    session: &Session,
    store: &str,
    queue: &str,
    includes_moving: bool,
) -> Result<u64, Error> {
    // A replayed event is old but at the end of the queue, so every message is examined.
    let (mut oldest, mut next) = (u64::MAX, Some(0));
    while let Some(from) = next {
        let page = session.peek(queue, from, PEEK_MESSAGES).await?;
        let messages = page.messages.iter();
        let offsets = messages
            .filter(|(_, state)| includes_moving || *state != DeliveryState::Moving)
            .filter_map(|(message, _)| event(store, message)?.position.checked_sub(1));
        oldest = offsets.fold(oldest, u64::min);
        next = page.next;
    }
    Ok(oldest)
}
