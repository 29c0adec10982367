//! Finishes what a crash has left undone: deletes exclusive queues whose connection is gone, and
//! applies policies. Queues are read again only after the catalog has changed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::cluster::ClusterDescription;
use kontiki_broker::{Broker, Component, Parameter, Session, host};
use tokio::time::Instant;

use super::host::system_session;
use super::hosts::lock;
use super::{Hosts, Queue, Refusal, VirtualHost};

/// The shortest pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause grows with the time that reading took, so that many queues cost little of a core.
const PAUSE_FACTOR: u32 = 50;
/// Rounds for which a change of policies is left to the request that made it.
const GRACE_ROUNDS: u8 = 3;
/// The connections of a node count as lost when it has been unreachable for so long.
const NODE_LOST_MS: i64 = 10_000;

#[derive(Default)]
struct Seen {
    /// The version of the catalog that was read.
    version: u64,
    /// The version at which all policies were in force.
    applied: u64,
    /// Each virtual host with its exclusive queues.
    hosts: Vec<(VirtualHost, Vec<Queue>)>,
    reading_took: Duration,
    policies: [Vec<Arc<Parameter>>; 2],
    /// Rounds until they are applied here.
    grace: u8,
}

impl Hosts {
    /// Does the upkeep. Never ends.
    pub async fn run(&self, broker: &Broker) {
        let _alone = self.0.upkeep.lock().await;
        let (session, mut seen) = (system_session(broker), Seen::default());
        loop {
            let took = std::mem::take(&mut seen.reading_took);
            tokio::time::sleep(PAUSE + took * PAUSE_FACTOR).await;
            if let Err(refusal) = Box::pin(self.round(broker, &session, &mut seen)).await {
                tracing::debug!(%refusal, "the upkeep of virtual hosts is repeated");
            }
        }
    }

    async fn round(
        &self,
        broker: &Broker,
        session: &Session,
        seen: &mut Seen,
    ) -> Result<(), Refusal> {
        let version = session.catalog_version();
        if version != seen.version {
            let begun = Instant::now();
            seen.hosts = self.read(broker, session)?;
            (seen.version, seen.reading_took) = (version, begun.elapsed());
            let policies = [Component::Policy, Component::OperatorPolicy]
                .map(|it| session.parameters(it, None));
            if policies != seen.policies {
                (seen.policies, seen.grace) = (policies, GRACE_ROUNDS);
            }
        }
        let cluster = broker.overview();
        for (host, queues) in &seen.hosts {
            for queue in queues {
                if self.is_orphan(queue, &cluster) {
                    host.discard(queue).await;
                }
            }
        }
        if seen.grace > 0 {
            seen.grace -= 1;
        } else if leads_catalog(&cluster) && seen.applied != version {
            // A former leader must not bring back policies that have been replaced.
            session.catalog_barrier().await?;
            let mut applied = Ok(());
            for (host, _) in &seen.hosts {
                applied = applied.and(host.apply_policies().await);
            }
            applied?;
            seen.applied = version;
        }
        Ok(())
    }

    fn read(
        &self,
        broker: &Broker,
        session: &Session,
    ) -> Result<Vec<(VirtualHost, Vec<Queue>)>, Refusal> {
        let rows = session.parameters(Component::Host, None);
        let names: BTreeSet<&str> =
            rows.iter().map(|row| &*row.key.host).chain([host::DEFAULT]).collect();
        if lock(&self.0.connections).values().any(|name| !names.contains(&**name)) {
            self.0.deletions.send_replace(());
        }
        let read = |name| {
            let host = VirtualHost::open(broker, session.clone(), name)?;
            let mut queues = host.queues()?;
            queues.retain(|queue| queue.exclusive);
            queues.shrink_to_fit();
            Ok((host, queues))
        };
        names.into_iter().map(read).collect()
    }

    fn is_orphan(&self, queue: &Queue, cluster: &ClusterDescription) -> bool {
        let Some((node, connection)) = &queue.declaration.owner else { return false };
        if *node == cluster.answered_by.0 {
            return !lock(&self.0.connections).contains_key(connection);
        }
        // A node that is cut off sees all others as lost. The catalog's leader isn't cut off.
        leads_catalog(cluster)
            && cluster.nodes.iter().find(|known| known.node.0 == *node).is_none_or(|known| {
                let since_ms = known.unreachable_since_ms;
                known.is_removed()
                    || since_ms.is_some_and(|ms| cluster.time_ms - ms >= NODE_LOST_MS)
            })
    }
}

fn leads_catalog(cluster: &ClusterDescription) -> bool {
    let catalog = cluster.shards.iter().find(|shard| shard.shard.0 == 0);
    catalog.is_some_and(|shard| shard.has_quorum && shard.leader == Some(cluster.answered_by))
}
