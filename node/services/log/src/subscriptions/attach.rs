//! Tracks which consumer is attached to each durable subscription, and allows only one at a time.
//!
//! The catalog's leader holds this state in memory. A consumer's node renews its attachment
//! periodically, and the attachment expires `broker.subscribe.attach_ms` after the last renewal. A
//! new leader accepts renewals, but rejects new consumers for that same period. After a network
//! partition two consumers may be attached at once, which causes duplicates but no loss, because
//! positions only increase. Each attachment has a generation, an increasing number, so that a late
//! commit cannot undo a later consumer's reset.
//!
//! Memory: about 100 bytes per attached subscription.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use kontiki_shards::wire::{Attach, Attached, Holding};
use kontiki_shards::{Code, Error, Kind};
use tokio::time::Instant;

/// The consumers that are attached to durable subscriptions, as known to the catalog's leader.
#[derive(Debug)]
pub(crate) struct Attachments {
    state: Mutex<State>,
    kept: Duration,
}

#[derive(Debug, Default)]
struct State {
    /// The term in which this node leads, and the time until which new consumers are rejected.
    leads: Option<(u64, Instant)>,
    holders: HashMap<u64, Holder>,
    /// Number of consumers that have attached or taken over in this term.
    begun: u32,
}

#[derive(Debug, Clone, Copy)]
struct Holder {
    session: [u8; 16],
    node: u32,
    heard: Instant,
}

impl Attachments {
    pub(crate) fn new(kept: Duration) -> Self {
        Self { state: Mutex::default(), kept }
    }

    /// Records that this node leads the catalog in `term`. A new term resets the state.
    pub(crate) fn lead(&self, term: u64, now: Instant) {
        drop(self.lock(term, now));
    }

    fn lock(&self, term: u64, now: Instant) -> std::sync::MutexGuard<'_, State> {
        let mut state = self.state.lock().expect("the lock is not poisoned");
        if state.leads.is_none_or(|(known, _)| known != term) {
            let leads = Some((term, now + self.kept));
            *state = State { leads, ..State::default() };
        }
        state
    }

    /// Handles a request to attach, renew, take over or detach.
    ///
    /// # Errors
    /// Unavailable: this node has not been the leader long enough to know the attached consumers.
    pub(crate) fn decide(
        &self,
        term: u64,
        attach: Attach,
        now: Instant,
    ) -> Result<Attached, Error> {
        let mut state = self.lock(term, now);
        let begin_at = state.leads.map_or(now, |(_, at)| at);
        let known = state.holders.get(&attach.subscription).copied();
        let known = known.filter(|holder| holder.heard + self.kept > now);
        let other = known.filter(|holder| holder.session != attach.session);
        match (attach.holding, other) {
            (Holding::End, None) => {
                state.holders.remove(&attach.subscription);
                return Ok(Attached::default());
            }
            (Holding::End, Some(_)) => return Ok(Attached::default()),
            (Holding::Begin | Holding::Renew, Some(other)) => {
                return Ok(Attached { other: Some(other.node), generation: None });
            }
            (Holding::Begin, None) if known.is_none() && now < begin_at => {
                return Err(too_early(begin_at.saturating_duration_since(now)));
            }
            (Holding::Begin | Holding::Renew, None) | (Holding::TakeOver, _) => {}
        }
        let Attach { session, node, .. } = attach;
        state.holders.insert(attach.subscription, Holder { session, node, heard: now });
        if state.holders.len().is_power_of_two() {
            let kept = self.kept;
            state.holders.retain(|_, holder| holder.heard + kept > now);
        }
        let begins = attach.holding != Holding::Renew;
        let generation = begins.then(|| {
            state.begun = state.begun.saturating_add(1);
            generation(term, state.begun)
        });
        Ok(Attached { other: None, generation })
    }
}

/// Returns a generation that is higher than all earlier ones, of this term and of previous terms.
fn generation(term: u64, begun: u32) -> u64 {
    let term = u32::try_from(term).unwrap_or(u32::MAX);
    u64::from(term) << 32 | u64::from(begun)
}

fn too_early(wait: Duration) -> Error {
    let detail =
        "the new catalog leader is still recovering the list of attached consumers: retry shortly";
    let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
    let retry_after_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1);
    Error { retry_after_ms, ..error }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEPT: Duration = Duration::from_secs(5);

    fn request(session: u8, holding: Holding) -> Attach {
        Attach { subscription: 7, session: [session; 16], node: session.into(), holding }
    }

    /// Returns the state of a leader whose initial waiting period is over, and the current time.
    fn settled() -> (Attachments, Instant) {
        let attachments = Attachments::new(KEPT);
        let begin = Instant::now();
        attachments.lead(1, begin);
        (attachments, begin + KEPT)
    }

    /// Handles a request, and returns the node of the other consumer if one is attached.
    fn other(
        held: &Attachments,
        term: u64,
        attach: Attach,
        now: Instant,
    ) -> Result<Option<u32>, Error> {
        held.decide(term, attach, now).map(|attached| attached.other)
    }

    #[test]
    fn one_at_a_time_until_it_goes_or_is_silent() {
        let (held, now) = settled();
        assert_eq!(other(&held, 1, request(1, Holding::Begin), now), Ok(None));
        assert_eq!(other(&held, 1, request(2, Holding::Begin), now), Ok(Some(1)));
        let now = now + KEPT / 2;
        assert_eq!(other(&held, 1, request(1, Holding::Renew), now), Ok(None));
        let now = now + KEPT / 2;
        assert_eq!(other(&held, 1, request(2, Holding::Begin), now), Ok(Some(1)));
        assert_eq!(other(&held, 1, request(2, Holding::End), now), Ok(None));
        assert_eq!(
            other(&held, 1, request(2, Holding::Begin), now),
            Ok(Some(1)),
            "only the attached consumer can detach"
        );
        assert_eq!(other(&held, 1, request(1, Holding::End), now), Ok(None));
        assert_eq!(other(&held, 1, request(2, Holding::Begin), now), Ok(None));
        let now = now + KEPT;
        assert_eq!(
            other(&held, 1, request(1, Holding::Begin), now),
            Ok(None),
            "consumer 2 has expired"
        );
    }

    #[test]
    fn who_takes_over_is_the_one_and_the_other_hears_of_it() {
        let (held, now) = settled();
        assert_eq!(other(&held, 1, request(1, Holding::Begin), now), Ok(None));
        assert_eq!(other(&held, 1, request(2, Holding::TakeOver), now), Ok(None));
        assert_eq!(other(&held, 1, request(1, Holding::Renew), now), Ok(Some(2)));
    }

    #[test]
    fn a_new_leader_waits_for_those_that_are_attached() {
        let (held, now) = settled();
        assert_eq!(other(&held, 1, request(1, Holding::Begin), now), Ok(None));
        let early =
            other(&held, 2, request(2, Holding::Begin), now).expect_err("the leader is too new");
        assert_eq!((early.kind, early.retry_after_ms), (Kind::Unavailable, 5_000));
        assert_eq!(other(&held, 2, request(1, Holding::Renew), now), Ok(None));
        assert_eq!(other(&held, 2, request(2, Holding::Begin), now + KEPT / 2), Ok(Some(1)));
    }

    #[test]
    fn who_begins_later_has_a_higher_generation() {
        let (held, now) = settled();
        let mut last = 0;
        let mut later = |term, session, holding| {
            let attached =
                held.decide(term, request(session, holding), now).expect("the request succeeds");
            let generation = attached.generation.expect("a new attachment has a generation");
            assert!(generation > std::mem::replace(&mut last, generation), "{generation}");
        };
        later(1, 1, Holding::Begin);
        later(1, 2, Holding::TakeOver);
        later(1, 2, Holding::Begin);
        later(2, 3, Holding::TakeOver);
        later(3, 1, Holding::TakeOver);
        let renewed = held.decide(3, request(1, Holding::Renew), now);
        assert_eq!(renewed, Ok(Attached::default()));
    }
}
