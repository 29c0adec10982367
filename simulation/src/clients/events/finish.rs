//! The end of a run: appends once more, waits until everything has caught up with the store, and
//! records it all. The checks judge the result.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_checks::history::events::{
    AppendSpec, COUNTED_STREAMS, EventsCall, EventsResponse, FinalState,
};
use kontiki_client::events::{Read, Selection};
use kontiki_client::{Client, Error, v1};
use tokio::time::{Instant, sleep};

use crate::clients::events::actor::Actor;
use crate::clients::events::subscriber::Subscriber;
use crate::clients::events::topology::{FEED_QUEUE, JOBS, TAGS};
use crate::clients::events::{draft, projector, wire, writer};

/// Time limit for everything to catch up.
const FINISH_WITHIN: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(actor: &Actor, subscribers: &[Subscriber]) {
    let deadline = Instant::now() + FINISH_WITHIN;
    // Every subscriber selects this event, so a run cannot pass without any work.
    let events = vec![(COUNTED_STREAMS[0].to_owned(), Some(TAGS[0].to_owned()))];
    let spec = draft::register(actor, AppendSpec { events, ..AppendSpec::default() });
    let finish = actor.invoke(EventsCall::Finish);
    loop {
        let result = Box::pin(append_and_read(actor, &spec, subscribers)).await;
        let is_finished = result.as_ref().is_ok_and(|state| state.unfinished.is_empty());
        if is_finished || Instant::now() >= deadline {
            finish.complete(result.map(|state| EventsResponse::Finished(Box::new(state))));
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// An append with an unknown outcome can still be stored during the reads. They are consistent if
/// the store's head is the same before and after them.
async fn append_and_read(
    actor: &Actor,
    spec: &AppendSpec,
    subscribers: &[Subscriber],
) -> Result<FinalState, Error> {
    let op = actor.invoke(EventsCall::Append(spec.clone()));
    let appended = Box::pin(writer::append(actor, spec)).await;
    op.complete(appended.clone());
    appended?;

    let client = actor.client();
    let (events, head) = Box::pin(read_store(actor)).await?;
    let mut state = FinalState { head, ..FinalState::default() };
    state.events = events.iter().map(wire::stored).collect();
    match Box::pin(projector::counts(client, head)).await {
        Ok(counts) => state.counts = counts,
        Err(error) => state.unfinished.push(format!("the read model is not available: {error}")),
    }
    state.jobs = Box::pin(peek(client, JOBS, wire::number)).await?;
    state.feed = Box::pin(peek(client, FEED_QUEUE, wire::id_of_data)).await?;

    if state.jobs.iter().copied().collect::<BTreeSet<_>>() != open_jobs(&events) {
        state.unfinished.push(format!("queue {JOBS} does not match the events of its units"));
    }
    // The feed copies in order, and a cleanup may remove a hidden event before it is copied.
    if state.events.last().is_some_and(|last| !state.feed.contains(&last.id)) {
        state.unfinished.push(format!("queue {FEED_QUEUE} lacks the last event"));
    }
    for Subscriber { source, next } in subscribers {
        let last = state.events.iter().rev().find_map(|event| source.cursor(event));
        if last.is_some_and(|last| next.get() <= last) {
            state.unfinished.push(format!("the subscriber of {source:?} is at {}", next.get()));
        }
    }
    let newest = Read::new(Selection::all()).backward().limit(1);
    if Box::pin(actor.store.read(newest)).await?.head != head {
        state.unfinished.push("events are still being appended".to_owned());
    }
    Ok(state)
}

/// Returns all events, and the head of the last page.
async fn read_store(actor: &Actor) -> Result<(Vec<v1::Event>, u64), Error> {
    let (mut events, mut head) = (Vec::new(), 0);
    let mut pages = actor.store.pages(Read::new(Selection::all()));
    while let Some(page) = pages.next().await? {
        head = page.head;
        events.extend(page.events);
    }
    Ok((events, head))
}

/// Returns the jobs that were sent and not acknowledged, according to the events.
fn open_jobs(events: &[v1::Event]) -> BTreeSet<Option<u64>> {
    let jobs = |event_type: &str| -> BTreeSet<Option<u64>> {
        let events = events.iter().filter(|event| event.r#type == event_type);
        events.map(|event| wire::number(&event.metadata)).collect()
    };
    &jobs(wire::JOB_SENT) - &jobs(wire::JOB_ACKNOWLEDGED)
}

/// Returns the parsed bodies of all messages in a queue.
async fn peek<T>(client: &Client, queue: &str, parse: fn(&[u8]) -> T) -> Result<Vec<T>, Error> {
    let (mut found, mut from) = (Vec::new(), 0);
    loop {
        let request = v1::PeekRequest {
            queue: queue.to_owned(),
            from,
            max_messages: 1_000,
            ..Default::default()
        };
        let page = client.admin().peek(request).await?;
        let messages = page.messages.iter().filter_map(|peeked| peeked.message.as_ref());
        found.extend(messages.map(|message| parse(&message.body)));
        if !page.more {
            return Ok(found);
        }
        from = page.next;
    }
}
