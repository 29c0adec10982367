//! A sample of all nodes' activity reports, and the throughput between two samples.

mod change;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::NameFilter;
use kontiki_base::discards::Reason;
use kontiki_proto::node::activity_part::{Discard, Group, Partition, Queue, Reader};
use kontiki_proto::node::{ActivityPart, ActivityRequest};
use kontiki_queues::counts::from_report;
use kontiki_queues::{BreakerState, Outcomes};
use kontiki_state::catalog::NodeState;
use kontiki_state::partition::RemovedTombstones;
use kontiki_storage::id::NodeId;
use kontiki_transactions::inspection::Oldest;
use tokio::time::Instant;

pub(super) use self::change::Change;
use super::missed::Expired;
use super::{QueueStats, Throughput, groups, stream_report};
use crate::state::Monitoring;

/// Timeout for a peer's whole report. With many queues, a report takes a few hundred ms.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for each message of a peer's report.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// One node's activity report.
#[derive(Debug, Default)]
struct NodeReport {
    /// Records and bytes in, records and bytes out, by topic.
    traffic: HashMap<u64, [u64; 4]>,
    /// Partition count, records and bytes, by topic.
    stored: HashMap<u64, (u32, u64, u64)>,
    /// Counters and stored bytes, by queue.
    queues: HashMap<u64, (Queue, u64)>,
    /// Lag in records and the timestamp of the oldest unacknowledged record, by subscription.
    lag: HashMap<u64, (u64, i64)>,
    attached: HashSet<String>,
    /// Number of records and high watermark, by partition id.
    sizes: HashMap<u64, (u64, u64)>,
    /// Ids of the partitions in which not every offset has a record.
    sparse: HashSet<u64>,
    /// The partitions in which something has expired, by id.
    expired: HashMap<u64, Expired>,
    readers: Vec<Reader>,
    discards: Vec<Discard>,
    groups: Vec<Group>,
    /// Shards whose groups are all in `groups`.
    group_shards: Vec<u32>,
    has_transactions: bool,
    busy: Duration,
}

/// The activity reports of all nodes at one point in time.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) transactions: Oldest,
    reports: BTreeMap<u32, NodeReport>,
    /// Nodes that did not respond.
    pub(super) unresponsive: Vec<u32>,
    /// The unread records of groups in sparse partitions, by partition id and position.
    pub(super) backlogs: HashMap<(u64, u64), u64>,
    /// The most CPU time that any node spent building its report, plus that for `backlogs`.
    pub(super) busy: Duration,
}

impl NodeReport {
    fn add(&mut self, part: ActivityPart) {
        for one in part.traffic {
            let counts = [one.records_in, one.bytes_in, one.records_out, one.bytes_out];
            self.traffic.insert(one.topic, counts);
        }
        for one in part.partitions {
            if one.expired_to > 0 || one.tombstones > 0 {
                let (count, end, time_ms) = (one.tombstones, one.tombstones_end, one.tombstones_ms);
                let tombstones = RemovedTombstones { count, end, time_ms };
                let expired = Expired { end: one.expired_to, time_ms: one.expired_ms, tombstones };
                self.expired.insert(one.id, expired);
            }
            let Partition { topic, records, bytes, queue, id, end_offset, is_sparse, .. } = one;
            self.sparse.extend(is_sparse.then_some(id));
            if let Some(end) = end_offset {
                self.sizes.insert(id, (records, end));
            }
            if let Some(queue) = queue {
                self.queues.insert(topic, (queue, bytes));
                continue;
            }
            let stored = self.stored.entry(topic).or_default();
            *stored = (stored.0 + 1, stored.1 + records, stored.2 + bytes);
        }
        let lag = part.subscriptions.into_iter();
        self.lag.extend(lag.map(|one| (one.subscription, (one.records, one.oldest_ms))));
        self.attached.extend(part.attached);
        self.discards.extend(part.discards);
        self.groups.extend(part.groups);
        self.readers.extend(part.readers);
        self.has_transactions |= part.has_transactions;
        self.group_shards.extend(part.group_shards);
        self.busy += Duration::from_micros(part.busy_us.into());
    }
}

impl Sample {
    /// Returns a sample without reports.
    pub(super) fn empty() -> Self {
        Self::from_reports(Instant::now(), Vec::new())
    }

    /// Collects the reports of all nodes.
    pub(super) async fn collect(monitoring: &Arc<Monitoring>) -> Self {
        let at = Instant::now();
        let nodes: Vec<NodeId> = monitoring.node.catalog.read(|catalog| {
            let members = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            members.map(|node| node.spec.node).collect()
        });
        let pending = nodes.into_iter().map(|node| async move {
            if node == monitoring.node.id {
                return (node.0, local_report(monitoring).await, true);
            }
            let mut report = NodeReport::default();
            let fetched =
                tokio::time::timeout(REPORT_TIMEOUT, fetch_report(monitoring, node, &mut report));
            let is_complete = fetched.await.is_ok_and(|done| done.is_some());
            (node.0, report, is_complete)
        });
        let mut sample = Self::from_reports(at, join_all(pending).await);
        Box::pin(groups::count_backlogs(monitoring, &mut sample)).await;
        if sample.reports.values().any(|report| report.has_transactions) {
            let oldest = monitoring.transactions.oldest(&NameFilter::all()).await;
            sample.transactions = oldest.unwrap_or_default();
        }
        sample
    }

    /// Builds a sample from each node's id, its report, and whether that is complete.
    fn from_reports(at: Instant, all: Vec<(u32, NodeReport, bool)>) -> Self {
        // A report that timed out counts too, so that its node is asked less often.
        let busy = all.iter().map(|(_, report, _)| report.busy).max().unwrap_or_default();
        let (mut reports, mut unresponsive) = (BTreeMap::new(), Vec::new());
        for (node, report, is_complete) in all {
            if is_complete {
                reports.insert(node, report);
            } else {
                unresponsive.push(node);
            }
        }
        Self {
            at,
            transactions: Oldest::default(),
            reports,
            unresponsive,
            backlogs: HashMap::new(),
            busy,
        }
    }

    /// Returns the throughput since the sample `before`, by topic.
    pub(super) fn flows(&self, before: Option<&Self>) -> HashMap<u64, Throughput> {
        let mut flows: HashMap<u64, Throughput> = HashMap::new();
        let Some(before) = before else { return flows };
        let seconds = self.at.saturating_duration_since(before.at).as_secs_f64().max(0.001);
        for (node, report) in &self.reports {
            // A node that is missing from the earlier sample has no baseline for its counters.
            let Some(earlier) = before.reports.get(node) else { continue };
            for (topic, now) in &report.traffic {
                let earlier = earlier.traffic.get(topic).copied().unwrap_or_default();
                // Counters start from 0 again after a node restarts.
                let since = |at: usize| now[at].checked_sub(earlier[at]).unwrap_or(now[at]) as f64;
                let flow = flows.entry(*topic).or_default();
                flow.records_in += since(0) / seconds;
                flow.bytes_in += since(1) / seconds;
                flow.records_out += since(2) / seconds;
                flow.bytes_out += since(3) / seconds;
            }
        }
        for report in self.reports.values() {
            for (queue, (now, _)) in &report.queues {
                let Some((earlier, _)) = before.queue(*queue) else { continue };
                let flow = flows.entry(*queue).or_default();
                flow.records_in = now.stored.saturating_sub(earlier.stored) as f64 / seconds;
                // The `delivered` counter can decrease: a delivery that never reached its consumer
                // is subtracted again.
                flow.records_out = now.delivered.saturating_sub(earlier.delivered) as f64 / seconds;
            }
        }
        flows
    }

    /// Returns a topic's stored records and bytes, if all of its `partitions` were reported.
    pub(super) fn stored(&self, topic: u64, partitions: u32) -> Option<(u64, u64)> {
        let all = self.reports.values().filter_map(|report| report.stored.get(&topic));
        let sum = all.fold((0, 0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1, sum.2 + one.2));
        (sum.0 >= partitions).then_some((sum.1, sum.2))
    }

    /// Returns the most recent report on a queue. After a leader change, two nodes may report on
    /// it.
    fn queue(&self, queue: u64) -> Option<&(Queue, u64)> {
        let all = self.reports.values().filter_map(|report| report.queues.get(&queue));
        all.max_by_key(|(queue, _)| queue.stored + queue.delivered)
    }

    /// Whether a node reported on a queue.
    pub(super) fn has_queue(&self, queue: u64) -> bool {
        self.queue(queue).is_some()
    }

    /// Returns a queue's message and consumer counts. Transfers are stuck if none has completed
    /// since the sample `before`.
    pub(super) fn queue_stats(&self, queue: u64, before: Option<&Self>) -> Option<QueueStats> {
        let earlier = before.and_then(|before| before.queue(queue));
        let (queue, bytes) = self.queue(queue)?;
        let is_stalled = earlier.is_some_and(|(it, _)| it.moving > 0 && it.moved == queue.moved);
        Some(QueueStats {
            counts: from_report(queue),
            stuck: if is_stalled { queue.moving } else { queue.parked },
            bytes: *bytes,
            oldest_ms: (queue.oldest_ms > 0).then_some(queue.oldest_ms),
            breaker: BreakerState::from_number(u8::try_from(queue.breaker).unwrap_or(0)),
        })
    }

    /// Returns the outcomes of a queue's recent deliveries.
    pub(super) fn outcomes(&self, queue: u64) -> Outcomes {
        self.queue(queue).and_then(|(queue, _)| queue.progress.clone()).unwrap_or_default()
    }

    /// Returns a subscription's lag in records, and the timestamp of the oldest of them.
    pub(super) fn lag(&self, subscription: u64) -> Option<(u64, Option<i64>)> {
        let all = self.reports.values().filter_map(|report| report.lag.get(&subscription));
        all.fold(None, |sum, (records, oldest_ms)| {
            let (before, oldest) = sum.unwrap_or((0, None));
            let here = Some(*oldest_ms).filter(|oldest| *oldest > 0);
            Some((before + records, oldest.into_iter().chain(here).min()))
        })
    }

    /// Returns a partition's number of records and high watermark. After a leader change, two nodes
    /// may report on it.
    pub(super) fn size(&self, partition: u64) -> Option<(u64, u64)> {
        let all = self.reports.values().filter_map(|report| report.sizes.get(&partition));
        all.max_by_key(|(records, end)| (*end, end.saturating_sub(*records))).copied()
    }

    /// Returns what has expired in a partition.
    pub(super) fn expired(&self, partition: u64) -> Expired {
        let all = self.reports.values().filter_map(|it| it.expired.get(&partition));
        all.max_by_key(|it| (it.end, it.tombstones.end)).copied().unwrap_or_default()
    }

    /// Returns the client connections that read records or use groups.
    pub(super) fn readers(&self) -> impl Iterator<Item = &Reader> {
        self.reports.values().flat_map(|report| &report.readers)
    }

    /// Whether [`readers`](Self::readers) covers every node that clients are likely to reach.
    pub(super) fn has_all_readers(&self, monitoring: &Monitoring) -> bool {
        !self.unresponsive.iter().any(|node| monitoring.node.raft.reachable(NodeId(*node)))
    }

    /// Returns the recent discards of all nodes, by reason and object.
    pub(super) fn discards(&self) -> BTreeMap<(Reason, String), u64> {
        let mut all = BTreeMap::new();
        for Discard { reason, name, count } in self.reports.values().flat_map(|it| &it.discards) {
            // A later release may have more reasons.
            if let Some(reason) = Reason::ALL.into_iter().find(|it| it.name() == reason) {
                *all.entry((reason, name.clone())).or_default() += count;
            }
        }
        all
    }

    /// Returns the ids of the partitions in which not every offset has a record.
    pub(super) fn sparse_partitions(&self) -> HashSet<u64> {
        self.reports.values().flat_map(|report| &report.sparse).copied().collect()
    }

    /// Whether a partition is one of [`sparse_partitions`](Self::sparse_partitions).
    pub(super) fn is_sparse(&self, partition: u64) -> bool {
        self.reports.values().any(|report| report.sparse.contains(&partition))
    }

    /// Returns the reported consumer groups, sorted by name and without duplicates.
    pub(super) fn groups(&self) -> impl Iterator<Item = &Group> {
        let all = self.reports.values().flat_map(|report| &report.groups);
        let by_name: BTreeMap<&str, &Group> = all.map(|one| (one.group.as_str(), one)).collect();
        by_name.into_values()
    }

    /// Whether a node reported all consumer groups of a shard.
    pub(super) fn has_groups_of(&self, shard: u32) -> bool {
        self.reports.values().any(|report| report.group_shards.contains(&shard))
    }

    /// The node that the consumer of a subscription is connected to.
    pub(super) fn attached(&self, subscription: &str) -> Option<u32> {
        self.reports
            .iter()
            .find(|(_, it)| it.attached.contains(subscription))
            .map(|(node, _)| *node)
    }
}

async fn local_report(monitoring: &Arc<Monitoring>) -> NodeReport {
    let (mut report, mut parts) = (NodeReport::default(), stream_report(monitoring));
    while let Some(part) = parts.recv().await {
        report.add(part);
    }
    report
}

/// Fills `report` from a peer. `None` if the peer is unreachable or too old to support the request.
async fn fetch_report(
    monitoring: &Monitoring,
    node: NodeId,
    report: &mut NodeReport,
) -> Option<()> {
    if !monitoring.node.raft.reachable(node) {
        return None;
    }
    let mut client = monitoring.node.router.peer(node)?;
    let pending = tokio::time::timeout(IDLE_TIMEOUT, client.activity(ActivityRequest::default()))
        .await
        .ok()?;
    let mut parts = pending.ok()?.into_inner();
    while let Some(part) = tokio::time::timeout(IDLE_TIMEOUT, parts.message()).await.ok()?.ok()? {
        report.add(part);
    }
    Some(())
}

#[cfg(test)]
mod tests;
