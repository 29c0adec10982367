//! The feature level at which a run starts, and the steps of its upgrade.

use kontiki_state::catalog::FeatureLevel;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use super::{Profile, SeedParams};
use crate::entropy::derive_seed;
use crate::faults::Scenario;
use crate::workload::{Topics, Workload};

/// The levels at which the releases create clusters: e62d41a, 2a7ad36, df33928, and 0.1.0 to 0.3.0.
const RELEASED: [u32; 6] = [2, 7, 8, 9, 10, 11];
/// The share of seeds that start at a released level.
const UPGRADED_SHARE: f64 = 0.65;

/// The upgrade of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpgradePlan {
    /// The level at which the cluster is created.
    pub first: FeatureLevel,
    /// The levels that the operator asks for, in turn. Empty if the first level is the newest.
    pub raises: Vec<FeatureLevel>,
    /// Whether the nodes restart in turn among the faults, instead of before the clients start.
    pub is_rolling: bool,
}

impl UpgradePlan {
    /// Returns the plan with one raise to the newest level, or with none if `first` is the newest.
    #[must_use]
    pub fn from_level(first: FeatureLevel) -> Self {
        let raises = Vec::from_iter((first < FeatureLevel::NEWEST).then_some(FeatureLevel::NEWEST));
        Self { first, raises, is_rolling: false }
    }
}

impl SeedParams {
    /// Lets most seeds start at a released level. `profile` is the one that the user has named.
    #[must_use]
    pub fn with_drawn_upgrade(mut self, profile: Profile) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "upgrade"));
        let lowest = self.lowest_level(profile);
        let levels = RELEASED.into_iter().map(FeatureLevel).filter(|level| *level >= lowest);
        let levels: Vec<_> = levels.collect();
        let Some(&first) = levels.choose(&mut rng).filter(|_| rng.random_bool(UPGRADED_SHARE))
        else {
            return self;
        };
        let has_steps = rng.random_bool(0.5);
        let steps = levels.into_iter().filter(|level| has_steps && *level > first);
        let raises = steps.chain([FeatureLevel::NEWEST]).collect();
        // The checks of other runs do not expect a node to stop. A restored cluster must have
        // the backup's level.
        let may_restart = self.profile != Profile::Restore
            && self.kinds.iter().any(|kind| ["crash", "restart", "power-loss"].contains(kind));
        self.upgrade =
            UpgradePlan { first, raises, is_rolling: may_restart && rng.random_bool(0.5) };
        self
    }

    /// Replaces the upgrade: the cluster starts at the first of `levels`, and is raised to the
    /// others in turn.
    ///
    /// # Errors
    /// The levels do not rise to the newest one, or the run's setup needs a higher first level.
    pub fn with_levels(mut self, mut levels: Vec<FeatureLevel>) -> anyhow::Result<Self> {
        let (lowest, newest) = (self.lowest_level(self.profile), FeatureLevel::NEWEST);
        anyhow::ensure!(
            levels.is_sorted() && levels.last() == Some(&newest) && levels[0] >= lowest,
            "the levels of this run must start at {lowest} or higher, and rise to {newest}"
        );
        self.upgrade = UpgradePlan { first: levels.remove(0), raises: levels, is_rolling: false };
        Ok(self)
    }

    /// Returns the lowest level at which the run can start.
    fn lowest_level(&self, profile: Profile) -> FeatureLevel {
        let mut levels = vec![Topics::of(&self.clients).set_up_level()];
        // Only the clients of a general profile can wait for their level: the others are the
        // purpose of the run, or must keep a time limit.
        if !profile.is_general() || matches!(self.profile, Profile::Liveness | Profile::Restore) {
            levels.extend(self.clients.iter().copied().map(Workload::level));
        }
        if self.scenario == Some(Scenario::LostNode) {
            // The autopilot is off in a cluster that was created without it.
            levels.push(FeatureLevel::AUTOPILOT);
        }
        levels.into_iter().fold(FeatureLevel::OLDEST, FeatureLevel::max)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::faults::Nemesis;

    fn runs(profile: Profile) -> impl Iterator<Item = SeedParams> {
        let run =
            move |seed| SeedParams::new(seed, profile, None, None).with_drawn_upgrade(profile);
        (0..200).map(run)
    }

    #[test]
    fn most_seeds_of_every_profile_are_upgraded_to_the_newest_level() {
        for profile in Profile::ALL {
            let plans = runs(profile).map(|run| run.upgrade);
            let upgrades: Vec<_> = plans.filter(|it| it.first < FeatureLevel::NEWEST).collect();
            assert!((100..200).contains(&upgrades.len()), "{profile:?}");
            for plan in upgrades {
                assert!(plan.raises.is_sorted() && plan.raises[0] > plan.first, "{plan:?}");
                assert_eq!(plan.raises.last(), Some(&FeatureLevel::NEWEST));
            }
        }
    }

    #[test]
    fn swarm_starts_at_every_released_level() {
        let levels: BTreeSet<u32> = runs(Profile::Swarm).map(|run| run.upgrade.first.0).collect();
        assert_eq!(levels, RELEASED.into_iter().chain([FeatureLevel::NEWEST.0]).collect());
    }

    #[test]
    fn dropping_a_fault_leaves_the_others_as_they_are() {
        for run in runs(Profile::Swarm).take(40) {
            let all = Nemesis::new(&run, 0, &[]).plan();
            for (index, fault) in all.iter().enumerate() {
                let mut others = all.clone();
                others.remove(index);
                assert_eq!(Nemesis::new(&run, 0, &[fault.number]).plan(), others);
            }
        }
    }
}
