//! Judges how well this node can lead and serve, relative to the other nodes.
//!
//! Each node judges only itself, from its own measurements and those in the others' status reports,
//! and publishes the result in its own report. The judgment has two degrees:
//!
//! - A node whose [`Rank`] is worse than another voter's hands over its leaderships, and keeps its
//!   clients.
//! - An isolated node also sends its clients to other nodes; a partly isolated one only AMQP's.
//!
//! This module measures and acts. `evidence` compares the measurements, and `verdict` decides.

mod demotion;
mod evidence;
#[cfg(test)]
pub(crate) mod tests;
mod verdict;

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_proto::node::{Fitness, fitness};
use kontiki_raft::Shard;
use kontiki_shards::Isolation;
use kontiki_state::catalog::Catalog;
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

use self::demotion::Demotion;
pub(crate) use self::evidence::is_silent;
use self::evidence::{Evidence, REPORT_TTL_MS};
use self::verdict::{Conditions, Verdict};
use crate::Cluster;

/// The longest interval between two judgments.
const INTERVAL_MAX: Duration = Duration::from_millis(500);
/// A link is full, not faulty, if entries wait for it although it carries this many bytes a second.
const FULL_LINK_RATE: f64 = 128_000.0;
/// The time for which a full link still shows in the measured delays.
const FULL_LINK_TTL: Duration = Duration::from_secs(25);
/// The time for which it must carry that rate, so that one large entry does not count.
const FULL_LINK_MIN: Duration = Duration::from_secs(1);
/// The interval at which an idle node with a slow disk tests whether the disk has recovered.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A node's fitness to lead, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Fit,
    /// It is the end of a relayed link that gives up its leaderships.
    Relayed,
    /// Its disk or network is much slower than that of most nodes. Only a minority has this rank or
    /// the previous one.
    Slow,
    /// It has no working link, and no relay, to this number of nodes that the others reach.
    PartlyConnected(usize),
    LowDisk,
    /// It has working links to no quorum of the catalog's voters.
    InMinority,
    /// It is stopping, is silent, or has a stalled disk.
    Unavailable,
}

/// This node's judgment, and the other nodes' last reports.
#[derive(Default)]
pub(crate) struct Judgment(Mutex<State>);

#[derive(Default)]
struct State {
    verdict: Verdict,
    /// Each report with the time of its request. Unlike the survey, this keeps the last report of
    /// an unreachable node.
    peers: BTreeMap<NodeId, (Instant, Fitness)>,
}

/// The measurements of speed that one judgment passes to the next.
#[derive(Default)]
struct History {
    demotion: Demotion,
    delayed_bytes: u64,
    /// The time for which the links have been full.
    full_link: Duration,
    full_link_at: Option<Instant>,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the nodes of the catalog's voters.
fn catalog_voters(catalog: &Catalog) -> Option<Vec<u32>> {
    let placement = catalog.placement(ShardId::CATALOG)?;
    Some(placement.voters.iter().map(|voter| voter.node().0).collect())
}

impl Cluster {
    /// Returns this node's measurements and its last judgment, for its status report.
    pub(crate) fn fitness_report(&self) -> Fitness {
        let links = self.0.raft.link_states().into_iter().map(|link| fitness::Link {
            node: link.node.0,
            silence_ms: millis(link.silence),
            round_trip_ms: link.round_trip.map(millis),
            delay_ms: millis(link.delay),
            closed: link.is_closed,
            relayed: link.is_relayed,
        });
        let (links, sync_ms) = (links.collect(), millis(self.0.raft.last_syncs().0));
        Fitness { links, sync_ms, ..self.0.judgment.0.lock().verdict.own.clone() }
    }

    /// Records that this node is stopping, so that it keeps no leadership and is given none.
    pub(crate) fn set_stopping(&self) {
        self.0.judgment.0.lock().verdict.own.stopping = true;
    }

    /// Returns the slow nodes that give up their leaderships, and this node's isolation.
    pub(crate) fn demotions(&self) -> (Vec<NodeId>, Isolation) {
        let state = self.0.judgment.0.lock();
        (state.verdict.slow_nodes.iter().copied().map(NodeId).collect(), state.verdict.isolation)
    }

    /// Returns a node's fitness to lead.
    pub(crate) fn rank(&self, node: NodeId) -> Rank {
        let is_available = self.0.raft.reachable(node) && !self.is_known_stalled(node);
        let is_low = self.may_be_low(node);
        let state = self.0.judgment.0.lock();
        let peer = state.peers.get(&node).filter(|(at, _)| millis(at.elapsed()) < REPORT_TTL_MS);
        let verdict = &state.verdict;
        let report = if node == self.0.node { Some(&verdict.own) } else { peer.map(|(_, it)| it) };
        let report = report.filter(|_| is_available);
        report.map_or(Rank::Unavailable, |report| verdict.rank(node.0, report, is_low))
    }

    /// Judges this node periodically, and hands over its leaderships while it is unfit. This has
    /// its own task, because the other periodic checks can wait for an unreachable node.
    pub(crate) async fn watch_fitness(self) {
        let interval = self.0.options.check_interval().min(INTERVAL_MAX);
        let (mut history, mut handover_at) = (History::default(), Instant::now());
        loop {
            tokio::time::sleep(interval).await;
            // A pause of this process counts as one interval, because it says nothing about others.
            self.judge(&mut history, interval);
            if Instant::now() >= handover_at && self.hand_over_leaderships().await {
                handover_at = Instant::now() + self.0.options.check_interval();
            }
        }
    }

    fn judge(&self, history: &mut History, elapsed: Duration) {
        let (raft, members, own) = (&self.0.raft, self.known_nodes(), self.fitness_report());
        let mut peers = self.0.judgment.0.lock().peers.clone();
        peers.extend(self.0.health.survey.fitness_reports());
        peers.retain(|node, _| *node != self.0.node && members.contains_key(node));
        let aged =
            peers.iter().map(|(node, (at, report))| (node.0, (millis(at.elapsed()), report)));
        let members = Vec::from_iter(members.keys().map(|node| node.0));
        let evidence = Evidence {
            node: self.0.node.0,
            members: members.iter().copied().collect(),
            // A node that has not received the catalog yet knows only the members.
            catalog_voters: self.with_catalog(catalog_voters).unwrap_or(members),
            own: &own,
            peers: aged.collect(),
            round_trip_max_ms: millis(raft.round_trips(1)),
        };
        if !evidence.is_in_minority() && !mutant::is(Mutant::LeadWhileSlow) {
            self.judge_speed(history, &evidence, elapsed);
        }
        let has_data_quorum = |it: &Shard| it.id() != ShardId::CATALOG && it.status().has_quorum;
        let conditions = Conditions {
            elapsed,
            report_interval: self.0.options.check_interval() * 2,
            patience: raft.patience(),
            slowness: history.demotion.slowness(),
            has_catalog_lease: self.0.shards.catalog.is_current(),
            // Only a node in the minority needs this.
            leads_data_quorum: evidence.is_in_minority()
                && raft.shards().iter().any(has_data_quorum),
            has_logins: self.0.has_logins,
            lacks_cpu: raft.scheduling_delay() >= INTERVAL_MAX / 2,
        };
        let mut state = self.0.judgment.0.lock();
        let verdict = state.verdict.next(&evidence, &conditions);
        let (relays, isolation) = (verdict.relays.clone(), verdict.isolation);
        *state = State { verdict, peers };
        drop(state);
        for (node, relay) in relays {
            raft.request_relay(NodeId(node), NodeId(relay));
        }
        self.0.shards.set_isolation(isolation);
    }

    fn judge_speed(&self, history: &mut History, evidence: &Evidence<'_>, elapsed: Duration) {
        let (raft, is_slow) = (&self.0.raft, history.demotion.slowness().is_some());
        let bytes = raft.delayed_bytes();
        let sent = bytes - std::mem::replace(&mut history.delayed_bytes, bytes);
        let is_busy = sent as f64 >= FULL_LINK_RATE * elapsed.as_secs_f64();
        history.full_link = if is_busy { history.full_link + elapsed } else { Duration::ZERO };
        // Delays from the node's own load would follow the leaderships to the next node.
        let cpu_ms = millis(raft.scheduling_delay());
        let network = evidence.slow_network(cpu_ms, is_slow);
        if network.is_some() && history.full_link >= FULL_LINK_MIN {
            history.full_link_at = Some(Instant::now());
        }
        let is_full = history.full_link_at.is_some_and(|at| at.elapsed() < FULL_LINK_TTL);
        let disk = evidence.slow_disk(cpu_ms, is_slow);
        if disk.is_some() && raft.last_syncs().1 >= PROBE_INTERVAL {
            raft.probe_disk();
        }
        let measured = disk.or(network.filter(|_| !is_full));
        let hold = Duration::from_millis(self.0.options.leader_return_ms);
        history.demotion.record(measured, elapsed, hold, raft.time_ms());
    }
}
