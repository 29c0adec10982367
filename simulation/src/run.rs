//! One run: bootstraps the cluster, runs clients and faults, repairs all faults, lets the clients
//! finish, reads all data, and runs the checks on the collected evidence.

mod counts;
mod growth;
mod logs;
mod moves;
mod restore;
mod scenario;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_client::Client;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::watch;

pub use self::logs::record;
use self::restore::RestartableClient;
use crate::bug::Bug;
use crate::check::{self, Evidence, FinalLog, Replica, RunEnd, ScenarioRecord, Violation};
use crate::cluster::{AdminCommand, CLIENT_PORT, ClientHost, Cluster, Connector, LAG_MAX, host};
use crate::entropy::{self, EPOCH_S, derive_seed};
use crate::faults::{Nemesis, SCENARIO, Scenario};
use crate::history::{ClientId, Ms, Recorder};
use crate::profile::SeedParams;
use crate::report::{Plan, RunResult};
use crate::trace::Trace;
use crate::workload::{
    self, Context, Decisions, DirectClient, DrainProgress, RestoreState, Suite, Topics, Workload,
};

/// The validated inputs of a run.
#[derive(Debug, Clone)]
pub struct Spec {
    /// The name of the profile or script.
    pub profile: String,
    /// The parameters that the profile or script has derived from the seed.
    pub params: SeedParams,
    /// Numbers of the planned faults to skip.
    pub drop: Vec<usize>,
    /// The mutant (deliberate bug) to enable.
    pub mutant: Option<Bug>,
}

/// Time limit for bootstrapping the cluster and creating the initial topics.
const BOOTSTRAP_MS: Ms = 60_000;
/// Time limit from the last fault until the cluster is healthy.
const HEAL_MS: u64 = 60_000;
/// Time limit for the clients to finish: their longest timeout plus a margin.
const CLIENTS_MS: u64 = 90_000;
/// ID of the client that settles the remaining queue messages.
const DRAINER: u32 = 1_000;
/// IDs of the clients that join the consumer groups at the end of a run.
const GROUP_DRAINERS: [u32; 2] = [1_001, 1_002];
/// ID of the client that finishes the remaining units of work.
const UNIT_DRAINER: u32 = 1_003;
/// Time for which clients keep working after the cluster has recovered.
const SERVE_MS: Ms = 2_000;
/// Interval between replica comparisons during a run.
const COMPARE_MS: Ms = 5_000;
/// Interval between checks whether a node has left or has been rebuilt.
const POLL_MS: Ms = 100;
/// Interval between rebalances of a growing cluster.
const REBALANCE_MS: Ms = 500;

/// Runs a seed in this process. The process must be fresh, because process-wide state such as task
/// IDs affects the run. `announce` gets the fault plan before the first fault is injected.
pub fn run(spec: &Spec, trace: &Trace, announce: fn(&Plan)) -> (RunResult, Evidence) {
    let started = entropy::real_ms();
    entropy::arm(derive_seed(spec.params.seed, "process"));
    if let Some(mutant) = spec.mutant {
        mutant.arm();
    } else {
        // A deliberate bug may cause an underflow, but its own check must detect it.
        kontiki_state::accounting::make_fatal();
    }
    crate::cluster::capture_logs(trace.clone());
    let mut run = Run::new(spec.params.clone(), trace.clone());
    let failed_phase = run.run_phases(spec, announce).err().map(|it| run.attribute(it));
    let violation = failed_phase.or_else(|| check::first_violation(&run.evidence));
    let (hash, events) = trace.hash();
    let operations = counts::operations(&run.evidence);
    let finished = RunResult {
        seed: spec.params.seed,
        profile: spec.profile.clone(),
        mutant: spec.mutant.map(|mutant| mutant.name().to_owned()),
        plan: run.plan(),
        hash,
        events,
        simulated_ms: run.cluster.now(),
        real_ms: entropy::real_ms() - started,
        operations,
        seen: run.event_counts(),
        violation,
        died: None,
        scenario: run.scenario_report(),
    };
    (finished, run.evidence)
}

struct Run {
    cluster: Cluster,
    nemesis: Nemesis,
    recorder: Recorder,
    topics: Topics,
    evidence: Evidence,
    samples: Vec<Replica>,
    stop: watch::Sender<bool>,
    restore: RestoreState,
    /// The clients that wait to be killed or started for a restore.
    restartable: Vec<RestartableClient>,
    decisions: Decisions,
    growth_steps: watch::Sender<u32>,
    initial_voters: growth::InitialVoters,
    moves: moves::MoveLog,
    logs: Option<logs::Logs>,
    schedule_begin: Option<Ms>,
    /// Each client's name and result; the result is `None` while the client is running.
    clients: Vec<(String, ClientResult)>,
}

type ClientFuture = futures_util::future::LocalBoxFuture<'static, Result<(), String>>;
type ClientResult = Arc<Mutex<Option<Result<(), String>>>>;

fn result_of(cell: &ClientResult) -> Option<Result<(), String>> {
    cell.lock().clone()
}

fn violation_of(check: &str, text: impl Into<String>, at: Ms) -> Violation {
    let check = check.to_owned();
    Violation { check, text: text.into(), at: Some(at), ops: Vec::new(), nodes: Vec::new() }
}

impl Run {
    fn new(params: SeedParams, trace: Trace) -> Self {
        let topics = Topics::of(&params.clients);
        let nemesis = Nemesis::new(&params, Ms::MAX / 2, &[]);
        Self {
            cluster: Cluster::new(params, trace),
            nemesis,
            recorder: Recorder::default(),
            topics,
            evidence: Evidence::default(),
            samples: Vec::new(),
            stop: watch::channel(false).0,
            restore: RestoreState::default(),
            restartable: Vec::new(),
            decisions: Decisions::default(),
            growth_steps: watch::channel(0).0,
            initial_voters: BTreeMap::new(),
            moves: moves::MoveLog::default(),
            logs: None,
            schedule_begin: None,
            clients: Vec::new(),
        }
    }

    fn run_phases(&mut self, spec: &Spec, announce: fn(&Plan)) -> Result<(), Violation> {
        self.evidence.begun_ms = i64::try_from(EPOCH_S * 1_000).expect("the epoch fits in i64");
        self.await_founding()?;
        self.bootstrap()?;
        self.prepare_upgrade()?;
        self.add_clients();
        self.grow()?;
        self.prepare_schedule()?;
        let begin = self.cluster.now();
        self.nemesis = Nemesis::new(&self.cluster.params, begin, &spec.drop);
        self.evidence.load = self.cluster.params.load_record(begin);
        announce(&self.plan());
        if let Some(scenario) = self.cluster.params.scenario {
            self.run_scenario(scenario)?;
        } else if self.schedule_begin.is_some() {
            self.run_schedule()?;
        } else {
            let end = begin + self.cluster.params.work_ms;
            while self.cluster.now() < end {
                self.step()?;
                self.add_nodes();
            }
            self.wait_for_restart()?;
        }
        self.heal()?;
        self.finish()?;
        self.read_all()?;
        self.evidence.history = self.recorder.history();
        let probes = std::mem::take(&mut *self.cluster.probes.lock());
        self.evidence.probes = probes;
        self.evidence.outages = std::mem::take(&mut self.cluster.outages);
        self.evidence.replicas = std::mem::take(&mut self.samples);
        self.evidence.replicas.extend(self.cluster.replicas(true));
        self.forget_replaced_groups();
        Ok(())
    }

    /// Runs a scripted fault scenario and checks its outcome at once. If the scenario fails, the
    /// run may never reach its final checks.
    fn run_scenario(&mut self, scenario: Scenario) -> Result<(), Violation> {
        while !self.nemesis.is_finished() {
            self.step()?;
        }
        // The `--drop` flag may have removed the scenario.
        let planned = self.nemesis.plan().into_iter().find(|it| it.name == SCENARIO.name);
        let Some(planned) = planned else { return Ok(()) };
        let never_begun = || ScenarioRecord {
            name: scenario.name().to_owned(),
            not_exercised: Some(planned.detail),
            ..ScenarioRecord::default()
        };
        self.evidence.scenario = Some(self.cluster.scenario.take().unwrap_or_else(never_begun));
        self.evidence.history = self.recorder.history();
        (check::LIVENESS_DURING_FAULTS.run)(&self.evidence)
    }

    /// Advances the faults, the cluster and the periodic checks by one millisecond.
    fn step(&mut self) -> Result<(), Violation> {
        self.nemesis.tick(&mut self.cluster);
        let stepped = self.cluster.step();
        stepped.map_err(|error| violation_of("client", error, self.cluster.now()))?;
        self.observe_shards();
        self.collect_logs();
        let now = self.cluster.now();
        if now.is_multiple_of(POLL_MS) {
            self.poll_cluster();
            self.observe_level()?;
            self.check_identity()?;
            self.check_reads()?;
            self.poll_restore();
            self.observe_moves();
        }
        if now.is_multiple_of(COMPARE_MS) {
            self.samples.extend(self.cluster.replicas(false));
        }
        Ok(())
    }

    /// Records admin command results, stops nodes that have left, and detects finished rebuilds.
    fn poll_cluster(&mut self) {
        for (command, result) in self.cluster.operator.take_results() {
            let text = match result {
                Ok(()) => "done".to_owned(),
                Err(error) => error,
            };
            self.cluster.record_event(None, "order", &format!("{command:?}: {text}"));
        }
        let members: Vec<u32> = self.cluster.members().collect();
        for node in members {
            if self.cluster.has_left(node) {
                self.cluster.record_event(None, "node-left", &host(node));
                self.cluster.retire(node);
            }
        }
        if !self.cluster.rebuilding.is_empty() && self.cluster.health_problems(0).is_empty() {
            self.cluster.rebuilding.clear();
            self.cluster.record_event(None, "rebuilt", "all replicas are healthy again");
        }
    }

    /// Fails the run immediately if the nodes have formed two separate clusters.
    fn check_identity(&mut self) -> Result<(), Violation> {
        self.cluster.observe_members();
        self.evidence.observations.clone_from(&self.cluster.observations);
        (check::ONE_CLUSTER.run)(&self.evidence)
    }

    /// Fails the run if a node has lost a payload, or waited for a disk read on its runtime.
    fn check_reads(&self) -> Result<(), Violation> {
        if let Some(text) = self.cluster.take_payload_loss() {
            return Err(violation_of("lost-payload", text, self.cluster.now()));
        }
        for (id, node) in &self.cluster.nodes {
            let blocked = node.disk().faults().take_blocked();
            if !blocked.is_zero() {
                let text = format!("disk reads blocked all tasks of n{id} for {blocked:?}");
                return Err(violation_of("blocking-read", text, self.cluster.now()));
            }
        }
        Ok(())
    }

    /// If the cluster was bootstrapped with a single node, spreads its shards over the nodes that
    /// joined later.
    fn grow(&mut self) -> Result<(), Violation> {
        let end = self.cluster.now() + BOOTSTRAP_MS;
        while self.cluster.params.bootstrap_nodes < self.cluster.params.nodes {
            self.step()?;
            if !self.cluster.now().is_multiple_of(REBALANCE_MS) || self.cluster.operator.is_busy() {
                continue;
            }
            let problems = self.cluster.health_problems(LAG_MAX);
            if problems.is_empty() {
                break;
            }
            if self.cluster.now() >= end {
                return Err(violation_of("founding", problems.join("; "), self.cluster.now()));
            }
            self.cluster.operator.command(AdminCommand::Rebalance);
        }
        Ok(())
    }

    fn client(&self, name: &str, rng: &mut SmallRng) -> Client {
        let mut nodes: Vec<u32> = (1..=self.cluster.params.nodes).collect();
        nodes.shuffle(rng);
        let addresses: Vec<String> =
            nodes.iter().map(|node| format!("{}:{CLIENT_PORT}", host(*node))).collect();
        let connector = Connector::new(name, self.cluster.trace.clone());
        workload::client(&addresses, connector)
    }

    fn direct(&self, name: &str) -> DirectClient {
        let connector = Connector::new(name, self.cluster.trace.clone());
        DirectClient::new(connector, self.cluster.params.nodes)
    }

    /// Creates the context for a simulated client. `pace` chooses its shortest and longest pause.
    fn context(
        &self,
        id: ClientId,
        name: &str,
        pace: impl FnOnce(&mut SmallRng) -> (u64, u64),
    ) -> Context {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.cluster.params.seed, name));
        Context {
            id,
            client: self.client(name, &mut rng),
            direct: self.direct(name),
            recorder: self.recorder.clone(),
            trace: self.cluster.trace.clone(),
            stop: self.stop.subscribe(),
            topics: self.topics.clone(),
            pace_ms: pace(&mut rng),
            sizes: self.cluster.params.message_sizes,
            restore: self.restore.clone(),
            is_restarted: self.evidence.restore.is_some(),
            has_scenario: self.cluster.params.scenario.is_some(),
            decisions: self.decisions.clone(),
            growth_steps: self.growth_steps.clone(),
            rng,
        }
    }

    /// Adds a client and keeps its result.
    fn add(&mut self, name: String, work: impl Future<Output = Result<(), String>> + 'static) {
        self.add_on(ClientHost::Readers, name, Box::pin(work));
    }

    fn add_on(&mut self, host: ClientHost, name: String, work: ClientFuture) {
        let cell = ClientResult::default();
        self.clients.push((name, Arc::clone(&cell)));
        self.cluster.add_client(host, async move {
            let done = work.await;
            *cell.lock() = Some(done);
        });
    }

    /// Steps the simulation until the most recently added client has finished.
    fn wait_for_last(&mut self, check: &str, within: Ms) -> Result<(), Violation> {
        let (name, cell) = self.clients.pop().expect("a client was just added");
        // A scenario file can have long round trips, and leave a long backlog.
        let within = if self.cluster.params.file.is_some() { 20 * within } else { within };
        let end = self.cluster.now() + within;
        while self.cluster.now() < end {
            match result_of(&cell) {
                Some(Ok(())) => return Ok(()),
                Some(Err(error)) => {
                    return Err(violation_of(
                        check,
                        format!("{name}: {error}"),
                        self.cluster.now(),
                    ));
                }
                None => self.step()?,
            }
        }
        let problems = self.cluster.health_problems(LAG_MAX).join("; ");
        let text = format!("{name} did not finish within {within} ms; {problems}");
        Err(violation_of(check, text, self.cluster.now()))
    }

    fn bootstrap(&mut self) -> Result<(), Violation> {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.cluster.params.seed, "founding"));
        let client = self.client("founder", &mut rng);
        let topics = self.topics.clone();
        let (recorder, trace) = (self.recorder.clone(), self.cluster.trace.clone());
        self.add("founder".to_owned(), async move {
            workload::set_up(&client, &topics, &recorder, &trace).await
        });
        self.wait_for_last("founding", BOOTSTRAP_MS)
    }

    fn add_clients(&mut self) {
        let seed = self.cluster.params.seed;
        for (index, kind) in self.cluster.params.clients.clone().into_iter().enumerate() {
            let id = ClientId(u32::try_from(index).expect("the client count fits in u32") + 1);
            self.add_workload(id, kind);
        }
        let mut rng = SmallRng::seed_from_u64(derive_seed(seed, "operator"));
        let (client, operator) = (self.client("operator", &mut rng), self.cluster.operator.clone());
        let direct = self.direct("operator");
        self.cluster
            .add_client(ClientHost::Readers, async move { operator.run(client, direct).await });
    }

    fn add_workload(&mut self, id: ClientId, kind: Workload) {
        if self.awaits_restore() && kind.starts_after_restore() {
            self.start_after_restore(id, kind);
            return;
        }
        let name = format!("c{}", id.0);
        let pace = |rng: &mut SmallRng| kind.pace_ms(rng.random_range(100..400));
        let context = self.context(id, &name, pace);
        if self.awaits_restore() && kind.is_restartable() {
            self.add_restartable(name, kind, context);
        } else if kind.is_read_only() {
            self.add(name, Box::pin(workload::run(kind, context)));
        } else {
            self.add_on(ClientHost::Writers(id.0), name, Box::pin(workload::run(kind, context)));
        }
    }

    /// Repairs all faults and waits, with a time limit, for the cluster to become healthy.
    fn heal(&mut self) -> Result<(), Violation> {
        for (event, node) in self.cluster.filled_disks() {
            self.cluster.record_event(None, event, &host(node));
        }
        self.cluster.repair();
        self.complete_upgrade()?;
        self.cluster.record_event(None, "calm", "all faults have ended");
        let calm_since = self.cluster.now();
        let mut end = RunEnd {
            calm_since,
            heal_bound_ms: HEAL_MS,
            client_bound_ms: CLIENTS_MS,
            full_disks: std::mem::take(&mut self.cluster.full_disk_incidents),
            unsafe_stops: std::mem::take(&mut self.cluster.unsafe_stops),
            ..RunEnd::default()
        };
        while self.cluster.now() < calm_since + HEAL_MS {
            self.step()?;
            if self.cluster.now().is_multiple_of(POLL_MS) {
                let busy = self.cluster.operator.is_busy();
                end.not_whole = self.cluster.health_problems(LAG_MAX);
                if busy {
                    end.not_whole.push("an admin command has not completed".to_owned());
                }
                if end.not_whole.is_empty() {
                    end.whole_at = Some(self.cluster.now());
                    break;
                }
            }
        }
        self.evidence.end = end;
        let serve_until = self.cluster.now() + SERVE_MS;
        while self.cluster.now() < serve_until {
            self.step()?;
        }
        Ok(())
    }

    /// Stops the clients and waits, with a time limit, for their in-flight operations.
    fn finish(&mut self) -> Result<(), Violation> {
        self.stop.send_replace(true);
        self.cluster.operator.stop();
        let end = self.cluster.now() + CLIENTS_MS;
        loop {
            let working: Vec<&String> = self
                .clients
                .iter()
                .filter(|(_, cell)| result_of(cell).is_none())
                .map(|(name, _)| name)
                .collect();
            if working.is_empty() {
                break;
            }
            if self.cluster.now() >= end {
                self.evidence.end.unfinished = working.into_iter().cloned().collect();
                break;
            }
            self.step()?;
        }
        self.finish_moves()?;
        self.converge()?;
        for (name, cell) in &self.clients {
            if let Some(Err(error)) = result_of(cell) {
                return Err(violation_of("client", format!("{name}: {error}"), self.cluster.now()));
            }
        }
        Ok(())
    }

    /// Waits until every replica has caught up, now that all writes have stopped, and until the
    /// scrub has repaired every damaged payload.
    fn converge(&mut self) -> Result<(), Violation> {
        if self.evidence.end.whole_at.is_none() {
            return Ok(());
        }
        let end = self.cluster.now() + HEAL_MS;
        loop {
            let mut missing = self.cluster.health_problems(0);
            let mut pause_ms = 1;
            if missing.is_empty() {
                // Reading all payloads is expensive.
                (missing, pause_ms) = (self.cluster.payload_problems(), 250);
            }
            if missing.is_empty() {
                return Ok(());
            }
            if self.cluster.now() >= end {
                self.evidence.end.whole_at = None;
                self.evidence.end.not_whole = missing;
                return Ok(());
            }
            (0..pause_ms).try_for_each(|_| self.step())?;
        }
    }

    /// Reads all data that is left at the end of a run, from topics, queues, the subscription and
    /// consumer groups.
    fn read_all(&mut self) -> Result<(), Violation> {
        if self.evidence.end.whole_at.is_none() {
            // The cluster never recovered, which the liveness check reports. Reading from it would
            // only add misleading failures.
            return Ok(());
        }
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.cluster.params.seed, "reader"));
        let client = self.client("reader", &mut rng);
        let topics = self.topics.clone();
        let logs: Arc<Mutex<BTreeMap<String, BTreeMap<u32, FinalLog>>>> = Arc::default();
        let found = Arc::clone(&logs);
        self.add("reader".to_owned(), async move {
            let read = workload::final_logs(&client, &topics).await?;
            *found.lock() = read;
            Ok(())
        });
        self.wait_for_last("final-reading", CLIENTS_MS)?;
        let context = self.context(ClientId(DRAINER), "drainer", |_| (20, 100));
        // With long round trips, the leases of a large batch would expire before their turn.
        let batch = if self.cluster.params.file.is_some() { 2 } else { 50 };
        self.add("drainer".to_owned(), async move {
            workload::drain_subscription(&context).await?;
            workload::drain(context, batch).await
        });
        self.wait_for_last("queues-drained", CLIENTS_MS)?;
        self.evidence.logs = std::mem::take(&mut *logs.lock());
        self.drain_groups()?;
        self.drain_units()
    }

    fn drain_units(&mut self) -> Result<(), Violation> {
        // A client that is still running could write during the final read. The liveness check
        // reports it.
        if !self.topics.suites.contains(&Suite::Units) || !self.evidence.end.unfinished.is_empty() {
            return Ok(());
        }
        let context = self.context(ClientId(UNIT_DRAINER), "unit-drainer", |_| (20, 100));
        self.add("unit-drainer".to_owned(), Box::pin(workload::drain_units(context)));
        self.wait_for_last("units-drained", CLIENTS_MS)
    }

    /// Lets the consumer groups read their remaining records.
    fn drain_groups(&mut self) -> Result<(), Violation> {
        if self.topics.shared.is_empty() {
            return Ok(());
        }
        let progress = DrainProgress::new(&self.topics.shared, &self.evidence.logs);
        for id in GROUP_DRAINERS {
            let context = self.context(ClientId(id), &format!("gatherer-{id}"), |_| (20, 100));
            let progress = Arc::clone(&progress);
            self.add(format!("gatherer-{id}"), async move {
                workload::drain_groups(context, progress).await;
                Ok(())
            });
        }
        for _ in GROUP_DRAINERS {
            self.wait_for_last("groups-gathered", CLIENTS_MS)?;
        }
        Ok(())
    }

    fn plan(&self) -> Plan {
        let params = &self.cluster.params;
        Plan {
            nodes: params.nodes,
            clients: u32::try_from(params.clients.len()).expect("the client count fits in u32"),
            kinds: params.kinds.iter().map(|kind| (*kind).to_owned()).collect(),
            faults: self.nemesis.plan(),
        }
    }
}
