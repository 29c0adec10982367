//! Follows the store, a stream or a tag, and resumes at the last `next` after errors.

use std::cell::Cell;

use kontiki_checks::history::events::{COUNTED_STREAMS, EventsCall, EventsResponse, Source};
use kontiki_client::events::EventSubscription;
use kontiki_client::{Error, v1};
use rand::Rng as _;

use crate::clients::events::actor::Actor;
use crate::clients::events::topology::TAGS;
use crate::clients::events::wire;

pub(crate) struct Subscriber {
    pub(crate) source: Source,
    /// All events with a lower cursor were received.
    pub(crate) next: Cell<u64>,
}

impl Subscriber {
    /// Returns one subscriber for each kind of source.
    pub(crate) fn all() -> [Self; 3] {
        let (stream, tag) = (COUNTED_STREAMS[0].to_owned(), TAGS[0].to_owned());
        [Source::Store, Source::Stream(stream), Source::Tag(tag)]
            .map(|source| Self { source, next: Cell::new(0) })
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self, mut actor: Actor) {
        let mut open = None;
        loop {
            let (source, start) = (self.source.clone(), self.next.get());
            let op = actor.invoke(EventsCall::Follow { source, start });
            let result = Box::pin(self.receive(&actor, &mut open)).await;
            let is_closed = result.is_err() || actor.rng.random_bool(0.05);
            op.complete(result.map(|batch| {
                self.next.set(batch.next);
                let events = batch.events.iter().map(wire::stored).collect();
                EventsResponse::Followed { events, next: batch.next }
            }));
            if is_closed {
                open = None;
                actor.pause(100..=2_000).await;
            }
        }
    }

    async fn receive(
        &self,
        actor: &Actor,
        open: &mut Option<EventSubscription>,
    ) -> Result<v1::SubscribeEventsResponse, Error> {
        if let Some(subscription) = open {
            return subscription.next().await;
        }
        let (selection, start) = (wire::selection(&self.source), Some(self.next.get()));
        open.insert(actor.store.subscribe(selection, start).await?).next().await
    }
}
