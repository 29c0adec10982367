//! The flags of `kontiki dev --chaos`.

use std::ffi::OsString;

/// The chaos flags of `kontiki dev`.
#[derive(Debug, clap::Args)]
pub struct ChaosArgs {
    /// Kill, freeze, restart and isolate nodes, and drop client connections. Each fault waits for
    /// the recovery from the previous one. The data is temporary, unless --data-dir is set
    #[arg(long, conflicts_with = "check_ready")]
    pub chaos: bool,
    /// Seed that selects the order, nodes and durations of the faults [default: a random one]
    #[arg(long, requires = "chaos", value_name = "NUMBER")]
    pub chaos_seed: Option<u64>,
    /// Average pause before each fault, and average duration of a node's fault, from 10ms to 1h
    #[arg(long, requires = "chaos", default_value = "5s", value_name = "DURATION")]
    #[arg(value_parser = interval_ms)]
    pub chaos_interval: u64,
    /// Inject only these kinds of faults
    #[arg(long, requires = "chaos", value_enum, value_delimiter = ',', value_name = "KIND,...")]
    pub chaos_faults: Vec<Kind>,
    /// Let a fault hit any number of nodes instead of one, so that it can take down the majority
    #[arg(long, requires = "chaos")]
    pub chaos_allow_outage: bool,
    /// Clean up after the parent process, which is `kontiki dev --chaos`
    #[arg(long, hide = true)]
    pub chaos_watchdog: bool,
    /// With --chaos: run this command during the faults, then print a summary and exit with its
    /// status. It gets the addresses in KONTIKI_BOOTSTRAP, KONTIKI_KAFKA_ADDRESSES,
    /// KONTIKI_AMQP_ADDRESSES and so on. The file KONTIKI_CHAOS_LOG has a line for each past fault
    #[arg(last = true, requires = "chaos", value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    /// Send SIGKILL to a node, and start it again later
    Kill,
    /// Suspend a node, whose connections stay open
    Freeze,
    /// Stop a node gracefully, and start it again later
    Restart,
    /// Block the traffic between a node and the other nodes; clients still reach it
    Isolate,
    /// Discard the responses to all clients for a moment, then close their connections
    Disconnect,
}

impl Kind {
    /// Returns the name that `--chaos-faults` uses.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

fn interval_ms(text: &str) -> Result<u64, String> {
    let has_unit = text.parse::<i64>().is_err();
    let parsed = crate::commands::ms::<u64>(text).ok();
    let valid = parsed.filter(|ms| has_unit && (10..=3_600_000).contains(ms));
    valid.ok_or_else(|| "expected a duration from 10ms to 1h, such as 500ms or 5s".to_owned())
}
