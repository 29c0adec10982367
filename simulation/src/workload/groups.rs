//! Consumer group members that join, read, commit, and leave in every possible way, while a
//! producer writes records and adds partitions.
//!
//! * `member`: a member with its own stream and assignment
//! * `consumer`: members managed by the Rust client's `GroupConsumer`
//! * `feed`: produces records and adds partitions
//! * `drain`: joins after all faults have ended, and reads the remaining records

mod consumer;
mod drain;
mod feed;
mod member;

use std::time::Duration;

use kontiki_checks::names::{GROUPS, SHARED};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

pub(super) use self::consumer::run as read;
pub use self::drain::{DrainProgress, drain_groups};
pub(super) use self::feed::run as feed;
use self::member::{Member, MemberConfig, MemberState};
use super::Context;

/// Maximum number of attempts to resume a membership after its stream has failed.
const RESUME_ATTEMPTS_MAX: u32 = 8;

/// Repeatedly joins a group, works as a member for a while, and leaves.
pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        let config = random_config(&mut context);
        if let Some(member) = Member::join(&mut context, config).await {
            run_member(&mut context, member).await;
        }
        context.pause().await;
    }
}

fn random_config(context: &mut Context) -> MemberConfig {
    let id = context.id.0;
    let rng = &mut context.rng;
    let topics = match rng.random_range(0..10) {
        0..5 => Vec::from(SHARED.map(str::to_owned)),
        5..7 => vec![(*SHARED.choose(rng).expect("the list is not empty")).to_owned()],
        // An empty list makes the member subscribe to all topics by pattern.
        _ => Vec::new(),
    };
    let is_static = rng.random_bool(0.2);
    MemberConfig {
        group: GROUPS.choose(rng).expect("the list is not empty"),
        topics,
        instance: if is_static { format!("instance-{id}") } else { String::new() },
        range: rng.random_bool(0.3),
        session_ms: rng.random_range(1_500..8_000),
        ignores_revokes: rng.random_bool(0.05),
    }
}

/// Works as a member for a random number of steps, then leaves or disconnects.
async fn run_member(context: &mut Context, mut member: Member) {
    for _ in 0..context.rng.random_range(10..250) {
        if context.stopped() {
            break;
        }
        let mut state = step(context, &mut member).await;
        match context.rng.random_range(0..1_000) {
            0..12 if state == MemberState::Member => {
                member.disconnect(context);
                state = MemberState::Disconnected;
            }
            // Pause for about one session timeout, so that the session may or may not expire, and
            // then commit.
            12..18 => {
                let ms = member.session_ms() * context.rng.random_range(5..15) / 10;
                tokio::time::sleep(Duration::from_millis(ms)).await;
                member.commit(context);
            }
            _ => {}
        }
        if state == MemberState::Disconnected {
            state = reconnect(context, &mut member).await;
        }
        if state != MemberState::Member {
            return member.abandon(context);
        }
        context.pause().await;
    }
    if context.stopped() || context.rng.random_bool(0.6) {
        member.leave(context).await;
    } else {
        member.abandon(context);
    }
}

/// Runs one step of a member: polls, fetches, and randomly commits and releases partitions.
async fn step(context: &mut Context, member: &mut Member) -> MemberState {
    let state = member.poll_responses(context, Duration::from_millis(2)).await;
    if state != MemberState::Member {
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
        member.describe_offsets(context).await;
    }
    member.heartbeat();
    MemberState::Member
}

/// Resumes the membership on a new stream, trying random nodes.
async fn reconnect(context: &mut Context, member: &mut Member) -> MemberState {
    for _ in 0..RESUME_ATTEMPTS_MAX {
        let state = member.resume(context).await;
        if state != MemberState::Disconnected || context.stopped() {
            return state;
        }
        let ms = context.rng.random_range(20..500);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
    MemberState::Disconnected
}
