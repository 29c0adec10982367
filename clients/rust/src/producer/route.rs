//! Chooses the node to which a partition's batches are sent. That is normally the leader. While the
//! leader is unknown or unreachable, it is any other node, which forwards the batches.
//!
//! The node changes only while no batch is in flight, so batches cannot be reordered.

use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::time::Instant;
use v1::{ErrorKind, Routing};

use crate::{Client, Error};

/// Time for which a failed node is avoided if another node is available.
const AVOID_DURATION: Duration = Duration::from_secs(5);
/// While batches go through a node other than the leader, metadata older than this is refreshed.
const AGE_WITHOUT_LEADER: Duration = Duration::from_secs(1);
/// After a failure, metadata is refreshed only if it is older than this.
const AGE_FRESH: Duration = Duration::from_millis(100);

/// The routing state of one partition.
#[derive(Debug)]
pub(crate) struct Router {
    topic: Arc<str>,
    partition: u32,
    current: Option<(Arc<str>, Routing)>,
    /// Whether to switch to another node once no batch is in flight.
    switching: bool,
    avoided: Option<(Arc<str>, Instant)>,
}

impl Router {
    pub(crate) fn new(topic: Arc<str>, partition: u32) -> Self {
        Self { topic, partition, current: None, switching: false, avoided: None }
    }

    /// Whether the producer is waiting for in-flight batches to complete before it switches to
    /// another node.
    pub(crate) fn is_switching(&self) -> bool {
        self.switching
    }

    /// Returns the selected node, or `None` if it has failed and no other is selected yet.
    pub(crate) fn selected_address(&self) -> Option<&Arc<str>> {
        self.current.as_ref().map(|(address, _)| address)
    }

    /// Returns the selected node and its routing mode.
    pub(crate) fn current(&self) -> (Arc<str>, Routing) {
        self.current.clone().expect("a node is selected before sending")
    }

    /// Selects the node for the next batch. Returns false if batches are still in flight to another
    /// node.
    pub(crate) fn choose(&mut self, client: &Client, in_flight: usize) -> bool {
        let cache = client.cache();
        let forwarded = matches!(self.current, Some((_, Routing::Forward)));
        if cache.is_stale(&self.topic)
            || forwarded && cache.is_older(&self.topic, AGE_WITHOUT_LEADER)
        {
            client.refresh_soon(&self.topic);
        }
        let route = self.best_route(client);
        self.switching = self.current.as_ref() != Some(&route) && in_flight > 0;
        if !self.switching {
            self.current = Some(route);
        }
        !self.switching
    }

    /// Updates the routing and the metadata cache after the selected node failed to store a batch.
    pub(crate) fn on_failure(&mut self, client: &Client, error: &Error) {
        let Some((address, routing)) = self.current.clone() else { return };
        let cache = client.cache();
        match error.kind {
            ErrorKind::NotLeader => {
                // If the error names no other address as the leader, this connection may lead to
                // the wrong node, so reconnect.
                let hint = error.leader.as_ref().map_or("", |leader| leader.address.as_str());
                if hint.is_empty() || hint == &*address {
                    client.pool().redial(&address);
                }
                cache.invalidate_leader(&self.topic, self.partition, &address);
                if let Some(leader) = &error.leader {
                    cache.update_leader(&self.topic, self.partition, leader);
                }
            }
            ErrorKind::Unavailable | ErrorKind::Unknown | ErrorKind::Internal => {
                self.avoided = Some((address.clone(), Instant::now() + AVOID_DURATION));
                cache.avoid(&address);
                cache.invalidate_leader(&self.topic, self.partition, &address);
                if routing == Routing::Forward {
                    self.current = None;
                }
            }
            ErrorKind::Unspecified
            | ErrorKind::Invalid
            | ErrorKind::NotFound
            | ErrorKind::Exists
            | ErrorKind::Denied
            | ErrorKind::Fenced
            | ErrorKind::Conflict
            | ErrorKind::Throttled => {}
        }
    }

    /// Whether the cached leader differs from the selected node.
    pub(crate) fn has_new_leader(&self, client: &Client) -> bool {
        let leader = client.cache().leader(&self.topic, self.partition);
        let current = self.current.as_ref().map(|(address, _)| address);
        leader.is_some_and(|leader| current.is_some_and(|current| *current != leader))
    }

    /// Whether the partition's leader is unknown, so that metadata must be refreshed before
    /// sending.
    pub(crate) fn needs_metadata(&self, client: &Client) -> bool {
        let cache = client.cache();
        let unknown = cache.leader(&self.topic, self.partition).is_none();
        unknown && cache.is_older(&self.topic, AGE_FRESH)
    }

    fn best_route(&self, client: &Client) -> (Arc<str>, Routing) {
        let now = Instant::now();
        let avoided = self.avoided.as_ref().filter(|(_, until)| *until > now);
        let is_avoided = |address: &Arc<str>| avoided.is_some_and(|(node, _)| node == address);
        let leader = client.cache().leader(&self.topic, self.partition);
        if let Some(leader) = leader.filter(|leader| !is_avoided(leader)) {
            return (leader, Routing::LeaderOnly);
        }
        // Without a usable leader, keep sending through the same node until it fails.
        if let Some((address, Routing::Forward)) = &self.current
            && !is_avoided(address)
        {
            return (address.clone(), Routing::Forward);
        }
        let candidates = client.cache().candidates();
        let other = candidates.iter().find(|address| !is_avoided(address));
        let any = other.or(candidates.first()).expect("there is at least one bootstrap address");
        (any.clone(), Routing::Forward)
    }
}
