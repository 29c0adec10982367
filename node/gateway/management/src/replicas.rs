//! The nodes that store queues and streams. A queue has the leader and replicas of its shard.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_amqp::topology::{Queue, QueueType};
use kontiki_broker::metadata::{PartitionInfo, TopicSelector};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::clients::node_name;

/// Number of queues in one metadata request.
const QUEUES_PER_REQUEST: usize = 1_000;

/// This node's view of where some queues are stored.
pub(crate) struct Replicas {
    /// The partition of each queue, by the queue's id.
    partitions: BTreeMap<u64, PartitionInfo>,
    unreachable: BTreeSet<u32>,
}

impl Replicas {
    /// Looks up queues by their cluster-wide names. The user must be allowed to see them.
    pub(crate) fn of(call: &RequestContext, names: &[String]) -> Self {
        let (session, cluster) = (call.unrestricted(), call.broker.overview());
        let partitions = names
            .chunks(QUEUES_PER_REQUEST)
            .filter_map(|names| session.metadata(TopicSelector::ByName(names.to_vec())).ok())
            .flat_map(|metadata| metadata.topics)
            .filter_map(|topic| {
                let (id, partitions) = topic.outcome.ok()?;
                Some((id, partitions.into_iter().next()?))
            });
        let unreachable = cluster.nodes.iter().filter(|it| !it.reachable).map(|it| it.node.0);
        Self { partitions: partitions.collect(), unreachable: unreachable.collect() }
    }

    /// Returns the fields that name a queue's nodes. As in RabbitMQ, a classic queue has only
    /// `node`.
    pub(crate) fn to_json(&self, queue: &Queue) -> Value {
        let mut fields = json!({});
        let Some(partition) = self.partitions.get(&queue.id) else { return fields };
        let is_online = |node: &u32| !self.unreachable.contains(node);
        let leader = partition.leader.filter(is_online).map(node_name);
        if let Some(leader) = &leader {
            fields["node"] = leader.as_str().into();
        }
        if queue.kind != QueueType::Classic {
            let members = partition.replicas.iter().copied();
            fields["leader"] = leader.into();
            fields["online"] = members.clone().filter(is_online).map(node_name).collect();
            fields["members"] = members.map(node_name).collect();
        }
        fields
    }
}
