//! The sequence of faults. It depends only on the seed, the flags and the size of the cluster.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum as _;

use super::args::{ChaosArgs, Kind};

/// Time for which responses are discarded before a disconnect. Requests still reach the nodes, so
/// clients cannot know whether their last ones took effect.
const RESPONSE_LOSS: Duration = Duration::from_millis(500);

/// One step of the schedule.
#[derive(Debug, PartialEq, Eq)]
pub struct Fault {
    pub kind: Kind,
    /// Ids of the affected nodes; empty for a disconnect.
    pub nodes: Vec<u16>,
    /// Time between the recovery from the previous fault and this one.
    pub pause: Duration,
    pub duration: Duration,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == Kind::Disconnect {
            return f.write_str("disconnect all clients");
        }
        let nodes = Vec::from_iter(self.nodes.iter().map(|id| format!("node {id}"))).join(", ");
        write!(f, "{} {nodes} for {:.1} s", self.kind.name(), self.duration.as_secs_f64())
    }
}

/// An endless sequence of faults. The kinds take turns, so that a short run has all of them.
#[derive(Debug)]
pub struct Schedule {
    /// The state of SplitMix64. A library's generator may differ between platforms and versions.
    state: u64,
    kinds: Vec<Kind>,
    nodes: u16,
    /// One by default, even in a large cluster: two nodes can be the majority of a shard.
    affected_max: u16,
    interval_ms: u64,
}

impl Schedule {
    /// Creates the schedule of a cluster whose shards have `replicas` each.
    ///
    /// # Errors
    /// A requested fault would leave no majority.
    pub fn new(args: &ChaosArgs, seed: u64, nodes: u16, replicas: u32) -> anyhow::Result<Self> {
        let mut kinds = Kind::value_variants().to_vec();
        kinds.retain(|kind| args.chaos_faults.is_empty() || args.chaos_faults.contains(kind));
        anyhow::ensure!(
            args.chaos_allow_outage || replicas >= 3 || kinds == [Kind::Disconnect],
            "a node's fault leaves a majority only with 3 or more nodes and replicas, but there \
             are {replicas}: add --chaos-allow-outage, or --chaos-faults disconnect"
        );
        let affected_max = if args.chaos_allow_outage { nodes } else { 1 };
        let interval_ms = args.chaos_interval;
        let mut schedule = Self { state: seed, kinds: vec![], nodes, affected_max, interval_ms };
        schedule.kinds = schedule.shuffled(kinds);
        Ok(schedule)
    }

    /// Returns the next fault.
    pub fn next_fault(&mut self) -> Fault {
        let kind = self.kinds[0];
        self.kinds.rotate_left(1);
        let (pause, duration) = (self.duration(), self.duration());
        if kind == Kind::Disconnect {
            return Fault { kind, nodes: Vec::new(), pause, duration: RESPONSE_LOSS };
        }
        let mut nodes = self.shuffled(Vec::from_iter(1..=self.nodes));
        nodes.truncate(1 + (self.random() % u64::from(self.affected_max)) as usize);
        nodes.sort_unstable();
        Fault { kind, nodes, pause, duration }
    }

    fn duration(&mut self) -> Duration {
        Duration::from_millis(self.interval_ms / 2 + self.random() % self.interval_ms)
    }

    fn shuffled<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        for last in 1..items.len() {
            items.swap(last, (self.random() % (last as u64 + 1)) as usize);
        }
        items
    }

    fn random(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};

    fn parse(flags: &str) -> Result<ChaosArgs, clap::Error> {
        let line = format!("kontiki dev {flags}");
        let Command::Dev(args) = Cli::try_parse_from(line.split_whitespace())?.command else {
            panic!("expected the dev command")
        };
        Ok(args.chaos)
    }

    fn faults(flags: &str, seed: u64, nodes: u16) -> anyhow::Result<Vec<Fault>> {
        let args = parse(&format!("--chaos {flags}")).unwrap();
        let mut schedule = Schedule::new(&args, seed, nodes, nodes.min(3).into())?;
        Ok((0..200).map(|_| schedule.next_fault()).collect())
    }

    #[test]
    fn the_seed_selects_the_schedule() {
        assert_eq!(faults("", 1, 3).unwrap(), faults("", 1, 3).unwrap());
        assert_ne!(faults("", 1, 3).unwrap(), faults("", 2, 3).unwrap());
    }

    #[test]
    fn any_five_consecutive_faults_have_every_kind() {
        for window in faults("", 3, 3).unwrap().windows(5) {
            assert_eq!(BTreeSet::from_iter(window.iter().map(|fault| fault.kind)).len(), 5);
        }
    }

    #[test]
    fn a_majority_is_left_unless_an_outage_is_allowed() {
        let sizes = |flags, nodes| {
            let all = faults(flags, 4, nodes).unwrap();
            Vec::from_iter(BTreeSet::from_iter(all.iter().map(|fault| fault.nodes.len())))
        };
        assert_eq!(sizes("", 5), [0, 1]);
        assert_eq!(sizes("--chaos-allow-outage --chaos-faults=kill,freeze", 3), [1, 2, 3]);
        assert_eq!(sizes("--chaos-faults=disconnect", 1), [0]);
        assert!(faults("", 4, 2).unwrap_err().to_string().contains("--chaos-allow-outage"));
    }

    #[test]
    fn chaos_flags_and_a_command_require_chaos() {
        assert_eq!(parse("--chaos -- pytest --tls").unwrap().command, ["pytest", "--tls"]);
        assert!(parse("").is_ok());
        for flags in ["-- true", "--chaos-seed=1", "--chaos true", "--chaos --chaos-interval=50"] {
            assert!(parse(flags).is_err(), "{flags}");
        }
    }
}
