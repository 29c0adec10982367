//! Whether a node serves clients, or sends them to other nodes.
//!
//! Listeners, connections, streams and waiting calls all follow one [`ServingState`]. A node that
//! *drains* accepts no connections, and ends the open ones with an error that clients retry.

use std::time::Duration;

use kontiki_base::{Backoff, Code, Error, Kind};
use kontiki_storage::id::ShardId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::node::Node;

/// The longest time in [`ServingState::CatchingUp`]. Some shards may work without the catalog.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
/// The time in which a stopping node's long polls can still get their responses. Canceling a
/// receive whose response is on its way would leave its messages leased.
const POLL_GRACE: Duration = Duration::from_millis(500);

/// Whether a node serves clients. A later state takes precedence over an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServingState {
    /// The node serves clients.
    Serving,
    /// The node has just started or returned, and has no catalog lease yet. New connections wait.
    CatchingUp,
    /// The node is cut off from the catalog's quorum, but leads a shard that has one. It drains
    /// only for AMQP, whose publishes all need the catalog.
    PartlyIsolated,
    /// The node can neither serve nor forward, while the other nodes may have a quorum.
    Isolated,
    /// The node is no longer a member of its cluster.
    Removed,
    /// The node has transferred its leaderships, and is shutting down. This state is final.
    Stopping,
}

/// The clients that a node sends elsewhere because it is cut off from the catalog's quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Isolation {
    /// None of them.
    #[default]
    None,
    /// Those of AMQP; see [`ServingState::PartlyIsolated`].
    Partial,
    /// All of them; see [`ServingState::Isolated`].
    Full,
}

impl ServingState {
    /// Whether the node is isolated, fully or partly.
    pub fn is_cut_off(self) -> bool {
        matches!(self, Self::PartlyIsolated | Self::Isolated)
    }

    fn with_isolation(self, isolation: Isolation) -> Self {
        let otherwise = if self.is_cut_off() { Self::CatchingUp } else { self };
        match isolation {
            Isolation::None => otherwise,
            Isolation::Partial => otherwise.max(Self::PartlyIsolated),
            Isolation::Full => otherwise.max(Self::Isolated),
        }
    }

    /// Returns the error that sends a client to another node, if this one drains for any protocol.
    fn error(self) -> Option<Error> {
        let (code, reason) = match self {
            Self::Serving | Self::CatchingUp => return None,
            Self::Stopping => return Some(Error::stopping()),
            Self::PartlyIsolated => (Code::NO_QUORUM, "is cut off from the catalog's quorum"),
            Self::Isolated => (Code::NO_QUORUM, "is cut off from the other nodes"),
            Self::Removed => (Code::NOT_READY, "has been removed from the cluster"),
        };
        let detail = format!("this node {reason}: use another node");
        Some(Error::new(Kind::Unavailable, code, detail))
    }
}

impl Node {
    /// Watches whether this node serves clients.
    pub fn watch_serving(&self) -> watch::Receiver<ServingState> {
        self.serving.subscribe()
    }

    /// Changes the state, and returns whether the new one differs.
    fn change_serving(&self, change: impl FnOnce(ServingState) -> ServingState) -> bool {
        self.serving.send_if_modified(|state| {
            let next = change(*state);
            self.isolated.set(next.is_cut_off().into());
            self.router.set_isolated(next.is_cut_off());
            std::mem::replace(state, next) != next
        })
    }

    /// Enters or leaves a state in which the node drains. Returns whether that is a change.
    pub(crate) fn set_draining(&self, reason: ServingState, applies: bool) -> bool {
        self.change_serving(|state| match applies {
            true => reason.max(state),
            false if state == reason => ServingState::CatchingUp,
            false => state,
        })
    }

    /// Records this node's isolation. Returns whether that is a change.
    pub fn set_isolation(&self, isolation: Isolation) -> bool {
        self.change_serving(|state| state.with_isolation(isolation))
    }

    /// Records whether this node is [removed](ServingState::Removed). Returns whether that is a
    /// change.
    pub fn set_removed(&self, is_removed: bool) -> bool {
        self.set_draining(ServingState::Removed, is_removed)
    }

    /// Whether this node is fully [isolated](ServingState::Isolated). Takes no lock while the node
    /// is not cut off.
    pub fn is_isolated(&self) -> bool {
        self.router.is_isolated() && *self.serving.borrow() == ServingState::Isolated
    }

    /// Whether shutdown has started.
    pub fn is_stopping(&self) -> bool {
        *self.serving.borrow() == ServingState::Stopping
    }

    /// Checks that this node does not drain.
    ///
    /// # Errors
    /// The retryable error that sends a client to another node.
    pub fn check_serving(&self) -> Result<(), Error> {
        let state = *self.serving.borrow();
        state.error().filter(|_| state >= ServingState::Isolated).map_or(Ok(()), Err)
    }

    /// Like [`check_serving`](Self::check_serving), for AMQP.
    ///
    /// # Errors
    /// Also while the node is [partly isolated](ServingState::PartlyIsolated).
    pub fn check_serving_amqp(&self) -> Result<(), Error> {
        self.serving.borrow().error().map_or(Ok(()), Err)
    }

    async fn reached(&self, condition: impl Fn(ServingState) -> bool) -> ServingState {
        let mut states = self.serving.subscribe();
        *states.wait_for(|state| condition(*state)).await.expect("the node owns the sender")
    }

    /// Resolves when shutdown starts.
    pub async fn stopped(&self) {
        self.reached(|state| state == ServingState::Stopping).await;
    }

    /// Resolves when the node drains, with the error that sends a client to another node.
    pub async fn draining(&self) -> Error {
        let state = self.reached(|state| state >= ServingState::Isolated).await;
        state.error().expect("each of these states has an error")
    }

    /// Like [`draining`](Self::draining), for AMQP.
    pub async fn draining_amqp(&self) -> Error {
        let state = self.reached(|state| state >= ServingState::PartlyIsolated).await;
        state.error().expect("each of these states has an error")
    }

    /// Like [`draining`](Self::draining), for a call that waits for records, messages or a reply.
    pub async fn polls_interrupted(&self) -> Error {
        let error = self.draining().await;
        if self.is_stopping() {
            sleep(POLL_GRACE).await;
        }
        error
    }

    /// Ends each [`ServingState::CatchingUp`] once the node can answer requests. Never returns.
    pub(crate) async fn admit_clients(&self) {
        loop {
            self.reached(|state| state == ServingState::CatchingUp).await;
            let (deadline, mut backoff) =
                (Instant::now() + CATCH_UP_MAX, Backoff::from_millis(1, 20));
            let has_caught_up =
                || self.catalog.is_current() && self.router.shortfall(ShardId::CATALOG).is_none();
            while !has_caught_up() && backoff.wait_before(deadline).await {}
            self.serving.send_if_modified(|state| {
                let is_due = *state == ServingState::CatchingUp;
                *state = if is_due { ServingState::Serving } else { *state };
                is_due
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ServingState::{CatchingUp, Isolated, PartlyIsolated, Removed, Serving, Stopping};
    use super::*;

    #[test]
    fn an_isolation_can_change_its_degree_and_ends_with_catching_up() {
        let next = |state: ServingState| {
            [Isolation::None, Isolation::Partial, Isolation::Full]
                .map(|it| state.with_isolation(it))
        };
        assert_eq!(next(Serving), [Serving, PartlyIsolated, Isolated]);
        for state in [CatchingUp, PartlyIsolated, Isolated] {
            assert_eq!(next(state), [CatchingUp, PartlyIsolated, Isolated]);
        }
        assert_eq!([Removed, Stopping].map(next), [[Removed; 3], [Stopping; 3]]);
    }
}
