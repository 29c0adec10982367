//! Judges how well this node can lead and serve, relative to the other nodes.
//!
//! Each node judges only itself, from its own measurements and those in the others' status reports,
//! and publishes the result in its own report. The judgment has two degrees:
//!
//! - A node whose [`Rank`] is worse than another voter's hands over its leaderships, and keeps its
//!   clients.
//! - An isolated node also sends its clients to other nodes.

mod demotion;
mod evidence;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use kontiki_proto::node::{Fitness, fitness};
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use self::demotion::Demotion;
use self::evidence::{Evidence, REPORT_TTL_MS};
use crate::Cluster;

/// The longest interval between two judgments.
const INTERVAL_MAX: Duration = Duration::from_millis(500);
/// A link is full, not faulty, if entries wait for it although it carries this many bytes a second.
const FULL_LINK_RATE: f64 = 128_000.0;
/// The time for which a full link still shows in the measured delays.
const FULL_LINK_TTL: Duration = Duration::from_secs(25);
/// The time for which it must carry that rate, so that one large entry does not count.
const FULL_LINK_MIN: Duration = Duration::from_secs(1);
/// Both ends of a cut link are demoted if it has no relay after this time and a few round trips.
const RELAY_TIMEOUT: Duration = Duration::from_millis(2_500);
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
    /// It has working links to no majority of the nodes.
    InMinority,
    /// It is stopping, is silent, or has a stalled disk.
    Unavailable,
}

/// This node's judgment, and the other nodes' last reports.
#[derive(Default)]
pub(crate) struct Judgment(Mutex<State>);

#[derive(Default)]
struct State {
    own: Fitness,
    /// Each report with the time of its request. Unlike the survey, this keeps the last report of
    /// an unreachable node.
    peers: BTreeMap<NodeId, (Instant, Fitness)>,
    /// The minority that has been slow for the longest time.
    slow_nodes: Vec<NodeId>,
    /// The demoted ends of relayed links, and the peers that this node reaches through a relay.
    relayed_nodes: Vec<u32>,
    /// The nodes to which this one has no working link, although it may still be connected.
    lost_nodes: Vec<u32>,
    is_isolated: bool,
}

/// The history that one judgment passes to the next.
#[derive(Default)]
struct History {
    demotion: Demotion,
    /// The time for which the link to each of these nodes has been cut.
    cuts: BTreeMap<u32, Duration>,
    isolation: Duration,
    delayed_bytes: u64,
    /// The time for which the links have been full.
    full_link: Duration,
    full_link_at: Option<Instant>,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Cluster {
    fn judgment(&self) -> MutexGuard<'_, State> {
        self.0.judgment.0.lock().expect("nothing panics under this lock")
    }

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
        Fitness { links, sync_ms, ..self.judgment().own.clone() }
    }

    /// Records that this node is stopping, so that it keeps no leadership and is given none.
    pub(crate) fn set_stopping(&self) {
        self.judgment().own.stopping = true;
    }

    /// Returns the slow nodes that give up their leaderships, and whether this node is isolated.
    pub(crate) fn demotions(&self) -> (Vec<NodeId>, bool) {
        let state = self.judgment();
        (state.slow_nodes.clone(), state.is_isolated)
    }

    /// Returns a node's fitness to lead.
    pub(crate) fn rank(&self, node: NodeId) -> Rank {
        let is_available = self.0.raft.reachable(node) && !self.is_known_stalled(node);
        let is_low = self.may_be_low(node);
        let state = self.judgment();
        let peer = state.peers.get(&node).filter(|(at, _)| millis(at.elapsed()) < REPORT_TTL_MS);
        let report = if node == self.0.node { Some(&state.own) } else { peer.map(|(_, it)| it) };
        let is_available = is_available && !state.lost_nodes.contains(&node.0);
        match report.filter(|report| is_available && !report.stopping) {
            None => Rank::Unavailable,
            Some(report) if report.in_minority => Rank::InMinority,
            Some(_) if is_low => Rank::LowDisk,
            Some(report) if !report.cut_nodes.is_empty() => {
                Rank::PartlyConnected(report.cut_nodes.len())
            }
            Some(_) if state.slow_nodes.contains(&node) => Rank::Slow,
            Some(_) if state.relayed_nodes.contains(&node.0) => Rank::Relayed,
            Some(_) => Rank::Fit,
        }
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
        let mut peers = self.judgment().peers.clone();
        peers.extend(self.0.health.survey.fitness_reports());
        peers.retain(|node, _| *node != self.0.node && members.contains_key(node));
        let aged =
            peers.iter().map(|(node, (at, report))| (node.0, (millis(at.elapsed()), report)));
        let evidence = Evidence {
            node: self.0.node.0,
            members: members.keys().map(|node| node.0).collect(),
            own: &own,
            peers: aged.collect(),
            round_trip_max_ms: millis(raft.round_trips(1)),
        };
        let in_minority = evidence.is_in_minority();
        let cut_nodes = self.relay_cut_links(history, &evidence, elapsed);
        if !in_minority && !mutant::is(Mutant::LeadWhileSlow) {
            self.judge_speed(history, &evidence, elapsed);
        }
        let is_isolated =
            self.judge_isolation(history, in_minority && evidence.others_have_quorum(), elapsed);
        let slowness = history.demotion.slowness();
        let slow_nodes = evidence.slow_nodes(slowness);
        let mut relayed_nodes = evidence.relayed_nodes(&slow_nodes);
        // Handing over to the other end would leave as much to relay.
        relayed_nodes.extend(own.links.iter().filter(|link| link.relayed).map(|link| link.node));
        let slow_nodes = slow_nodes.into_iter().map(NodeId).collect();
        let (lost_nodes, mut state) = (evidence.lost_nodes(), self.judgment());
        let stopping = state.own.stopping;
        let own = Fitness { cut_nodes, slowness, in_minority, stopping, ..Fitness::default() };
        *state = State { own, peers, slow_nodes, relayed_nodes, lost_nodes, is_isolated };
    }

    /// Asks for a relay for each cut link, and returns the far ends of those that got none in time.
    fn relay_cut_links(
        &self,
        history: &mut History,
        evidence: &Evidence<'_>,
        elapsed: Duration,
    ) -> Vec<u32> {
        let cut = evidence.cut_nodes().into_iter();
        let cut = cut.filter(|_| !mutant::is(Mutant::LeadWhilePartlyCut));
        let age = |node| history.cuts.get(&node).map_or(Duration::ZERO, |age| *age + elapsed);
        history.cuts = cut.map(|node| (node, age(node))).collect();
        // One observation may stem from a link that is being reopened, or from a pause.
        for (node, _) in history.cuts.iter().filter(|(_, age)| !age.is_zero()) {
            if let Some(relay) = evidence.relay_to(*node) {
                self.0.raft.request_relay(NodeId(*node), NodeId(relay));
            }
        }
        let timeout = RELAY_TIMEOUT + self.0.raft.round_trips(6);
        // A cut that only the other end sees also ends here only with its next report.
        let report_interval = self.0.options.check_interval() * 2;
        let delay =
            |node| if evidence.is_direct_to(node) { report_interval } else { Duration::ZERO };
        let overdue = history.cuts.iter().filter(|(node, age)| **age >= timeout + delay(**node));
        overdue.map(|(node, _)| *node).collect()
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

    /// Decides whether this node sends its clients elsewhere.
    fn judge_isolation(&self, history: &mut History, is_cut_off: bool, elapsed: Duration) -> bool {
        let raft = &self.0.raft;
        let is_useless = is_cut_off
            && !self.0.shards.catalog.is_current()
            && !raft.shards().iter().any(|shard| shard.status().has_quorum);
        let was_isolated = self.judgment().is_isolated;
        // A node that lacks CPU time cannot tell silent peers from responses that it has not read.
        let is_certain = is_useless && raft.scheduling_delay() < INTERVAL_MAX / 2;
        history.isolation = if is_certain { history.isolation + elapsed } else { Duration::ZERO };
        // The patience grows with recent delays, so a slow node waits longer.
        let is_isolated = is_useless && (was_isolated || history.isolation >= raft.patience());
        self.0.shards.set_isolated(is_isolated);
        is_isolated
    }
}
