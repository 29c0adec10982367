//! Maintains the read model: the number of events in each stream. Two instances compete, and only
//! the expected offset keeps them from counting an event twice.

use std::collections::BTreeMap;

use kontiki_checks::history::events::COUNTED_STREAMS;
use kontiki_client::events::{Read, Selection};
use kontiki_client::transactions::Expected;
use kontiki_client::{Client, Error, NewRecord, v1};
use rand::Rng as _;
use tokio::time::timeout;

use crate::clients::events::actor::Actor;
use crate::clients::events::topology::{MODEL, PROJECTOR, STORE};
use crate::clients::events::wire;

/// Maximum time that a lookup waits for the projectors.
const AFTER_TIMEOUT_MS: u32 = 2_000;

/// Returns the count of each stream, once the projectors have processed the position `after`.
pub(crate) async fn counts(client: &Client, after: u64) -> Result<BTreeMap<String, u64>, Error> {
    let mut model = client.lookups(MODEL);
    if after > 0 {
        model = model.after(PROJECTOR, STORE, after, AFTER_TIMEOUT_MS);
    }
    let found = model.get_many(&COUNTED_STREAMS.map(Into::into)).await?;
    let values = found.into_iter().map(|keyed| keyed.record.and_then(|record| record.value));
    let counts = values.map(|value| value.and_then(|value| wire::number(&value)).unwrap_or(0));
    Ok(COUNTED_STREAMS.map(str::to_owned).into_iter().zip(counts).collect())
}

/// Runs until it is dropped. Some steps are dropped too, as if their process had been killed.
pub(crate) async fn run(mut actor: Actor) {
    loop {
        let is_killed = !actor.is_stopped() && actor.rng.random_bool(0.15);
        let lifetime = actor.random_duration(if is_killed { 0..=300 } else { 60_000..=60_000 });
        // After any failure, the next step starts from the committed offset.
        let _ = timeout(lifetime, Box::pin(step(&mut actor))).await;
        actor.pause(200..=1_200).await;
    }
}

async fn step(actor: &mut Actor) -> Result<(), Error> {
    let client = actor.client().clone();
    let partition = v1::TopicPartition { topic: STORE.to_owned(), partition: 0 };
    let mut offsets = Box::pin(client.fetch_stable_offsets(PROJECTOR, vec![partition])).await?;
    let Some(committed) = offsets.pop().filter(|it| !it.pending) else { return Ok(()) };
    // The offset of the next record is the position of the last processed event.
    let processed = committed.offset.unwrap_or(0);
    let limit = if actor.is_stopped() { 1_000 } else { actor.rng.random_range(10..=100) };
    let read = Read::new(Selection::all()).start(processed + 1).limit(limit);
    let page = Box::pin(actor.store.read(read)).await?;
    let offset = page.next.map_or(page.head, |next| next - 1);
    if offset <= processed {
        return Ok(());
    }
    let mut unit = client.unit();
    for (stream, count) in Box::pin(counts(&client, 0)).await? {
        let added = page.events.iter().filter(|event| event.stream == stream).count() as u64;
        if added > 0 {
            unit.produce(NewRecord::new(MODEL, (count + added).to_string()).key(stream));
        }
    }
    let offset = v1::GroupOffset { topic: STORE.to_owned(), offset, ..v1::GroupOffset::default() };
    unit.commit_offset(
        PROJECTOR,
        offset,
        committed.offset.map_or(Expected::None, Expected::Offset),
    );
    if actor.rng.random_bool(0.2) {
        // Lets the other instance commit first.
        actor.pause(0..=1_000).await;
    }
    Box::pin(unit.commit()).await.map(drop)
}
