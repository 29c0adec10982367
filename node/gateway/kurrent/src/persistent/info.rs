//! Describes a persistent subscription and its progress.

use kontiki_broker::events::event::Event;
use kontiki_broker::events::request::{Read, Source};
use kontiki_broker::{Error, Session};

use super::offsets;
use super::settings::place;
use super::subscription::Subscription;
use crate::wire::persistent::{Connection, Info};

/// Describes a subscription. It never fails, so that one unavailable queue does not fail a list.
pub(super) async fn describe(session: Session, store: String, subscription: Subscription) -> Info {
    let mut info = subscription.definition.settings.info(subscription.key());
    let has_counts = Box::pin(add_counts(&session, &subscription, &mut info)).await.is_ok();
    (if has_counts { "Live" } else { "NotReady" }).clone_into(&mut info.status);
    // The places need the right to read events, and stay empty without it.
    let _ = Box::pin(add_places(&session, &store, &subscription, &mut info)).await;
    info
}

async fn add_counts(
    session: &Session,
    subscription: &Subscription,
    info: &mut Info,
) -> Result<(), Error> {
    let queue = session.describe_queue(&subscription.queue).await?;
    let parked = session.describe_queue(&subscription.definition.parked).await?;
    let small = |count: u64| i32::try_from(count).unwrap_or(i32::MAX);
    info.connections = vec![Connection::default(); queue.counts.consumers as usize];
    info.delivered_total = queue.totals.delivered.cast_signed();
    info.waiting = small(queue.counts.available + queue.counts.scheduled);
    info.in_flight = small(queue.counts.leased);
    info.outstanding = info.in_flight;
    // Replayed events count until the subscription has room for them.
    info.parked =
        (parked.counts.available + parked.counts.leased + parked.counts.moving).cast_signed();
    Ok(())
}

async fn add_places(
    session: &Session,
    store: &str,
    subscription: &Subscription,
    info: &mut Info,
) -> Result<(), Error> {
    let key = subscription.key();
    let stream = key.stored_stream();
    let source = stream.map_or(Source::All, |name| Source::Stream(name.to_owned()));
    let filter = subscription.events.clone();
    let read = Read { source, filter, is_backward: true, limit: 1, ..Read::default() };
    let last = session.read_events(store, read).await?.events.pop();
    let cursor = |event: &Event| if stream.is_some() { event.revision } else { event.position };
    info.last_event = last.as_ref().map(|event| place(key, cursor(event))).unwrap_or_default();
    let copied = offsets::copied(session, store, subscription).await?;
    let page = session.peek(&subscription.queue, 0, 1).await?;
    let settled = match (page.messages.first(), last) {
        (Some((oldest, _)), _) => {
            offsets::event(store, oldest).and_then(|event| cursor(&event).checked_sub(1))
        }
        (None, Some(last)) if last.position <= copied => Some(cursor(&last)),
        (None, _) => stream.is_none().then_some(copied),
    };
    info.checkpoint = settled.map(|cursor| place(key, cursor)).unwrap_or_default();
    Ok(())
}
