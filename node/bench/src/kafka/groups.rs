//! Consumer group workloads for each protocol: reading a backlog, rebalancing when a member joins,
//! and coordinator failover.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::future::try_join_all;
use kontiki_client::v1;
use tokio::time::sleep;

use super::member::{Member, MemberState, Protocol};
use super::{Bench, STEP_TIMEOUT, Usage, records, with_cpu_ratios};
use crate::produce::TOPIC;
use crate::report::Report;
use crate::stats::Latencies;

const PARTITIONS_PER_MEMBER: u32 = 10;
/// The default heartbeat interval of Kafka clients.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

pub(super) async fn read(bench: &Bench<'_>) -> anyhow::Result<Vec<Report>> {
    records::produce_backlog(bench, create_topic(bench).await?).await?;
    let (records, mut reports) = (bench.records(), Vec::new());
    for protocol in Protocol::available() {
        let mut group = Group::join(bench, protocol)?;
        let is_read = |group: &Group| group.sum(|counts| &counts.records) as u64 >= records;
        let mut usage = Usage::default();
        bench.measure(&mut usage, group.wait_until("read the backlog", is_read)).await?;
        let workload = format!("group of {}, {}", bench.params.members, protocol.name());
        reports.push(bench.report(workload, records, &usage));
        group.leave().await?;
    }
    Ok(with_cpu_ratios(reports))
}

pub(super) async fn rebalance(bench: &Bench<'_>) -> anyhow::Result<Vec<Report>> {
    create_topic(bench).await?;
    let joins = if bench.args.short { 4 } else { 11 };
    let mut reports = Vec::new();
    for protocol in Protocol::available() {
        let mut group = Group::join(bench, protocol)?;
        let (mut latencies, mut revoked) = (Latencies::default(), 0);
        for join in 0..joins {
            group.wait_until_stable().await?;
            // Vary the join time: rebalance latency depends on when the other members send their
            // next heartbeat.
            sleep(HEARTBEAT_INTERVAL * join / joins).await;
            let (before, started) = (group.revoked(), Instant::now());
            group.members.push(Member::join(bench, protocol)?);
            group.wait_until_stable().await?;
            latencies.record(started.elapsed());
            revoked = revoked.max(group.revoked() - before);
            group.members.pop().expect("a member was just added").leave().await?;
        }
        reports.push(latency_report(bench, "rebalance", protocol, &latencies, revoked));
        group.leave().await?;
    }
    Ok(reports)
}

pub(super) async fn failover(bench: &mut Bench<'_>) -> anyhow::Result<Vec<Report>> {
    create_topic(bench).await?;
    let kills = if bench.args.short { 2 } else { 5 };
    let mut reports = Vec::new();
    for protocol in Protocol::available() {
        let mut group = Group::join(bench, protocol)?;
        group.wait_until_stable().await?;
        let (before, mut latencies) = (group.revoked(), Latencies::default());
        sleep(HEARTBEAT_INTERVAL).await;
        for _ in 0..kills {
            group.commit().await?;
            let node = coordinator(bench, protocol.name()).await?;
            let started = Instant::now();
            bench.cluster.kill(node)?;
            group.commit().await?;
            latencies.record(started.elapsed());
            bench.cluster.start_stopped_nodes().await?;
            // Wait one heartbeat interval, so that members notice any rebalance.
            sleep(HEARTBEAT_INTERVAL).await;
        }
        reports.push(latency_report(
            bench,
            "failover",
            protocol,
            &latencies,
            group.revoked() - before,
        ));
        group.leave().await?;
    }
    Ok(reports)
}

/// Creates the topic, and returns the number of its partitions.
async fn create_topic(bench: &Bench<'_>) -> anyhow::Result<u32> {
    let partitions = bench.params.members * PARTITIONS_PER_MEMBER;
    bench.cluster.create_topic(&bench.cluster.client()?, TOPIC, partitions).await?;
    Ok(partitions)
}

async fn coordinator(bench: &Bench<'_>, group: &str) -> anyhow::Result<u32> {
    let admin = bench.cluster.client()?.admin();
    let shards = admin.describe_cluster(v1::DescribeClusterRequest::default()).await?.shards;
    // Exclude the catalog shard, which stores no groups.
    let count = u32::try_from(shards.len().saturating_sub(1))?;
    let id = kontiki_state::group::shard_of(group, count);
    Ok(shards.iter().find(|one| one.shard == id.0).context("group's shard not found")?.leader)
}

fn latency_report(
    bench: &Bench<'_>,
    what: &str,
    protocol: Protocol,
    latencies: &Latencies,
    revoked: usize,
) -> Report {
    let mut report = Report::new(format!("{what}, {}", protocol.name()), bench.args.nodes, 0);
    report.set_latencies(latencies);
    Report { revoked: Some(revoked as f64), ..report }
}

struct Group {
    members: Vec<Member>,
    partitions: usize,
}

impl Group {
    fn join(bench: &Bench<'_>, protocol: Protocol) -> anyhow::Result<Self> {
        let members = (0..bench.params.members).map(|_| Member::join(bench, protocol));
        let partitions = (bench.params.members * PARTITIONS_PER_MEMBER) as usize;
        Ok(Self { members: members.collect::<Result<_, _>>()?, partitions })
    }

    fn sum(&self, of: fn(&MemberState) -> &AtomicUsize) -> usize {
        self.members.iter().map(|member| of(&member.state).load(Relaxed)).sum()
    }

    fn revoked(&self) -> usize {
        self.sum(|counts| &counts.revoked)
    }

    /// Waits until all partitions are assigned and spread over all group members.
    async fn wait_until_stable(&mut self) -> anyhow::Result<()> {
        let share = self.partitions / self.members.len();
        let has_share = |member: &Member| member.state.partitions.load(Relaxed) >= share;
        let is_stable = |group: &Self| {
            group.sum(|counts| &counts.partitions) == group.partitions
                && group.members.iter().all(has_share)
        };
        self.wait_until("assigned all partitions", is_stable).await
    }

    async fn commit(&mut self) -> anyhow::Result<()> {
        self.members.iter().for_each(|member| member.state.must_commit.store(true, Relaxed));
        let is_done = |member: &Member| !member.state.must_commit.load(Relaxed);
        self.wait_until("committed", |group| group.members.iter().all(is_done)).await
    }

    async fn wait_until(
        &mut self,
        what: &str,
        is_done: impl Fn(&Self) -> bool,
    ) -> anyhow::Result<()> {
        let started = Instant::now();
        while !is_done(self) {
            if let Some(failed) = self.members.iter().position(Member::has_failed) {
                self.members.remove(failed).leave().await?;
            }
            anyhow::ensure!(
                started.elapsed() < STEP_TIMEOUT,
                "group has not {what} within {STEP_TIMEOUT:?}"
            );
            sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    async fn leave(self) -> anyhow::Result<()> {
        try_join_all(self.members.into_iter().map(Member::leave)).await.map(drop)
    }
}
