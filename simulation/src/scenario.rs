//! Scenario files, in which users describe their cluster and a schedule of faults.
//! `docs/operate/simulate.md` documents the format.

mod parse;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use kontiki_broker::cluster::Options as ClusterOptions;
use kontiki_state::catalog::TEXT_BYTES_MAX;
use serde::Deserialize;

/// A validated scenario file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScenarioFile {
    pub(crate) nodes: u32,
    pub(crate) duration_ms: u64,
    round_trip_ms: Option<u64>,
    sync_ms: Option<u64>,
    #[serde(default)]
    zones: BTreeMap<String, Vec<u32>>,
    #[serde(default)]
    links: Vec<Link>,
    #[serde(default)]
    pub(crate) faults: Vec<FaultEntry>,
    #[serde(default)]
    pub(crate) cluster: ClusterOptions,
    #[serde(default)]
    pub(crate) raft: kontiki_raft::Options,
    #[serde(default)]
    pub(crate) broker: kontiki_broker::Options,
}

/// The distance between two zones.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Link {
    zones: BTreeSet<String>,
    round_trip_ms: u64,
}

/// One fault of the schedule.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FaultEntry {
    pub(crate) kind: Effect,
    pub(crate) at_ms: u64,
    duration_ms: Option<u64>,
    #[serde(default)]
    nodes: BTreeSet<u32>,
    #[serde(default)]
    zones: BTreeSet<String>,
    pub(crate) leader_of_shard: Option<u32>,
    pub(crate) sync_ms: Option<u64>,
}

/// The effect of a scheduled fault on its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Effect {
    Crash,
    PowerLoss,
    Pause,
    Partition,
    CutLink,
    DiskStall,
    SlowDisk,
}

/// The path of an invalid key, such as `faults.0.at_ms`, and the error message.
type Invalid = (String, String);

/// The clients' timeouts and leases allow no longer round trips.
const ROUND_TRIP_MS: RangeInclusive<u64> = 0..=400;
/// Nor do they allow longer syncs, which also apply while the data is read back.
const SYNC_MS: RangeInclusive<u64> = 0..=250;
const SLOW_SYNC_MS_MAX: u64 = 10_000;
/// The longest round trip that works without `raft.round_trip_ms_max`.
const LOCAL_ROUND_TRIP_MS: u64 = 100;
/// A pause needs memory in proportion to its duration.
const PAUSE_MS_MAX: u64 = 10_000;

fn require(is_valid: bool, key: &str, rule: &str) -> Result<(), Invalid> {
    if is_valid { Ok(()) } else { Err((key.to_owned(), format!("{key} {rule}"))) }
}

fn in_range(key: &str, value: u64, range: RangeInclusive<u64>) -> Result<(), Invalid> {
    let rule = format!("= {value}: must be {} to {}", range.start(), range.end());
    require(range.contains(&value), key, &rule)
}

impl ScenarioFile {
    pub(crate) fn zone(&self, node: u32) -> Option<&String> {
        self.zones.iter().find_map(|(name, nodes)| nodes.contains(&node).then_some(name))
    }

    /// Returns the one-way latency between two nodes; `None` for that of a local network.
    pub(crate) fn latency(&self, one: u32, other: u32) -> Option<Duration> {
        let zones = self.zone(one).zip(self.zone(other));
        if zones.is_some_and(|(one, other)| one == other) {
            return None;
        }
        let link = zones.and_then(|(one, other)| {
            self.links.iter().find(|link| link.zones.contains(one) && link.zones.contains(other))
        });
        Some(Duration::from_millis(link.map(|it| it.round_trip_ms).or(self.round_trip_ms)?) / 2)
    }

    /// Returns the duration of a sync on a disk without a fault.
    pub(crate) fn sync_ms(&self) -> u64 {
        self.sync_ms.unwrap_or(2)
    }

    /// Returns advice for a cluster that did not start; `None` if nothing here can be the cause.
    pub(crate) fn founding_advice(&self) -> Option<String> {
        let pairs = (1..=self.nodes).flat_map(|one| (1..one).map(move |other| (one, other)));
        let latency = pairs.filter_map(|(one, other)| self.latency(one, other)).max();
        let ms = (latency.unwrap_or_default() * 2).as_millis();
        let round_trip_ms_max = self.raft.round_trip_ms_max;
        if ms > u128::from(round_trip_ms_max.max(LOCAL_ROUND_TRIP_MS)) {
            return Some(format!("Round trips of {ms} ms need raft.round_trip_ms_max = {ms}."));
        }
        let (shards, replication_factor) = (self.cluster.shards, self.cluster.replication_factor);
        let cluster = ClusterOptions { shards, replication_factor, ..ClusterOptions::default() };
        let raft = kontiki_raft::Options { round_trip_ms_max, ..kontiki_raft::Options::default() };
        let has_defaults = self.cluster == cluster
            && self.raft == raft
            && self.broker == kontiki_broker::Options::default();
        let advice = "The file's settings may be the cause: compare with a run without them.";
        (!has_defaults).then(|| advice.to_owned())
    }

    /// Returns a group for each node and zone that a fault names.
    pub(crate) fn targets(&self, fault: &FaultEntry) -> Vec<Vec<u32>> {
        let zones = fault.zones.iter().map(|zone| self.zones[zone].clone());
        fault.nodes.iter().map(|node| vec![*node]).chain(zones).collect()
    }

    pub(crate) fn fault_ms(&self, fault: &FaultEntry) -> u64 {
        fault.duration_ms.unwrap_or(self.duration_ms - fault.at_ms)
    }

    fn validate(&self) -> Result<(), Invalid> {
        // All nodes are initial members, and a cluster can have nine of those.
        in_range("nodes", self.nodes.into(), 1..=9)?;
        in_range("duration_ms", self.duration_ms, 1_000..=600_000)?;
        in_range("round_trip_ms", self.round_trip_ms.unwrap_or(0), ROUND_TRIP_MS)?;
        in_range("sync_ms", self.sync_ms(), SYNC_MS)?;
        in_range("cluster.shards", self.cluster.shards.into(), 1..=32)?;
        let cluster = self.cluster.check_ranges("cluster");
        cluster.or_else(|it| in_range(&it.key, it.value, it.min..=it.max))?;
        self.raft.validate().map_err(|it| (it.key, it.text))?;
        self.broker.validate().map_err(|it| (it.key, it.text))?;
        let mut placed = BTreeSet::new();
        for (name, nodes) in &self.zones {
            let key = format!("zones.{name}");
            let rule = format!("needs a name of 1 to {TEXT_BYTES_MAX} bytes, and a node");
            require((1..=TEXT_BYTES_MAX).contains(&name.len()) && !nodes.is_empty(), &key, &rule)?;
            for &node in nodes {
                in_range(&key, node.into(), 1..=self.nodes.into())?;
                require(placed.insert(node), &key, &format!("has node {node}, which has a zone"))?;
            }
        }
        let mut linked = BTreeSet::new();
        for (index, link) in self.links.iter().enumerate() {
            let key = format!("links.{index}.zones");
            self.require_zones(&key, &link.zones)?;
            let is_new_pair = link.zones.len() == 2 && linked.insert(&link.zones);
            require(is_new_pair, &key, "must be two zones that have no other link")?;
            in_range(&format!("links.{index}.round_trip_ms"), link.round_trip_ms, ROUND_TRIP_MS)?;
        }
        let mut faults = self.faults.iter().enumerate();
        faults.try_for_each(|(index, fault)| self.validate_fault(&format!("faults.{index}"), fault))
    }

    fn require_zones(&self, key: &str, zones: &BTreeSet<String>) -> Result<(), Invalid> {
        zones.iter().try_for_each(|zone| {
            require(
                self.zones.contains_key(zone),
                key,
                &format!("has {zone:?}, but [zones] does not"),
            )
        })
    }

    fn validate_fault(&self, path: &str, fault: &FaultEntry) -> Result<(), Invalid> {
        let FaultEntry { kind, at_ms, nodes, zones, leader_of_shard, sync_ms, .. } = fault;
        let key = |name: &str| format!("{path}.{name}");
        in_range(&key("at_ms"), *at_ms, 0..=self.duration_ms - 1)?;
        let limit_ms = if *kind == Effect::Pause { PAUSE_MS_MAX } else { u64::MAX };
        let limit_ms = limit_ms.min(self.duration_ms - at_ms);
        in_range(&key("duration_ms"), self.fault_ms(fault), 1..=limit_ms)?;
        let selectors = [!nodes.is_empty(), !zones.is_empty(), leader_of_shard.is_some()];
        let has_one = selectors.into_iter().filter(|is_set| *is_set).count() == 1;
        require(has_one, path, "needs exactly one of nodes, zones and leader_of_shard")?;
        for &node in nodes {
            in_range(&key("nodes"), node.into(), 1..=self.nodes.into())?;
        }
        self.require_zones(&key("zones"), zones)?;
        let shard = leader_of_shard.unwrap_or(0);
        in_range(&key("leader_of_shard"), shard.into(), 0..=self.cluster.shards.into())?;
        let is_slow = *kind == Effect::SlowDisk;
        require(sync_ms.is_some() == is_slow, &key("sync_ms"), "must be set for slow-disk only")?;
        let usual_ms = self.sync_ms();
        in_range(&key("sync_ms"), sync_ms.unwrap_or(usual_ms), usual_ms..=SLOW_SYNC_MS_MAX)?;
        let targets = self.targets(fault);
        let has_others = targets.concat().len().max(1) < self.nodes as usize;
        require(*kind != Effect::Partition || has_others, path, "must leave out some node")?;
        require(*kind != Effect::CutLink || targets.len() > 1, path, "needs two nodes or zones")
    }
}

#[cfg(test)]
mod tests;
