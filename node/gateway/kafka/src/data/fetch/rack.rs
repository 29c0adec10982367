//! Sends a consumer to the replica in its own rack (KIP-392).

use std::collections::HashMap;

use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::{Routing, Session};
use tokio::time::Instant;

use super::response::TopicResult;
use crate::api::RequestContext;
use crate::brokers::Brokers;
use crate::data::metadata::broker_id;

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
pub(super) fn redirect(
    call: &RequestContext,
    rack: &str,
    topics: &mut [(TopicResult, Vec<FetchPartition>)],
) {
    let session = &call.session;
    let names = topics.iter().map(|(it, _)| it.resolved_name.clone()).filter(|it| !it.is_empty());
    let Ok(found) = session.metadata(TopicSelector::ByName(names.collect())) else { return };
    let brokers = Brokers::of(session, &found);
    let nodes = found.nodes.iter().filter(|node| node.rack.as_deref() == Some(rack));
    let in_rack: Vec<BrokerId> = nodes.map(|node| broker_id(node.node)).collect();
    let known =
        found.topics.iter().filter_map(|it| Some((it.topic.as_str(), it.outcome.as_ref().ok()?)));
    let known: HashMap<_, _> = known.filter(|_| !in_rack.is_empty()).collect();
    let (mut recent, now) = (call.connection.redirections(), Instant::now());
    recent.expire(now);
    for (topic, requested) in topics {
        let Some((id, partitions)) = known.get(topic.resolved_name.as_str()) else { continue };
        let parts = topic.partitions.iter_mut().zip(requested);
        for (part, requested) in parts.filter(|(part, _)| part.error == 0) {
            let info = partitions.get(part.index.cast_unsigned() as usize);
            let Some(info) = info.filter(|it| it.leader == Some(session.node().0)) else {
                continue;
            };
            let in_sync = brokers.replicas_of(*id, info).in_sync;
            let replica = in_sync.into_iter().find(|node| in_rack.contains(node));
            part.preferred_replica = replica
                .filter(|_| recent.redirects((*id, info.partition), requested.fetch_offset, now));
        }
    }
}
