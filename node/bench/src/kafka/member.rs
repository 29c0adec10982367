//! A consumer group member that reads in the background and counts records, assignments and
//! revocations.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use kontiki_client::{Client, GroupEvent, GroupOptions, v1};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::{ClientConfig, ClientContext, Offset};
use tokio::task::JoinHandle;

use super::Bench;
use crate::produce::TOPIC;

/// Poll timeout: the longest time between two checks of a member's flags.
const POLL_TIMEOUT: Duration = Duration::from_millis(20);
/// The first librdkafka release with complete support for KIP-848: 2.12.
const KIP_848_SINCE: i32 = 0x020c_0000;

/// The group protocol that members use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Classic,
    Kip848,
}

impl Protocol {
    /// Returns gRPC, followed by the Kafka protocols that the installed librdkafka supports.
    pub(super) fn available() -> Vec<Self> {
        let is_recent = rdkafka::util::get_rdkafka_version().0 >= KIP_848_SINCE;
        [Self::Grpc, Self::Classic].into_iter().chain(is_recent.then_some(Self::Kip848)).collect()
    }

    /// Returns the name shown in tables, which is also used as the group id.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Grpc => "gRPC",
            Self::Classic => "Kafka classic",
            Self::Kip848 => "Kafka KIP-848",
        }
    }
}

/// Counters and flags shared between a member and the benchmark.
#[derive(Default)]
pub(super) struct MemberState {
    pub(super) records: AtomicUsize,
    pub(super) partitions: AtomicUsize,
    pub(super) revoked: AtomicUsize,
    /// Set by the benchmark, and cleared by the member when a commit has succeeded.
    pub(super) must_commit: AtomicBool,
    must_leave: AtomicBool,
}

impl MemberState {
    fn assign(&self, partitions: usize) {
        self.partitions.fetch_add(partitions, Relaxed);
    }

    fn revoke(&self, partitions: usize) {
        self.partitions.fetch_sub(partitions, Relaxed);
        self.revoked.fetch_add(partitions, Relaxed);
    }
}

/// A group member that runs in a background task.
pub(super) struct Member {
    pub(super) state: Arc<MemberState>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Member {
    pub(super) fn join(bench: &Bench<'_>, protocol: Protocol) -> anyhow::Result<Self> {
        let state = Arc::new(MemberState::default());
        let shared = Arc::clone(&state);
        if protocol == Protocol::Grpc {
            let task = tokio::spawn(run_grpc_member(bench.cluster.client()?, shared));
            return Ok(Self { state, task });
        }
        let mut config = bench.consumer_config(protocol.name());
        if protocol == Protocol::Kip848 {
            // With KIP-848 the coordinator controls these settings, and librdkafka rejects them.
            config.remove("heartbeat.interval.ms").remove("session.timeout.ms");
            config.remove("partition.assignment.strategy").set("group.protocol", "consumer");
        }
        Ok(Self {
            state,
            task: tokio::task::spawn_blocking(move || run_kafka_member(&config, &shared)),
        })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.task.is_finished()
    }

    /// Leaves the group. Returns the member's error if it has failed.
    pub(super) async fn leave(mut self) -> anyhow::Result<()> {
        self.state.must_leave.store(true, Relaxed);
        (&mut self.task).await?
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.state.must_leave.store(true, Relaxed);
    }
}

async fn run_grpc_member(client: Client, state: Arc<MemberState>) -> anyhow::Result<()> {
    let mut consumer =
        client.join_group(GroupOptions::new(Protocol::Grpc.name(), &[TOPIC])).await?;
    while !state.must_leave.load(Relaxed) {
        match tokio::time::timeout(POLL_TIMEOUT, consumer.next_event()).await.ok().transpose()? {
            Some(GroupEvent::Records(fetched)) => {
                state.records.fetch_add(fetched.records.len(), Relaxed);
            }
            Some(GroupEvent::Assigned(partitions)) => state.assign(partitions.len()),
            Some(GroupEvent::Revoked(partitions) | GroupEvent::Lost(partitions)) => {
                state.revoke(partitions.len())
            }
            Some(_) | None => {}
        }
        if state.must_commit.load(Relaxed) {
            let offsets = consumer.assignment().map(|(topic, partition, _)| v1::GroupOffset {
                topic: topic.to_owned(),
                partition,
                ..Default::default()
            });
            let offsets = offsets.collect();
            state.must_commit.store(consumer.commit_offsets(offsets).await.is_err(), Relaxed);
        }
    }
    consumer.commit().await?;
    Ok(consumer.close().await?)
}

struct RebalanceListener(Arc<MemberState>);

/// Suppresses the logging of connection failures, which the failover workload causes on purpose.
impl ClientContext for RebalanceListener {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        if facility != "FAIL" {
            DefaultClientContext.log(level, facility, message);
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!(%error, reason, "librdkafka error; retrying");
    }
}

impl ConsumerContext for RebalanceListener {
    fn post_rebalance(&self, rebalance: &Rebalance<'_>) {
        match rebalance {
            Rebalance::Assign(partitions) => self.0.assign(partitions.count()),
            Rebalance::Revoke(partitions) => self.0.revoke(partitions.count()),
            Rebalance::Error(_) => {}
        }
    }
}

fn run_kafka_member(config: &ClientConfig, state: &Arc<MemberState>) -> anyhow::Result<()> {
    let consumer: BaseConsumer<_> =
        config.create_with_context(RebalanceListener(Arc::clone(state)))?;
    consumer.subscribe(&[TOPIC])?;
    while !state.must_leave.load(Relaxed) {
        if consumer.poll(POLL_TIMEOUT).transpose()?.is_some() {
            state.records.fetch_add(1, Relaxed);
        }
        if state.must_commit.load(Relaxed) {
            let mut offsets = consumer.assignment()?;
            offsets.set_all_offsets(Offset::Offset(0))?;
            state.must_commit.store(consumer.commit(&offsets, CommitMode::Sync).is_err(), Relaxed);
        }
    }
    Ok(())
}
