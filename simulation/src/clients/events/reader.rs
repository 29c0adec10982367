//! Reads random pages of the store, and gets counts from the read model.

use kontiki_checks::history::events::{
    COUNTED_STREAMS, EventsCall, EventsResponse, LIMITED_STREAM, Source,
};
use kontiki_client::events::Read;
use rand::Rng as _;

use crate::clients::events::actor::Actor;
use crate::clients::events::draft::pick;
use crate::clients::events::topology::TAGS;
use crate::clients::events::{projector, wire};

pub(crate) async fn run(mut actor: Actor) {
    while !actor.is_stopped() {
        let Actor { rng, shared, .. } = &mut actor;
        let source = match rng.random_range(0..4) {
            0 => Source::Store,
            1 => Source::Tag(pick(&TAGS, rng)),
            2 => Source::Stream(pick(&COUNTED_STREAMS, rng)),
            _ => Source::Stream(LIMITED_STREAM.to_owned()),
        };
        let end = match &source {
            Source::Stream(stream) => shared.count(stream),
            Source::Store | Source::Tag(_) => shared.head.get(),
        };
        let start = rng.random_bool(0.6).then(|| (end + 2).saturating_sub(rng.random_range(0..20)));
        let is_backward = rng.random_bool(0.5);
        let mut read = Read::new(wire::selection(&source)).limit(rng.random_range(1..=20));
        if let Some(start) = start {
            read = read.start(start);
        }
        if is_backward {
            read = read.backward();
        }
        let op = actor.invoke(EventsCall::Read { source, start, is_backward });
        op.complete(Box::pin(actor.store.read(read)).await.map(|page| EventsResponse::Page {
            events: page.events.iter().map(wire::stored).collect(),
            next: page.next,
            head: page.head,
        }));
        actor.pause(100..=900).await;
    }
}

/// Gets counts that must include the last acknowledged append.
pub(crate) async fn run_lookups(mut actor: Actor) {
    while !actor.is_stopped() {
        actor.pause(300..=1_500).await;
        let (stream, after) = (pick(&COUNTED_STREAMS, &mut actor.rng), actor.shared.head.get());
        let op = actor.invoke(EventsCall::Get { stream: stream.clone(), after });
        let counts = Box::pin(projector::counts(actor.client(), after)).await;
        op.complete(counts.map(|counts| EventsResponse::Count(counts[&stream])));
    }
}
