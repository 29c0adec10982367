//! Appends events, alone or in units of work, repeats appends, and deletes the limited stream.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_checks::history::events::{
    AppendSpec, Conflict, EventsCall, EventsResponse, JobWrite, LIMITED_STREAM,
};
use kontiki_client::events::Expected;
use kontiki_client::transactions::WriteResult;
use kontiki_client::{Error, v1};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use tokio::time::timeout;

use crate::clients::events::actor::{Actor, Shared};
use crate::clients::events::topology::{JOBS, STORE};
use crate::clients::events::{draft, wire};

/// Maximum number of operations in a row for one append.
const ATTEMPTS_MAX: usize = 3;
const JOB_LEASE_MS: u64 = 1_000;
/// Short enough for faults to make units overdue.
const UNIT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn run(mut actor: Actor) {
    while !actor.is_stopped() {
        match actor.rng.random_range(0..100) {
            0..5 => Box::pin(delete(&actor)).await,
            5..17 => {
                let spec = draft::random(&mut actor, Some(JobWrite::Send));
                submit(actor.fork(), draft::register(&actor, spec), String::new()).await;
            }
            17..29 => Box::pin(process_job(&mut actor)).await,
            29..37 => repeat_earlier(&mut actor).await,
            _ => race(&mut actor).await,
        }
        actor.pause(200..=1_200).await;
    }
}

/// Sends appends with the same conditions at once, so that the store decides them together.
async fn race(actor: &mut Actor) {
    let spec = draft::random(actor, None);
    let count = if actor.rng.random_bool(0.3) { actor.rng.random_range(2..=3) } else { 1 };
    let start = |_| submit(actor.fork(), draft::register(actor, spec.clone()), String::new());
    join_all((0..count).map(start)).await;
}

/// Repeats any earlier append, which may be in flight, refused, cleaned up or lost in a restore.
async fn repeat_earlier(actor: &mut Actor) {
    let earlier = actor.shared.appends.borrow().choose(&mut actor.rng).cloned();
    if let Some(spec) = earlier.filter(|spec| !matches!(spec.job, Some(JobWrite::Acknowledge(_)))) {
        submit(actor.fork(), spec, String::new()).await;
    }
}

async fn process_job(actor: &mut Actor) {
    let request = v1::ReceiveRequest {
        queue: JOBS.to_owned(),
        lease_ms: JOB_LEASE_MS,
        ..v1::ReceiveRequest::default()
    };
    let received = actor.client().admin().receive(request).await;
    let Some(job) = received.ok().and_then(|mut it| it.messages.pop()) else { return };
    let Some(number) = wire::number(&job.body) else { return };
    if actor.rng.random_bool(0.15) {
        // The lease may end, and the unit must then store no events.
        actor.pause(JOB_LEASE_MS / 2..=2 * JOB_LEASE_MS).await;
    }
    let spec = draft::random(actor, Some(JobWrite::Acknowledge(number)));
    submit(actor.fork(), draft::register(actor, spec), job.receipt).await;
}

async fn delete(actor: &Actor) {
    let op = actor.invoke(EventsCall::Delete);
    let result = actor.store.delete_stream(LIMITED_STREAM, Expected::Any, false).await;
    op.complete(result.map(EventsResponse::Deleted));
}

/// Sends an append, and usually repeats it with the same ids while its outcome is unknown. Some
/// calls are dropped, as if their client had been killed.
async fn submit(mut actor: Actor, spec: AppendSpec, receipt: String) {
    for _ in 0..ATTEMPTS_MAX {
        let lifetime = actor.rng.random_bool(0.1).then(|| actor.random_duration(0..=60));
        let call = Box::pin(attempt(&actor, &spec, &receipt));
        let is_known = match lifetime {
            Some(lifetime) => timeout(lifetime, call).await.unwrap_or(false),
            None => call.await,
        };
        let repeat_probability = if is_known { 0.05 } else { 0.8 };
        if actor.is_stopped() || !actor.rng.random_bool(repeat_probability) {
            return;
        }
    }
}

/// Records one operation. Returns whether its outcome is known.
async fn attempt(actor: &Actor, spec: &AppendSpec, receipt: &str) -> bool {
    let op = actor.invoke(EventsCall::Append(spec.clone()));
    let result = match spec.job {
        None => Box::pin(append(actor, spec)).await,
        Some(job) => Box::pin(commit(actor, spec, job, receipt)).await,
    };
    if let Ok(response) = &result {
        learn(&actor.shared, response);
    }
    let is_known = result.as_ref().err().is_none_or(Error::surely_not_done);
    op.complete(result);
    is_known
}

pub(crate) async fn append(actor: &Actor, spec: &AppendSpec) -> Result<EventsResponse, Error> {
    match actor.store.append(wire::append(spec)).await {
        Ok(done) => Ok(EventsResponse::Appended {
            position: done.position,
            revisions: done.streams.into_iter().map(|last| (last.stream, last.revision)).collect(),
            is_duplicate: done.duplicate,
        }),
        Err(failure) if failure.conflicts.is_empty() => Err(failure.error),
        Err(failure) => Ok(EventsResponse::Conflicts {
            is_final: failure.error.surely_not_done(),
            conflicts: failure.conflicts.into_iter().map(wire::conflict).collect(),
        }),
    }
}

async fn commit(
    actor: &Actor,
    spec: &AppendSpec,
    job: JobWrite,
    receipt: &str,
) -> Result<EventsResponse, Error> {
    let mut unit = actor.client().unit();
    unit.timeout(UNIT_TIMEOUT).append(STORE, wire::append(spec));
    match job {
        JobWrite::Send => {
            let body = spec.number.to_string().into();
            unit.send(JOBS, v1::OutgoingMessage { body, ..v1::OutgoingMessage::default() });
        }
        JobWrite::Acknowledge(_) => {
            unit.acknowledge(JOBS, receipt);
        }
    }
    let outcome = unit.commit().await?;
    if outcome.duplicate.is_some() {
        return Ok(EventsResponse::Duplicate);
    }
    let Some(WriteResult::Appended { position, revisions }) = outcome.results.first() else {
        panic!("a committed unit has no result for its append: {outcome:?}");
    };
    let revisions = revisions.iter().cloned().collect();
    Ok(EventsResponse::Appended { position: *position, revisions, is_duplicate: false })
}

/// Updates the state on which later conditions are based.
fn learn(shared: &Shared, response: &EventsResponse) {
    let raise = |stream: &str, count: u64| {
        let count = count.max(shared.count(stream));
        shared.counts.borrow_mut().insert(stream.to_owned(), count);
    };
    if let EventsResponse::Appended { position, revisions, .. } = response {
        shared.head.set(shared.head.get().max(*position));
        for (stream, revision) in revisions {
            raise(stream, revision + 1);
        }
    } else if let EventsResponse::Conflicts { conflicts, .. } = response {
        for conflict in conflicts {
            if let Conflict::Stream(stream, actual) = conflict {
                raise(stream, actual.count);
            }
        }
    }
}
