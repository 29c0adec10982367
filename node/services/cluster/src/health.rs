//! Cluster health as seen by this node: one description for readiness, the log, metrics, `kontiki
//! cluster` and the console.
//!
//! Followers are not asked who leads, because they keep naming a failed leader until a new one is
//! elected. Instead, each leader reports that it leads, and whether it reaches a quorum.
//!
//! * `survey`: polls the status of other nodes, and tracks unreachable ones
//! * `leaders`: determines each shard's leader from the status reports
//! * `problems`: problem descriptions and advice for operators
//! * `access`: the problems of token issuers and restored users
//! * `halted`: the problems of replicas that have halted after a panic
//! * `damage`: the problems of damaged record batches
//! * `fitness`: the problems of slow and isolated nodes, and of links
//! * `grace`: a running grace period, and one that low disk space has ended
//! * `membership`: the problems of a node that has not joined, or waits for an upgrade
//! * `overload`: the resources of which nodes are short
//! * `placement`: the problems of blocked moves and too few shards
//! * `restore`: the problem of an unfinished restore, and the notice of a standby
//! * `readiness`: decides whether this node is ready
//! * `problem_log`: tracks how long problems last, and logs them
//! * `metrics`: Prometheus metrics

mod access;
mod damage;
mod fitness;
mod grace;
mod halted;
mod leaders;
mod membership;
mod metrics;
mod overload;
mod permissions;
mod placement;
mod problem_log;
mod problems;
mod readiness;
mod restore;
mod survey;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_base::Tasks;
use kontiki_lock::Mutex;
use kontiki_shards::boxed;
use kontiki_state::catalog::NodeState;
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;

pub use self::damage::DamagedBatch;
pub(crate) use self::leaders::{Leaders, Leadership};
pub use self::metrics::HealthMetrics;
pub use self::overload::Resource;
use self::overload::Shortages;
pub use self::permissions::permissions_without_user;
use self::problem_log::ProblemLog;
pub use self::problems::{Problem, ProblemKind, Severity};
use self::readiness::Readiness;
pub(crate) use self::survey::{ClusterView, Reports, Survey};
use crate::Cluster;
use crate::describe::{ClusterDescription, describe};
use crate::member_state::{MemberState, REMOVED};

/// The reasons why this node's last fetches of signing keys failed, and the token issuers of which
/// it has no key.
type IssuerReport = (Vec<String>, Vec<String>);

/// The status reports of all nodes, and the result of the latest health check.
pub(crate) struct Health {
    pub(crate) survey: Survey,
    shortages: Mutex<Shortages>,
    issuers: OnceLock<Box<dyn Fn() -> IssuerReport + Send + Sync>>,
    unenforced_rules: OnceLock<Box<dyn Fn() -> usize + Send + Sync>>,
    checks: Mutex<CheckState>,
    latest: Mutex<CheckResult>,
}

/// State that is carried from one health check to the next.
struct CheckState {
    readiness: Readiness,
    problem_log: ProblemLog,
}

struct CheckResult {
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
            shortages: Mutex::default(),
            issuers: OnceLock::new(),
            unenforced_rules: OnceLock::new(),
            checks: Mutex::new(CheckState {
                readiness: Readiness::new(now),
                problem_log: ProblemLog::default(),
            }),
            latest: Mutex::new(CheckResult { description, ready }),
        }
    }

    /// Marks this node as not ready, because it is rejoining its cluster and must catch up again.
    pub(crate) fn reset(&self) {
        let mut checks = self.checks.lock();
        checks.readiness = Readiness::new(Instant::now());
        self.latest.lock().ready = Err("the node is rejoining its cluster".to_owned());
    }

    fn issuers(&self) -> IssuerReport {
        self.issuers.get().map(|report| report()).unwrap_or_default()
    }
}

impl Cluster {
    /// Sets the function that returns this node's failures to fetch signing keys, and the token
    /// issuers of which it has no key. Only the first call has an effect.
    pub fn report_issuers(&self, report: Box<dyn Fn() -> IssuerReport + Send + Sync>) {
        self.0.health.issuers.get_or_init(|| report);
    }

    /// Sets the function that counts the streams whose `$acl` restricts reads, in the stores that
    /// this node leads. Only the first call has an effect.
    pub fn report_unenforced_rules(&self, report: Box<dyn Fn() -> usize + Send + Sync>) {
        self.0.health.unenforced_rules.get_or_init(|| report);
    }

    /// Returns the cluster's state as of the last health check, about a second ago. It is cached,
    /// so frequent calls are cheap.
    pub fn latest(&self) -> Arc<ClusterDescription> {
        Arc::clone(&self.0.health.latest.lock().description)
    }

    /// Polls all nodes and returns a current description of the cluster.
    #[boxed]
    pub async fn describe(&self) -> ClusterDescription {
        let started = Instant::now();
        self.poll_peers().await;
        let mut description = self.check_health();
        // A node that has lost power stays connected for a while. Its cached report must not make
        // the cluster look healthy, but neither must a slow response make it look unhealthy.
        if description.is_healthy() && !self.silent_since(started).is_empty() {
            self.poll_peers_within(self.0.options.call_timeout()).await;
            description = self.check_health();
        }
        let mut description = Arc::unwrap_or_clone(description);
        if description.is_healthy() {
            let problem = problems::no_response(self.silent_since(started), description.time_ms);
            description.problems.extend(problem);
        }
        // Only requested reports have this advice: in the cached one, it would count as a fault.
        description.problems.extend(placement::too_few_shards(&description));
        description.problems.extend(self.grace_notice());
        description.problems.extend(access::unenforced_rules(&self.view().reports));
        description.problems.extend(self.membership_problem(description.time_ms));
        description.problems.extend(self.upgrade_problem(description.time_ms));
        description.problems.sort_by_key(|problem| problem.kind);
        description
    }

    /// Checks that this node can serve clients. Its replicas must have caught up since it started.
    /// The catalog and at least one of the node's shards must have a leader, or have halted.
    ///
    /// # Errors
    /// The human-readable reason why the node is not ready.
    pub fn is_ready(&self) -> Result<(), String> {
        if self.member_state() == MemberState::Removed {
            return Err(REMOVED.to_owned());
        }
        if self.cluster_id().is_none() {
            let reason = self.0.wait_reason.lock().clone();
            return Err(format!("this node has not joined a cluster yet: {reason}"));
        }
        if self.0.raft.shard(ShardId::CATALOG).is_some_and(|catalog| catalog.is_withdrawn()) {
            return Err("the disk of this node is stalled: use another node".to_owned());
        }
        if let Some(Problem { text, advice, .. }) = self.upgrade_problem(0) {
            return Err(format!("{text}: {advice}"));
        }
        self.0.health.latest.lock().ready.clone()?;
        if self.latest().is_halted(ShardId::CATALOG) {
            return Ok(());
        }
        self.0.shards.catalog.require_lease().map_err(|error| error.detail)
    }

    /// Polls the other nodes and checks health periodically. Never returns.
    pub(crate) async fn watch_health(&self) {
        // Report disk stalls from a separate task, because a stalled disk can block this one. That
        // task ends when `tasks` is dropped.
        let mut tasks = Tasks::<()>::default();
        tasks.spawn("disk stall reports", Box::pin(self.clone().report_stalls()));
        tasks.spawn("fitness", Box::pin(self.clone().watch_fitness()));
        tasks.spawn("replica sizes", Box::pin(self.clone().measure_replicas()));
        let checks = async {
            let mut disk = self.0.raft.watch_disk();
            loop {
                self.measure_shortages();
                self.check_health();
                // Wait for the next health check, but wake up early if disk space runs low.
                let _ = tokio::time::timeout(self.health_interval(), disk.changed()).await;
            }
        };
        tokio::join!(self.keep_polling(), checks, tasks.join_next());
    }

    /// The interval between health checks: shorter while the node is not ready.
    fn health_interval(&self) -> Duration {
        let check = self.0.options.check_interval();
        if self.0.health.latest.lock().ready.is_ok() { check } else { check / 8 }
    }

    fn check_health(&self) -> Arc<ClusterDescription> {
        let view = self.view();
        let (now, now_ms) = (Instant::now(), self.0.raft.time_ms());
        let clocks = self.0.raft.clock_offsets();
        let mut round_trips = self.0.raft.measured_round_trips();
        round_trips.retain(|(peer, _)| !overload::delays_link(&view.reports, [self.0.node, *peer]));
        let slow = problems::slow_links(self.0.node, &round_trips, self.0.raft.round_trip_limit());
        let leaders = leaders::leaders(&view.reports);
        let halted = halted::replicas(&view.reports);
        self.0.shards.router.set_halted(halted.iter().map(|one| (one.shard, one.replica)));
        let mut late = Vec::from_iter(view.unreachable.keys().copied());
        late.retain(|node| self.0.raft.reachable(*node));
        let heard = fitness::heard_nodes(&view.reports);
        let is_current = self.0.shards.catalog.is_current();
        let health = &self.0.health;
        let (issuers, demotions) = (health.issuers(), self.demotions());
        let mut checks = health.checks.lock();
        let CheckState { readiness, problem_log } = &mut *checks;
        let (description, ready) = self.with_catalog(|catalog| {
            let mut seen = describe(catalog, &view, &leaders, &clocks);
            self.0.autopilot.lock().timers.update(catalog, &seen.nodes, now);
            self.count_outages(catalog, &leaders, &view.reports, is_current);
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let newest = nodes.map(|node| node.spec.features.newest.0).min().unwrap_or_default();
            // A starting shard stores nothing, so its missing leader and replicas are no failure.
            let starting: Vec<_> =
                seen.shards.extract_if(.., |shard| catalog.is_starting(shard.shard)).collect();
            seen.problems = problems::find_problems(&seen, newest, &late, &heard);
            fitness::add_problems(&mut seen, &view.reports, demotions);
            let lease = self.0.raft.write_lease();
            seen.problems.extend(fitness::lease_too_short(&seen, &view.reports, lease));
            seen.problems.extend(overload::problems(&view.reports));
            seen.problems.extend(problems::starting_shards(&starting));
            seen.problems.extend(slow.into_iter().chain(restore::unfinished(catalog)));
            seen.problems.extend(grace::ended(catalog, now_ms));
            seen.problems.extend(catalog.fence().map(restore::fenced));
            seen.problems.extend(placement::blocked_moves(&seen));
            seen.problems.extend(problems::not_encrypted(catalog.untrue_encryption_claims()));
            seen.problems.extend(problems::unencrypted_nodes(&seen.nodes));
            seen.problems.extend(access::problems(catalog, &view, &issuers));
            seen.problems.extend(halted::problems(&seen.shards, &starting, &halted));
            seen.damaged_batches = damage::batches(catalog, &view.reports);
            seen.problems.extend(damage::summaries(&seen.damaged_batches));
            if !is_current {
                seen.problems.extend(problems::stale_catalog(&seen));
            }
            seen.problems.sort_by_key(|problem| problem.kind);
            seen.time_ms = now_ms;
            for line in problem_log.update(&mut seen.problems, now, now_ms) {
                line.log();
            }
            let served = readiness::Availability {
                reason: problem_log::summary(&seen.problems, now_ms),
                description: &seen,
            };
            let placements: Vec<_> =
                catalog.placements().filter(|at| !catalog.is_starting(at.shard)).collect();
            let ready = readiness.check(&placements, &served, &view, &leaders, now);
            seen.shards.extend(starting);
            seen.shards.sort_by_key(|shard| shard.shard);
            (Arc::new(seen), ready)
        });
        *health.latest.lock() = CheckResult { description: Arc::clone(&description), ready };
        description
    }
}
