//! Consumer group members that join, read, commit, and leave in every possible way, while a
//! producer writes records and adds partitions.
//!
//! * `member`: a member with its own stream and assignment
//! * `consumer`: members managed by the Rust client's `GroupConsumer`
//! * `feed`: produces records and adds partitions
//! * `drain`: joins after all faults have ended, and reads the remaining records

mod feed;
mod gather;
mod member;
mod shipped;

use std::time::Duration;

use kontiki_checks::names::{GROUPS, SHARED};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

pub(super) use self::feed::run as feed;
pub use self::gather::{Gathering, gather};
use self::member::{Member, State, Wanted};
pub(super) use self::shipped::run as read;
use super::Context;

/// Maximum number of attempts to resume a membership after its stream has failed.
const TRIES: u32 = 8;

/// Repeatedly joins a group, works as a member for a while, and leaves.
pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        let wanted = wanted(&mut context);
        if let Some(member) = Member::join(&mut context, wanted).await {
            stay(&mut context, member).await;
        }
        context.pause().await;
    }
}

fn wanted(context: &mut Context) -> Wanted {
    let id = context.id.0;
    let rng = &mut context.rng;
    let topics = match rng.random_range(0..10) {
        0..5 => Vec::from(SHARED.map(str::to_owned)),
        5..7 => vec![(*SHARED.choose(rng).expect("the list is not empty")).to_owned()],
        // Subscribe to all topics by pattern.
        _ => Vec::new(),
    };
    let has_name = rng.random_bool(0.2);
    Wanted {
        group: GROUPS.choose(rng).expect("the list is not empty"),
        topics,
        instance: if has_name { format!("instance-{id}") } else { String::new() },
        range: rng.random_bool(0.3),
        session_ms: rng.random_range(1_500..8_000),
        stubborn: rng.random_bool(0.05),
    }
}

/// Works as a member for a random number of steps, then leaves or disconnects.
async fn stay(context: &mut Context, mut member: Member) {
    for _ in 0..context.rng.random_range(10..250) {
        if context.stopped() {
            break;
        }
        let mut state = work(context, &mut member).await;
        match context.rng.random_range(0..1_000) {
            0..12 if state == State::Member => {
                member.cut(context);
                state = State::Broken;
            }
            // Pause for 0.5 to 1.4 session timeouts, then commit as if still a member.
            12..18 => {
                let ms = member.session_ms() * context.rng.random_range(5..15) / 10;
                tokio::time::sleep(Duration::from_millis(ms)).await;
                member.commit(context);
            }
            _ => {}
        }
        if state == State::Broken {
            state = come_back(context, &mut member).await;
        }
        if state != State::Member {
            return member.end(context);
        }
        context.pause().await;
    }
    if context.stopped() || context.rng.random_bool(0.6) {
        member.leave(context).await;
    } else {
        member.end(context);
    }
}

/// Runs one step of a member: polls, fetches, and randomly commits and releases partitions.
async fn work(context: &mut Context, member: &mut Member) -> State {
    let state = member.hear(context, Duration::from_millis(2)).await;
    if state != State::Member {
        return state;
    }
    member.read(context).await;
    if context.rng.random_bool(0.6) {
        member.commit(context);
    }
    if context.rng.random_bool(0.6) {
        let commits = context.rng.random_bool(0.8);
        member.release(context, commits);
    }
    if context.rng.random_bool(0.03) {
        member.look(context).await;
    }
    member.speak();
    State::Member
}

/// Resumes the membership on a new stream, trying random nodes.
async fn come_back(context: &mut Context, member: &mut Member) -> State {
    for _ in 0..TRIES {
        let state = member.resume(context).await;
        if state != State::Broken || context.stopped() {
            return state;
        }
        let ms = context.rng.random_range(20..500);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
    State::Broken
}
