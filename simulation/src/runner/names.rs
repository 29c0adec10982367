//! The names of simulation profiles, fault kinds, checks and deliberate bugs (mutants), for the
//! command line and the `list` command. No other runner module knows these names.

use clap::builder::{PossibleValue, PossibleValuesParser};
use kontiki_checks::check::ALL;

use crate::bug::Bug;
use crate::faults::KINDS;
use crate::profile::{Profile, Script};

/// A name and its description.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamedItem {
    /// The name on the command line and in reports.
    pub name: &'static str,
    /// A one-sentence description.
    pub description: &'static str,
}

const fn named(name: &'static str, description: &'static str) -> NamedItem {
    NamedItem { name, description }
}

/// Returns all profiles.
pub fn profiles() -> Vec<NamedItem> {
    Profile::ALL.into_iter().map(|profile| named(profile.name(), profile.description())).collect()
}

/// Returns all fault kinds.
pub fn fault_kinds() -> Vec<NamedItem> {
    KINDS.iter().map(|kind| named(kind.name, kind.description)).collect()
}

/// Returns all checks, each with the invariant that it verifies.
pub fn checks() -> Vec<NamedItem> {
    ALL.iter().map(|check| named(check.name, check.guarantee)).collect()
}

/// Returns the names of all deliberate bugs that the simulation can enable.
pub fn mutants() -> Vec<&'static str> {
    Bug::all().map(Bug::name).collect()
}

/// Returns the value of `--profile` that exposes the named deliberate bug.
pub fn profile_of(mutant: &str) -> &'static str {
    let bug = Bug::all().find(|bug| bug.name() == mutant);
    bug.and_then(Script::exposing).map_or(Profile::Nemesis.name(), |script| script.name)
}

/// Returns the events that must occur at least once in a large batch of simulation runs. If one is
/// missing, the runs tested too little.
pub fn required_states(profile: &str, is_unmixed: bool) -> Vec<&'static str> {
    let mut states =
        vec!["replica became leader", "replica opened with state", "snapshot installed"];
    if [Profile::Swarm, Profile::Default, Profile::Disk].iter().any(|it| it.name() == profile) {
        states.extend(["segments compacted", "segment removed", "payload erased"]);
        states.extend(["file write torn", "directory change lost", "file sync failed"]);
    }
    if Profile::ALL.iter().any(|it| it.name() == profile && it.moves_partitions(is_unmixed)) {
        states.push("partition move committed");
    }
    states
}

/// Returns the invariant that a check verifies.
pub fn invariant(check: &str) -> Option<&'static str> {
    checks().into_iter().find(|named| named.name == check).map(|named| named.description)
}

/// Returns the value parser for `--profile`.
pub fn profile_parser() -> PossibleValuesParser {
    let profiles = profiles().into_iter().map(|p| PossibleValue::new(p.name).help(p.description));
    let scripts = Script::all().map(|script| PossibleValue::new(script.name).hide(true));
    PossibleValuesParser::new(profiles.chain(scripts))
}

/// Returns the value parser for `--mutant`.
pub fn mutant_parser() -> PossibleValuesParser {
    PossibleValuesParser::new(mutants())
}
