//! The `mutants` command: verifies that the checks detect each mutant (deliberate bug). A seed that
//! fails in the same way without the mutant does not count as detecting it.
//!
//! Each mutant is first replayed with its seed from `mutant-seeds.txt`. Any code change can alter
//! the run of a seed, so if that seed no longer detects the mutant, other seeds are searched.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::OnceLock;

use anyhow::{Context as _, bail};
use clap::Args;

use super::child::{ChildArgs, Children, Ended};
use super::names::{self, mutant_parser, profile_parser};
use super::one::OneArgs;
use super::parallel::{Heard, Stop, in_parallel};
use super::scene::Variant;
use super::{Verdict, terminal};
use crate::report::Finished;

/// One line per mutant: its name, and a seed that detects it with the mutant's default profile.
const KNOWN_SEEDS: &str = include_str!("../../mutant-seeds.txt");

/// Arguments of the `mutants` command.
#[derive(Debug, Clone, Args)]
pub struct MutantsArgs {
    /// Maximum number of seeds to try for each mutant.
    #[arg(long, value_name = "NUMBER", default_value_t = 40)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,
    /// First of the consecutive seeds to try.
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub first_seed: u64,
    /// Fault profile (default: the profile that detects each mutant soonest).
    #[arg(long, value_parser = profile_parser())]
    pub profile: Option<String>,
    /// Test only this mutant; may be repeated.
    #[arg(long, value_name = "NAME", value_parser = mutant_parser())]
    pub mutant: Vec<String>,
    /// Search from the first seed, without replaying the known seeds. Implied by --profile.
    #[arg(long)]
    pub search: bool,
    /// Write the known seeds, including newly found ones, to a file such as
    /// simulation/mutant-seeds.txt.
    #[arg(long, value_name = "FILE", conflicts_with = "profile")]
    pub save: Option<PathBuf>,
    /// Limits for the child processes.
    #[command(flatten)]
    pub children: ChildArgs,
}

/// Finds a detecting seed for each mutant and prints the results.
///
/// # Errors
/// Fails if the simulation cannot be run.
pub fn run(args: &MutantsArgs) -> anyhow::Result<Verdict> {
    let children = Children::new(&args.children)?;
    let mut mutants = args.mutant.clone();
    if mutants.is_empty() {
        mutants = names::mutants().into_iter().map(str::to_owned).collect();
    }
    let width = mutants.iter().map(String::len).max().unwrap_or_default();
    let mut verdict = Verdict::Passed;
    let mut known = known_seeds();
    let use_known = !args.search && args.profile.is_none();
    let mut replayed =
        if use_known { replay(args, &children, &mutants, &known) } else { BTreeMap::new() };
    for mutant in &mutants {
        let (seeds, noticed) = match replayed.remove(mutant.as_str()) {
            Some(finished) => (1, Some(finished)),
            None => search(args, &children, mutant)?,
        };
        let Some(finished) = noticed else {
            terminal::say(&format!("{mutant:width$}  NOT DETECTED in {seeds} seeds"));
            verdict = Verdict::Failed;
            continue;
        };
        terminal::say(&format!("{mutant:width$}  {}", noticed_by(&finished, seeds)));
        known.insert(mutant, finished.seed);
    }
    if let Some(path) = &args.save {
        std::fs::write(path, format_seeds(&known))
            .with_context(|| format!("failed to write {}", path.display()))?;
    } else if use_known && known != known_seeds() {
        terminal::say("note: some known seeds are outdated; update them with `make mutant-seeds`");
    }
    Ok(verdict)
}

fn noticed_by(finished: &Finished, seeds: u64) -> String {
    let way = finished.failure().unwrap_or_default();
    format!("detected after {seeds} seeds by {way} (seed {})", finished.seed)
}

fn known_seeds() -> BTreeMap<&'static str, u64> {
    let parse = |line: &'static str| {
        let (name, seed) = line.split_once(' ')?;
        Some((name, seed.parse().ok()?))
    };
    KNOWN_SEEDS.lines().filter(|line| !line.starts_with('#')).filter_map(parse).collect()
}

fn format_seeds(seeds: &BTreeMap<&str, u64>) -> String {
    let mut text = String::from(
        "# A seed that detects each deliberate bug. Written by `make mutant-seeds`.\n",
    );
    for (name, seed) in seeds {
        writeln!(text, "{name} {seed}").expect("writing to a string cannot fail");
    }
    text
}

/// Runs each mutant with its known seed, and returns the runs that detected their mutant.
fn replay<'a>(
    args: &MutantsArgs,
    children: &Children,
    mutants: &'a [String],
    known: &BTreeMap<&str, u64>,
) -> BTreeMap<&'a str, Finished> {
    let jobs: Vec<(&str, u64)> = mutants
        .iter()
        .filter_map(|name| Some((name.as_str(), *known.get(name.as_str())?)))
        .collect();
    // Mutants with the same profile and seed share one control run without a mutant.
    let key = |(name, seed): (&str, u64)| (names::profile_of(name), seed);
    let controls: BTreeMap<_, _> = jobs.iter().map(|job| (key(*job), OnceLock::new())).collect();
    let work = |(name, seed): (&'a str, u64), stop: &Stop| {
        let run = |mutant: Option<&str>| {
            let (profile, mutant) = (names::profile_of(name).to_owned(), mutant.map(str::to_owned));
            let scene = Variant { profile, mutant, ..Variant::default() }.scene(seed);
            children.run(&OneArgs { scene, ..OneArgs::default() }, stop)
        };
        let control = || controls[&key((name, seed))].get_or_init(|| run(None)).clone();
        (name, Trial::judge(run(Some(name)), control))
    };
    let mut noticed = BTreeMap::new();
    in_parallel(args.children.jobs(), jobs.iter().copied(), work, |heard| {
        if let Heard::Done((name, Trial::Noticed(finished))) = heard {
            noticed.insert(name, *finished);
        }
        ControlFlow::Continue(())
    });
    noticed
}

/// The result of running one seed with a mutant.
enum Trial {
    /// The run fails because of the mutant.
    Noticed(Box<Finished>),
    /// The run passes, or fails in the same way without the mutant.
    Silent,
    /// The run was canceled because its result is no longer needed.
    Stopped,
    /// The simulation cannot be run.
    Unable(String),
}

impl Trial {
    /// Classifies a run with the mutant. If it failed, `control` runs the same seed without the
    /// mutant.
    fn judge(with: Ended, control: impl FnOnce() -> Ended) -> Self {
        match with {
            Ended::Finished(with) if with.failure().is_some() => Self::of(with, control()),
            Ended::Finished(_) => Self::Silent,
            Ended::Stopped => Self::Stopped,
            Ended::Unable(why) => Self::Unable(why),
        }
    }

    /// Compares a run that failed with the mutant to the same run without it.
    fn of(with: Box<Finished>, without: Ended) -> Self {
        match without {
            Ended::Finished(without) if without.failure() == with.failure() => Self::Silent,
            Ended::Finished(_) => Self::Noticed(with),
            Ended::Stopped => Self::Stopped,
            Ended::Unable(why) => Self::Unable(why),
        }
    }
}

/// Returns the number of seeds tried and the run that detected the mutant, if any.
fn search(
    args: &MutantsArgs,
    children: &Children,
    mutant: &str,
) -> anyhow::Result<(u64, Option<Finished>)> {
    let variant = Variant {
        profile: args.profile.clone().unwrap_or_else(|| names::profile_of(mutant).to_owned()),
        mutant: Some(mutant.to_owned()),
        ..Variant::default()
    };
    let (mut seeds, mut noticed, mut unable) = (0, None, None);
    let without = Variant { mutant: None, ..variant.clone() };
    let work = |count, stop: &Stop| {
        let seed = args.first_seed.wrapping_add(count);
        let run = |variant: &Variant| {
            let scene = variant.scene(seed);
            children.run(&OneArgs { scene, ..OneArgs::default() }, stop)
        };
        Trial::judge(run(&variant), || run(&without))
    };
    in_parallel(args.children.jobs(), 0..args.seeds, work, |heard| {
        match heard {
            Heard::Done(Trial::Noticed(finished)) => {
                seeds += 1;
                noticed = Some(*finished);
            }
            Heard::Done(Trial::Silent) => seeds += 1,
            Heard::Done(Trial::Unable(why)) => unable = Some(why),
            Heard::Done(Trial::Stopped) | Heard::Tick => {}
        }
        let is_enough = noticed.is_some() || unable.is_some();
        if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    match unable {
        Some(why) => bail!("failed to run the simulation: {why}"),
        None => Ok((seeds, noticed)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(died: Option<&str>) -> Box<Finished> {
        let died = died.map(str::to_owned);
        Box::new(Finished { died, ..Finished::default() })
    }

    #[test]
    fn every_bug_has_a_known_seed() {
        let mut names = names::mutants();
        names.sort_unstable();
        let known = known_seeds();
        assert_eq!(known.keys().copied().collect::<Vec<_>>(), names, "run `make mutant-seeds`");
        assert_eq!(format_seeds(&known), KNOWN_SEEDS);
    }

    #[test]
    fn what_fails_anyway_has_not_noticed_the_bug() {
        let with = || ended(Some("exit status: 101"));
        let same = Trial::of(with(), Ended::Finished(with()));
        assert!(matches!(same, Trial::Silent));
        let sound = Trial::of(with(), Ended::Finished(ended(None)));
        assert!(matches!(sound, Trial::Noticed(_)));
        assert!(matches!(Trial::of(with(), Ended::Stopped), Trial::Stopped));
    }
}
