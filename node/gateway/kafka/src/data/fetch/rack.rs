//! Sends a consumer to the replica in its own rack (KIP-392).

use std::collections::HashMap;
use std::time::Duration;

use kafka_protocol::messages::BrokerId;
use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::{Routing, Session};
use tokio::time::Instant;

use super::response::TopicResult;
use crate::api::RequestContext;
use crate::brokers::Brokers;
use crate::data::metadata::broker_id;

/// A leader serves a client itself if it returns this soon after a redirection. The follower may
/// have sent it back for a reason that the leader does not see.
const REDIRECT_INTERVAL: Duration = Duration::from_secs(10);

/// The place of this node relative to the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// Only leaders serve the client.
    Unknown,
    SameRack,
    OtherRack,
}

impl Place {
    pub(super) fn of(call: &RequestContext, rack: &str) -> Self {
        let session = &call.session;
        // Behind a single address, a client cannot choose its node.
        if !call.options.fetch_from_followers
            || rack.is_empty()
            || session.routing() == Routing::Forward
        {
            return Self::Unknown;
        }
        if session.rack().as_deref() == Some(rack) { Self::SameRack } else { Self::OtherRack }
    }

    pub(super) fn routing(self, session: &Session) -> Routing {
        if self == Self::SameRack { Routing::Replica } else { session.routing() }
    }
}

/// Names the in-sync replica in `rack` for each partition that this node leads, if there is one.
pub(super) fn redirect<'a>(
    call: &RequestContext,
    rack: &str,
    topics: impl Iterator<Item = &'a mut TopicResult>,
) {
    let (session, topics) = (&call.session, Vec::from_iter(topics));
    let names = topics.iter().map(|it| it.resolved_name.clone()).filter(|it| !it.is_empty());
    let Ok(found) = session.metadata(TopicSelector::ByName(names.collect())) else { return };
    let brokers = Brokers::of(session, &found);
    let nodes = found.nodes.iter().filter(|node| node.rack.as_deref() == Some(rack));
    let in_rack: Vec<BrokerId> = nodes.map(|node| broker_id(node.node)).collect();
    let known =
        found.topics.iter().filter_map(|it| Some((it.topic.as_str(), it.outcome.as_ref().ok()?)));
    let known: HashMap<_, _> = known.filter(|_| !in_rack.is_empty()).collect();
    let (mut recent, now) = (call.connection.redirections(), Instant::now());
    recent.retain(|_, at| now - *at < REDIRECT_INTERVAL);
    for topic in topics {
        let Some((id, partitions)) = known.get(topic.resolved_name.as_str()) else { continue };
        for part in topic.partitions.iter_mut().filter(|part| part.error == 0) {
            let info = partitions.get(part.index.cast_unsigned() as usize);
            let Some(info) = info.filter(|it| it.leader == Some(session.node().0)) else {
                continue;
            };
            if !recent.contains_key(&(*id, info.partition)) {
                let in_sync = brokers.replicas_of(*id, info).in_sync;
                part.preferred_replica = in_sync.into_iter().find(|node| in_rack.contains(node));
                recent.extend(part.preferred_replica.map(|_| ((*id, info.partition), now)));
            }
        }
    }
}
