//! Whether the cluster is well, as this node sees it: one description for readiness, the log,
//! metrics, `kontiki cluster` and the page.
//!
//! Nothing is taken from what a replica believes: one that follows goes on believing in a leader
//! that is gone as long as there is no quorum for another. Each node says what its own replicas do,
//! and a leader says whether it hears of a quorum.
//!
//! * `survey`: what the others say, and since when they can't be reached
//! * `leaders`: who leads, by that
//! * `problems`: what is wrong and what to do about it
//! * `gate`: when this node is ready
//! * `told`: since when something is wrong, and what the log has been told
//! * `figures`: metrics

mod figures;
mod gate;
mod leaders;
mod problems;
mod survey;
mod told;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kontiki_state::catalog::NodeState;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

pub use self::figures::Figures;
use self::gate::Gate;
pub(crate) use self::leaders::{Leaders, Led};
pub use self::problems::{Problem, ProblemKind, Severity};
pub(crate) use self::survey::{Around, Survey};
use self::told::Told;
use crate::Cluster;
use crate::describe::{ClusterDescription, describe};
use crate::standing::{REMOVED, Standing};

/// What is known, and what it comes to.
pub(crate) struct Health {
    pub(crate) survey: Survey,
    looks: Mutex<Looks>,
    latest: Mutex<Latest>,
}

/// What one look leaves for the next.
struct Looks {
    gate: Gate,
    told: Told,
}

struct Latest {
    description: Arc<ClusterDescription>,
    ready: Result<(), String>,
}

impl Health {
    pub(crate) fn new(node: NodeId) -> Self {
        let description = Arc::new(ClusterDescription::unknown(node));
        let ready = Err("the node has just started".to_owned());
        let now = Instant::now();
        Self {
            survey: Survey::default(),
            looks: Mutex::new(Looks { gate: Gate::new(now), told: Told::default() }),
            latest: Mutex::new(Latest { description, ready }),
        }
    }

    /// The node begins anew, and has to catch up again.
    pub(crate) fn begin_anew(&self) {
        let mut looks = self.looks.lock().expect("nothing panics under this lock");
        looks.gate = Gate::new(Instant::now());
        self.latest().ready = Err("the node joins its cluster again".to_owned());
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().expect("nothing panics under this lock")
    }
}

impl Cluster {
    /// The cluster as this node saw it last, about a second ago. Costs nothing: for whoever asks
    /// often, such as a page that is open.
    #[must_use]
    pub fn latest(&self) -> Arc<ClusterDescription> {
        Arc::clone(&self.0.health.latest().description)
    }

    /// The cluster as it is now: all nodes are asked.
    pub async fn describe(&self) -> ClusterDescription {
        self.ask_others().await;
        Arc::unwrap_or_clone(self.look())
    }

    /// Whether this node can serve clients: its own replicas have caught up since it started, and
    /// the catalog and some of its shards work.
    ///
    /// # Errors
    /// Why not, for people.
    pub fn is_ready(&self) -> Result<(), String> {
        if *self.standing() == Standing::Removed {
            return Err(REMOVED.to_owned());
        }
        if self.cluster_id().is_none() {
            let why = self.0.waits_for.lock().expect("nothing panics under this lock").clone();
            return Err(format!("this node isn't in a cluster yet: {why}"));
        }
        if self.0.raft.shard(ShardId::CATALOG).is_some_and(|catalog| catalog.is_withdrawn()) {
            return Err("the disk of this node is stalled: use another node".to_owned());
        }
        self.0.health.latest().ready.clone()?;
        self.0.shards.catalog.require_current().map_err(|error| error.detail)
    }

    /// Looks at everything, again and again. Ends never.
    pub(crate) async fn watch_health(&self) {
        // A task of its own, because the caller's task also syncs the disk. It ends with the set.
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(self.clone().report_stalls());
        let asks = async {
            loop {
                self.ask_others().await;
                tokio::time::sleep(self.pause() * 2).await;
            }
        };
        let looks = async {
            let mut disk = self.0.raft.watch_disk();
            loop {
                self.look();
                // A node that refuses records says why at once. The sender lives as long as it.
                let _ = tokio::time::timeout(self.pause(), disk.changed()).await;
            }
        };
        tokio::join!(asks, looks);
    }

    /// While somebody may wait for this node, it looks more often.
    fn pause(&self) -> Duration {
        let check = self.0.options.check();
        if self.0.health.latest().ready.is_ok() { check } else { check / 8 }
    }

    fn look(&self) -> Arc<ClusterDescription> {
        let around = self.around();
        let (now, now_ms) = (Instant::now(), self.0.raft.time_ms());
        let clocks = self.0.raft.clock_offsets();
        let round_trips = self.0.raft.measured_round_trips();
        let slow = problems::slow_links(self.0.node, &round_trips, self.0.raft.round_trip_limit());
        let leaders = leaders::leaders(&around.reports);
        let health = &self.0.health;
        let mut looks = health.looks.lock().expect("nothing panics under this lock");
        let Looks { gate, told } = &mut *looks;
        let (description, ready) = self.with_catalog(|catalog| {
            let mut seen = describe(catalog, &around, &leaders, &clocks);
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let newest = nodes.map(|node| node.spec.features.newest.0).min().unwrap_or_default();
            seen.problems = problems::of(&seen, newest);
            seen.problems.extend(slow);
            seen.problems.sort_by_key(|problem| problem.kind);
            seen.time_ms = now_ms;
            for line in told.look(&mut seen.problems, now, now_ms) {
                line.log();
            }
            let served = gate::Served { why: told::summary(&seen.problems, now_ms), seen: &seen };
            let placements: Vec<_> = catalog.placements().collect();
            let ready = gate.look(&placements, &served, &around, &leaders, now);
            (Arc::new(seen), ready)
        });
        *health.latest() = Latest { description: Arc::clone(&description), ready };
        description
    }
}
