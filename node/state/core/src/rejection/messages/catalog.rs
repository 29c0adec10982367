//! Texts of the rejections of the catalog: codes from 200.

use std::fmt;

use kontiki_storage::id::NodeId;

use crate::level::{FeatureLevel, FeatureRange};

messages! {
    not_founded() = "the cluster is not founded yet: start all of its initial members";
    already_founded(cluster_id) =
        "this cluster was founded as {cluster_id} and cannot be founded again: remove the data \
         directories if you mean to begin anew";
    unknown_node(node) =
        "node {node} is not known: start it, so that it joins, and look at the list of nodes";
    node_not_ready(node, state, advice) =
        "node {node} is {state}, which does not permit this: {advice}";
    node_has_replicas(node, replicas, shard) =
        "node {node} still has {replicas} replicas, one of them of shard {shard}: drain it and \
         wait until they have moved";
    address_in_use(address, node) =
        "address {address} belongs to node {node}: give each node its own";
    nodes_limit(nodes, nodes_max) =
        "the cluster has {nodes} nodes, and nodes_max is {nodes_max}: raise the limit first";
    feature_level_falls(current, asked) =
        "the feature level is {current} and cannot become {asked}: it only ever rises";
    topic_exists(name, _topic) =
        "topic {name} exists: use it, delete it first, or choose another name";
    unknown_topic(topic) =
        "topic {topic} does not exist: refresh the metadata; it may have been deleted";
    invalid_topic_name(name, fault) = "topic name {name:?} is invalid: {fault}";
    topic_name_collision(name, other) =
        "topic name {name} differs from {other} only in '.' and '_', which metrics cannot tell \
         apart: choose another name";
    topics_limit(topics, topics_max) =
        "the cluster has {topics} topics, and topics_max is {topics_max}: delete some (a deleted \
         one counts until it is purged) or raise the limit";
    topic_partitions_limit(asked, partitions_max) =
        "{asked} partitions for one topic are more than partitions_per_topic_max \
         {partitions_max}: ask for fewer or raise the limit";
    partitions_limit(asked, partitions, partitions_max) =
        "{asked} more partitions, in addition to {partitions}, are more than partitions_max \
         {partitions_max}: ask for fewer, delete topics or raise the limit";
    partitions_fall(topic, partitions, asked) =
        "topic {topic} has {partitions} partitions and cannot have {asked}: they can only be added";
    settings_changed(topic, expected, current) =
        "the settings of topic {topic} are at version {current}, not {expected}: somebody else \
         changed them; read them again and decide anew";
    topic_not_deleting(topic) =
        "topic {topic} is not deleted: delete it before its partitions are purged";
    topic_not_a_queue(topic) = "topic {topic} is not a queue: settings of queues don't apply to it";
    unknown_shard(shard, shard_count) =
        "shard {shard} does not exist: there are 1 to {shard_count}, and 0, the catalog";
    placement_changed(shard, expected, current) =
        "the placement of shard {shard} is at version {current}, not {expected}: it changed \
         meanwhile; read it again and decide anew";
    shard_not_founded(shard) =
        "shard {shard} has not been founded: wait until its first voters are reported";
    unknown_replica(shard, replica) =
        "replica {replica} is not one of shard {shard} that the catalog gave out or still has: it \
         must not vote; stop it and read the placement again";
    producer_ids_exhausted(asked, left) =
        "producer ids are used up: {left} are left, {asked} were asked for";
    subscription_exists(name) =
        "subscription {name} exists: attach to it, delete it first, or choose another name";
    unknown_subscription(name) =
        "subscription {name} does not exist: create it, or correct the name";
    subscriptions_limit(count) =
        "the cluster has {count} durable subscriptions, as many as there may be: delete some";
    restoring(shard) =
        "shard {shard} is being restored: wait, or restore the same backup again if that ended";
}

pub fn feature_level_unsupported(
    node: &NodeId,
    level: &FeatureLevel,
    speaks: &FeatureRange,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let FeatureRange { oldest, newest } = speaks;
    write!(
        f,
        "node {node} speaks feature levels {oldest} to {newest} and cannot work at level {level}: \
         run a release on it that does"
    )
}
