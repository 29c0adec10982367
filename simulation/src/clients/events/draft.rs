//! Builds random appends.

use kontiki_checks::history::events::{
    AppendSpec, COUNTED_STREAMS, Expected, JobWrite, LIMITED_STREAM,
};
use rand::Rng as _;
use rand::rngs::SmallRng;

use crate::clients::events::actor::Actor;
use crate::clients::events::topology::TAGS;

/// Interval at which the name of the stream that all writers try to create changes.
const NEW_STREAM_MS: u64 = 3_000;

pub(crate) fn pick(names: &[&str], rng: &mut SmallRng) -> String {
    names[rng.random_range(0..names.len())].to_owned()
}

/// Returns a random append, which still needs [`register`].
pub(crate) fn random(actor: &mut Actor, job: Option<JobWrite>) -> AppendSpec {
    let mut spec = AppendSpec { job, ..AppendSpec::default() };
    let (mut stream, mut tag) = (pick(&COUNTED_STREAMS, &mut actor.rng), None);
    match actor.rng.random_range(0..10) {
        0 => {
            stream = format!("new-{}", actor.now_ms() / NEW_STREAM_MS);
            spec.conditions.insert(stream.clone(), Expected::NoStream);
        }
        1..4 => {
            let name = pick(&TAGS, &mut actor.rng);
            let after = actor.shared.head.get().saturating_sub(actor.rng.random_range(0..3));
            (spec.tag_condition, tag) = (Some((name.clone(), after)), Some(name));
        }
        4..8 => {
            spec.conditions.insert(stream.clone(), expectation(actor, &stream));
        }
        _ => {}
    }
    spec.events.push((stream, tag));
    for _ in 0..actor.rng.random_range(0..3) {
        let (stream, tag) = if actor.rng.random_bool(0.4) {
            (LIMITED_STREAM.to_owned(), None)
        } else {
            let tag = actor.rng.random_bool(0.2).then(|| pick(&TAGS, &mut actor.rng));
            (pick(&COUNTED_STREAMS, &mut actor.rng), tag)
        };
        if actor.rng.random_bool(0.3) {
            spec.conditions.insert(stream.clone(), expectation(actor, &stream));
        }
        // A condition may name a stream that the append does not write to.
        if actor.rng.random_bool(0.9) {
            spec.events.push((stream, tag));
        }
    }
    spec
}

fn expectation(actor: &mut Actor, stream: &str) -> Expected {
    let count = actor.shared.count(stream);
    match actor.rng.random_range(0..10) {
        0 => Expected::Any,
        1 => Expected::Exists,
        2 => Expected::Count(count),
        3..6 if stream == LIMITED_STREAM => Expected::NoStream,
        _ => count.checked_sub(1).map_or(Expected::NoStream, Expected::Revision),
    }
}

/// Gives an append the next number, from which the ids of its events are derived.
pub(crate) fn register(actor: &Actor, spec: AppendSpec) -> AppendSpec {
    let mut appends = actor.shared.appends.borrow_mut();
    let spec = AppendSpec { number: appends.last().map_or(1, |last| last.number + 1), ..spec };
    appends.push(spec.clone());
    spec
}
