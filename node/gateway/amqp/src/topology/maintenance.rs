//! Background maintenance that completes work interrupted by a crash: deletes orphaned exclusive
//! queues and applies policies. Only changed queues are read, unless the policies have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_broker::cluster::ClusterDescription;
use kontiki_broker::{Broker, Component, Parameter, Session, boxed, host};
use tokio::time::Instant;

use super::delete::DELETE_CONCURRENCY;
use super::host::system_session;
use super::{AmqpError, Hosts, Queue, QueueType, VirtualHost};

/// Minimum interval between maintenance passes.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The pause between maintenance passes is extended by this many times the duration of the last
/// scan. This bounds CPU use when there are many queues.
const INTERVAL_FACTOR: u32 = 50;
/// Number of maintenance passes to wait before applying a changed policy. Normally the request that
/// changed it applies it in that time.
const GRACE_PASSES: u8 = 3;
/// A node's connections are considered lost once it has been unreachable for more than this many
/// consecutive passes. Passes are counted instead of time, because a node that regains a quorum
/// has not yet reached the nodes that it lost through its own isolation.
const NODE_LOST_PASSES: u32 = 10;
/// Number of passes between two checks of the streams whose policy waits for earlier records to go.
const SPARED_PASSES: u8 = 5;

#[derive(Default)]
struct MaintenanceState {
    /// The catalog version last scanned.
    version: Option<u64>,
    /// The catalog version at which all policies were last applied.
    applied: Option<u64>,
    /// Node id and connection id of each exclusive queue's owner, by queue id.
    owners: BTreeMap<u64, (u32, String)>,
    /// The exclusive queues of each node, as (connection id, queue id). Nodes that have none are
    /// omitted.
    owned: BTreeMap<u32, BTreeSet<(String, u64)>>,
    /// For each unreachable node in `owned`, the number of consecutive passes in which this node
    /// led the catalog and could not reach it.
    unreachable_passes: BTreeMap<u32, u32>,
    scan_duration: Duration,
    policies: [Vec<Arc<Parameter>>; 2],
    /// Number of maintenance passes left to wait before changed policies are applied.
    grace: u8,
    /// Whether a stream's policy waits for earlier records to go.
    has_spared: bool,
    /// Number of passes since such streams were checked.
    spared_passes: u8,
}

impl MaintenanceState {
    /// Returns the lost nodes that own exclusive queues. Must be called once per pass.
    fn lost_nodes(&mut self, cluster: &ClusterDescription) -> Vec<u32> {
        let (previous, mut lost) = (std::mem::take(&mut self.unreachable_passes), Vec::new());
        // Only the catalog leader may declare a node lost. Otherwise an isolated node would
        // consider all others lost.
        if !leads_catalog(cluster) {
            return lost;
        }
        for &node in self.owned.keys().filter(|node| **node != cluster.observer.0) {
            match cluster.nodes.iter().find(|known| known.node.0 == node && !known.is_removed()) {
                None => lost.push(node),
                Some(known) if known.unreachable_since_ms.is_some() => {
                    let passes = previous.get(&node).map_or(1, |passes| passes.saturating_add(1));
                    self.unreachable_passes.insert(node, passes);
                    lost.extend((passes > NODE_LOST_PASSES).then_some(node));
                }
                Some(_) => {}
            }
        }
        lost
    }

    fn remove_queue(&mut self, queue: u64) {
        let Some((node, connection)) = self.owners.remove(&queue) else { return };
        let Some(owned) = self.owned.get_mut(&node) else { return };
        owned.remove(&(connection, queue));
        if owned.is_empty() {
            self.owned.remove(&node);
        }
    }
}

/// The queues that changed since a catalog version, or all queues.
struct QueueChanges {
    /// Ids of the changed queues; `None` if all queues were read.
    ids: Option<Vec<u64>>,
    hosts: BTreeMap<String, (VirtualHost, Vec<Queue>)>,
}

impl QueueChanges {
    fn read(
        node: &Hosts,
        broker: &Broker,
        session: &Session,
        since: Option<u64>,
    ) -> Result<Self, AmqpError> {
        session.require_current_catalog()?;
        // List the changed queues first, so that the list of virtual hosts read next includes the
        // host of each.
        let changed = since.and_then(|version| session.topics_changed_since(version));
        let rows = session.parameters(Component::Host, None);
        let names: BTreeSet<&str> =
            rows.iter().map(|row| &*row.key.host).chain([host::DEFAULT]).collect();
        let mut hosts = BTreeMap::new();
        for name in names {
            let host = node.open(broker, session.clone(), name)?;
            // Read all streams, even when only changes are needed: a changed stream declaration
            // does not mark its topic as changed.
            let queues: Vec<Queue> = if changed.is_some() {
                host.streams()
            } else {
                host.queues().collect::<Result<_, _>>()?
            };
            hosts.insert(name.to_owned(), (host, queues));
        }
        for native in changed.iter().flatten().filter_map(|(_, name)| name.as_deref()) {
            let (owner, name) = host::split(native);
            if let Some((host, queues)) = hosts.get_mut(&*owner)
                && host.contains(native)
            {
                queues.extend(host.find(name)?.filter(|queue| queue.kind != QueueType::Stream));
            }
        }
        let ids = changed.map(|changed| changed.into_iter().map(|(id, _)| id).collect());
        Ok(Self { ids, hosts })
    }
}

impl Hosts {
    /// Runs the maintenance loop. Never returns.
    #[boxed]
    pub async fn run(&self, broker: &Broker) {
        let _guard = self.0.maintenance.lock().await;
        let (session, mut state) = (system_session(broker), MaintenanceState::default());
        loop {
            let took = std::mem::take(&mut state.scan_duration);
            tokio::time::sleep(INTERVAL_MIN + took * INTERVAL_FACTOR).await;
            if let Err(failure) = Box::pin(self.run_pass(broker, &session, &mut state)).await {
                tracing::debug!(%failure, "virtual host maintenance failed; retrying");
            }
        }
    }

    async fn run_pass(
        &self,
        broker: &Broker,
        session: &Session,
        state: &mut MaintenanceState,
    ) -> Result<(), AmqpError> {
        let (version, cluster) = (session.catalog_version(), broker.overview());
        if state.version != Some(version) {
            let started_at = Instant::now();
            if let Err(failure) = self.scan(broker, session, state) {
                // Forget the connections whose exclusive queues still need checking: without the
                // catalog, this node cannot delete queues anyway.
                self.0.unchecked.lock().clear();
                state.version = None;
                return Err(failure);
            }
            (state.version, state.scan_duration) = (Some(version), started_at.elapsed());
            let policies = [Component::Policy, Component::OperatorPolicy]
                .map(|it| session.parameters(it, None));
            if policies != state.policies {
                (state.policies, state.grace, state.applied) = (policies, GRACE_PASSES, None);
            }
        }
        let delete = |queue: u64| async move {
            if let Err(error) = session.delete_by_id(queue).await {
                tracing::debug!(queue, %error, "failed to delete exclusive queue; retrying");
            }
        };
        let orphans = stream::iter(self.orphans(state, &cluster));
        orphans.for_each_concurrent(DELETE_CONCURRENCY, delete).await;
        state.spared_passes = (state.spared_passes + 1) % SPARED_PASSES;
        if state.grace > 0 {
            state.grace -= 1;
        } else if !leads_catalog(&cluster) {
            // Forget which policies were applied: they may change while another node leads the
            // catalog.
            state.applied = None;
        } else if state.applied != Some(version) || state.has_spared && state.spared_passes == 0 {
            // Confirm that the catalog is current, so that a deposed leader does not apply outdated
            // policies.
            session.catalog_barrier().await?;
            let mut applied = Ok(());
            for (host, queues) in
                QueueChanges::read(self, broker, session, state.applied)?.hosts.into_values()
            {
                applied = applied.and(host.apply_policies_to(queues.into_iter().map(Ok)).await);
            }
            applied?;
            state.applied = Some(version);
        }
        Ok(())
    }

    /// Refreshes the index of exclusive queues, and returns the number of queues read.
    fn scan(
        &self,
        broker: &Broker,
        session: &Session,
        state: &mut MaintenanceState,
    ) -> Result<usize, AmqpError> {
        let QueueChanges { ids, hosts } = QueueChanges::read(self, broker, session, state.version)?;
        self.0.policy_cache.lock().retain(|name, _| hosts.contains_key(&**name));
        if self.0.connections.lock().keys().any(|name| !hosts.contains_key(&**name)) {
            self.0.deletions.send_replace(());
        }
        for queue in ids.unwrap_or_else(|| state.owners.keys().copied().collect()) {
            state.remove_queue(queue);
        }
        let mut count = 0;
        state.has_spared = false;
        for queue in hosts.into_values().flat_map(|(_, queues)| queues) {
            count += 1;
            state.has_spared |= !queue.declaration.spared_to.is_empty();
            let Some((node, connection)) = queue.declaration.owner else { continue };
            if node == session.node().0 {
                self.0.unchecked.lock().insert(connection.clone());
            }
            state.owned.entry(node).or_default().insert((connection.clone(), queue.id));
            state.owners.insert(queue.id, (node, connection));
        }
        Ok(count)
    }

    /// Returns the ids of the exclusive queues whose connection has closed.
    fn orphans(&self, state: &mut MaintenanceState, cluster: &ClusterDescription) -> Vec<u64> {
        let mut orphans = Vec::new();
        let unchecked = std::mem::take(&mut *self.0.unchecked.lock());
        for connection in unchecked {
            let Some(owned) = state.owned.get(&cluster.observer.0) else { break };
            if self.0.connections.lock().values().any(|ids| ids.contains(&connection)) {
                continue;
            }
            let before = orphans.len();
            let queues = owned.range((connection.clone(), 0)..=(connection.clone(), u64::MAX));
            orphans.extend(queues.map(|(_, queue)| *queue));
            if orphans.len() > before {
                // Check this connection's queues again in the next pass, in case deleting them
                // fails.
                self.0.unchecked.lock().insert(connection);
            }
        }
        for node in state.lost_nodes(cluster) {
            orphans.extend(state.owned[&node].iter().map(|(_, queue)| *queue));
        }
        orphans
    }
}

fn leads_catalog(cluster: &ClusterDescription) -> bool {
    let catalog = cluster.shards.iter().find(|shard| shard.shard.0 == 0);
    catalog.is_some_and(|shard| shard.has_quorum && shard.leader == Some(cluster.observer))
}

#[cfg(test)]
mod tests {
    use kontiki_broker::testing::{self, Disk};

    use super::*;
    use crate::topology::DeclareQueue;

    #[tokio::test(start_paused = true)]
    async fn time_without_a_quorum_does_not_make_a_node_lost() {
        let broker = testing::run(testing::start(&Disk::new(), 1_800_000_000_000)).await;
        let (hosts, mut state) = (Hosts::default(), MaintenanceState::default());
        let mut cluster = ClusterDescription::clone(&broker.overview());
        let mut owner = cluster.nodes[0].clone();
        owner.node.0 += 1;
        owner.unreachable_since_ms = Some(cluster.time_ms - 60_000);
        state.owned.insert(owner.node.0, [("connection".to_owned(), 7)].into());
        cluster.nodes.push(owner);
        cluster.shards[0].leader = Some(cluster.observer);
        for (has_quorum, passes) in [(false, 60), (true, 5), (false, 1), (true, 10)] {
            cluster.shards[0].has_quorum = has_quorum;
            for _ in 0..passes {
                assert!(hosts.orphans(&mut state, &cluster).is_empty(), "the owner may reconnect");
            }
        }
        assert_eq!(hosts.orphans(&mut state, &cluster), [7]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_changed_queues_are_read_and_orphans_are_found() {
        let broker = testing::run(testing::start(&Disk::new(), 1_800_000_000_000)).await;
        let (hosts, session) = (Hosts::default(), system_session(&broker));
        let connect = async |name: &str| {
            let host = hosts.connect(&broker, session.clone(), "/").unwrap();
            let name = name.to_owned();
            let declare = DeclareQueue { name, exclusive: true, ..DeclareQueue::default() };
            Box::pin(host.declare_queue(declare)).await.unwrap();
            host
        };
        let _idle = [connect("a").await, connect("b").await, connect("c").await];
        let mut state = MaintenanceState::default();
        assert_eq!(hosts.scan(&broker, &session, &mut state).unwrap(), 3);
        assert!(hosts.orphans(&mut state, &broker.overview()).is_empty());
        assert!(hosts.0.unchecked.lock().is_empty());

        state.version = Some(session.catalog_version());
        let temporary = connect("temporary").await;
        assert_eq!(hosts.scan(&broker, &session, &mut state).unwrap(), 1);
        assert!(hosts.orphans(&mut state, &broker.overview()).is_empty());
        drop(temporary);
        assert_eq!(hosts.orphans(&mut state, &broker.overview()).len(), 1);
        for _ in 0..2 {
            Box::pin(hosts.run_pass(&broker, &session, &mut state)).await.unwrap();
        }
        assert_eq!((state.owners.len(), hosts.0.unchecked.lock().len()), (3, 0));
    }
}
