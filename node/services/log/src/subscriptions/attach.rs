//! Tracks which consumer is attached to each durable subscription, and allows only one at a time.
//!
//! The catalog's leader keeps this state in memory. A consumer holds its subscription by a lease,
//! which its node must renew within `broker.subscribe.attach_ms`. A new leader rejects new
//! consumers for that long, while it learns the existing ones from their renewals. A network
//! partition can leave two consumers attached, which causes duplicates but no loss. A fencing token
//! (`generation`) keeps an earlier consumer's late commit from undoing a later consumer's reset of
//! the positions.
//!
//! Memory: about 100 bytes per attached subscription.

use std::collections::HashMap;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_lock::Mutex;
use kontiki_shards::wire::{Attach, AttachAction, AttachResponse};
use tokio::time::Instant;

/// The current consumer of each durable subscription, as known to the catalog's leader.
#[derive(Debug)]
pub(crate) struct Attachments {
    state: Mutex<AttachState>,
    ttl: Duration,
}

#[derive(Debug, Default)]
struct AttachState {
    /// The Raft term in which this node leads the catalog, and the time until which it rejects new
    /// consumers after its election.
    leadership: Option<(u64, Instant)>,
    holders: HashMap<u64, Holder>,
    /// Number of times that consumers have opened or taken over durable subscriptions in this Raft
    /// term. Used to build fencing tokens.
    attach_count: u32,
}

#[derive(Debug, Clone, Copy)]
struct Holder {
    session: [u8; 16],
    node: u32,
    renewed_at: Instant,
}

impl Attachments {
    pub(crate) fn new(ttl: Duration) -> Self {
        Self { state: Mutex::default(), ttl }
    }

    /// Records that this node leads the catalog in Raft term `term`. If the term is new, forgets
    /// which consumers are attached to subscriptions.
    pub(crate) fn record_leadership(&self, term: u64, now: Instant) {
        drop(self.lock(term, now));
    }

    fn lock(&self, term: u64, now: Instant) -> kontiki_lock::MutexGuard<'_, AttachState> {
        let mut state = self.state.lock();
        if state.leadership.is_none_or(|(known, _)| known != term) {
            let leadership = Some((term, now + self.ttl));
            *state = AttachState { leadership, ..AttachState::default() };
        }
        state
    }

    /// Handles a consumer's request to open, keep, take over or leave a durable subscription.
    ///
    /// # Errors
    /// Unavailable: this node has not been the leader long enough to know the attached consumers.
    pub(crate) fn handle(
        &self,
        term: u64,
        attach: Attach,
        now: Instant,
    ) -> Result<AttachResponse, Error> {
        let mut state = self.lock(term, now);
        let begin_at = state.leadership.map_or(now, |(_, at)| at);
        let known = state.holders.get(&attach.subscription).copied();
        let known = known.filter(|holder| holder.renewed_at + self.ttl > now);
        let other = known.filter(|holder| holder.session != attach.session);
        match (attach.action, other) {
            (AttachAction::End, None) => {
                state.holders.remove(&attach.subscription);
                return Ok(AttachResponse::default());
            }
            (AttachAction::End, Some(_)) => return Ok(AttachResponse::default()),
            (AttachAction::Begin | AttachAction::Renew, Some(other)) => {
                return Ok(AttachResponse { other: Some(other.node), generation: None });
            }
            (AttachAction::Begin, None) if known.is_none() && now < begin_at => {
                return Err(leader_too_new(begin_at.saturating_duration_since(now)));
            }
            (AttachAction::Begin | AttachAction::Renew, None) | (AttachAction::TakeOver, _) => {}
        }
        let Attach { session, node, .. } = attach;
        state.holders.insert(attach.subscription, Holder { session, node, renewed_at: now });
        if state.holders.len().is_power_of_two() {
            let ttl = self.ttl;
            state.holders.retain(|_, holder| holder.renewed_at + ttl > now);
        }
        let begins = attach.action != AttachAction::Renew;
        let generation = begins.then(|| {
            state.attach_count = state.attach_count.saturating_add(1);
            generation(term, state.attach_count)
        });
        Ok(AttachResponse { other: None, generation })
    }
}

/// Returns a fencing token for a subscription's new consumer. Tokens always increase, even across
/// leader changes.
fn generation(term: u64, attach_count: u32) -> u64 {
    let term = u32::try_from(term).unwrap_or(u32::MAX);
    u64::from(term) << 32 | u64::from(attach_count)
}

fn leader_too_new(wait: Duration) -> Error {
    let detail =
        "the new catalog leader is still recovering the list of attached consumers: retry shortly";
    let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
    let retry_after_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1);
    Error { retry_after_ms, ..error }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(5);

    fn request(session: u8, holding: AttachAction) -> Attach {
        Attach { subscription: 7, session: [session; 16], node: session.into(), action: holding }
    }

    /// Returns the tracker of a leader that already accepts new subscription consumers, and the
    /// time to use as "now".
    fn established_leader() -> (Attachments, Instant) {
        let attachments = Attachments::new(TTL);
        let begin = Instant::now();
        attachments.record_leadership(1, begin);
        (attachments, begin + TTL)
    }

    /// Handles a consumer's request for a subscription. If another consumer has the subscription,
    /// returns that consumer's node.
    fn other(
        attachments: &Attachments,
        term: u64,
        attach: Attach,
        now: Instant,
    ) -> Result<Option<u32>, Error> {
        attachments.handle(term, attach, now).map(|attached| attached.other)
    }

    #[test]
    fn only_one_consumer_is_attached_until_it_detaches_or_expires() {
        let (attachments, now) = established_leader();
        assert_eq!(other(&attachments, 1, request(1, AttachAction::Begin), now), Ok(None));
        assert_eq!(other(&attachments, 1, request(2, AttachAction::Begin), now), Ok(Some(1)));
        let now = now + TTL / 2;
        assert_eq!(other(&attachments, 1, request(1, AttachAction::Renew), now), Ok(None));
        let now = now + TTL / 2;
        assert_eq!(other(&attachments, 1, request(2, AttachAction::Begin), now), Ok(Some(1)));
        assert_eq!(other(&attachments, 1, request(2, AttachAction::End), now), Ok(None));
        assert_eq!(
            other(&attachments, 1, request(2, AttachAction::Begin), now),
            Ok(Some(1)),
            "only the attached consumer can detach"
        );
        assert_eq!(other(&attachments, 1, request(1, AttachAction::End), now), Ok(None));
        assert_eq!(other(&attachments, 1, request(2, AttachAction::Begin), now), Ok(None));
        let now = now + TTL;
        assert_eq!(
            other(&attachments, 1, request(1, AttachAction::Begin), now),
            Ok(None),
            "consumer 2 has expired"
        );
    }

    #[test]
    fn takeover_wins_and_the_previous_consumer_is_notified() {
        let (attachments, now) = established_leader();
        assert_eq!(other(&attachments, 1, request(1, AttachAction::Begin), now), Ok(None));
        assert_eq!(other(&attachments, 1, request(2, AttachAction::TakeOver), now), Ok(None));
        assert_eq!(other(&attachments, 1, request(1, AttachAction::Renew), now), Ok(Some(2)));
    }

    #[test]
    fn new_leader_waits_for_attached_consumers_to_renew() {
        let (attachments, now) = established_leader();
        assert_eq!(other(&attachments, 1, request(1, AttachAction::Begin), now), Ok(None));
        let early = other(&attachments, 2, request(2, AttachAction::Begin), now)
            .expect_err("the leader is too new");
        assert_eq!((early.kind, early.retry_after_ms), (Kind::Unavailable, 5_000));
        assert_eq!(other(&attachments, 2, request(1, AttachAction::Renew), now), Ok(None));
        assert_eq!(
            other(&attachments, 2, request(2, AttachAction::Begin), now + TTL / 2),
            Ok(Some(1))
        );
    }

    #[test]
    fn later_attachment_has_a_higher_generation() {
        let (attachments, now) = established_leader();
        let mut last = 0;
        let mut later = |term, session, holding| {
            let attached = attachments
                .handle(term, request(session, holding), now)
                .expect("the request succeeds");
            let generation = attached.generation.expect("a new attachment has a generation");
            assert!(generation > std::mem::replace(&mut last, generation), "{generation}");
        };
        later(1, 1, AttachAction::Begin);
        later(1, 2, AttachAction::TakeOver);
        later(1, 2, AttachAction::Begin);
        later(2, 3, AttachAction::TakeOver);
        later(3, 1, AttachAction::TakeOver);
        let renewed = attachments.handle(3, request(1, AttachAction::Renew), now);
        assert_eq!(renewed, Ok(AttachResponse::default()));
    }
}
