//! The feature level at which a run starts, and the steps of its upgrade.

use kontiki_state::catalog::FeatureLevel;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::{Profile, SeedParams};
use crate::entropy::derive_seed;

/// The share of seeds that start at the floor.
const UPGRADED_SHARE: f64 = 0.65;

/// The upgrade of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpgradePlan {
    /// The level at which the cluster is created.
    pub first: FeatureLevel,
    /// Whether the nodes restart in turn among the faults, instead of before the clients start.
    pub is_rolling: bool,
}

impl UpgradePlan {
    /// Returns the plan of a cluster that is created at `first`, without a rolling restart.
    pub fn from_level(first: FeatureLevel) -> Self {
        Self { first, is_rolling: false }
    }

    /// Whether the operator must raise the cluster to the newest level.
    pub fn has_raise(self) -> bool {
        self.first < FeatureLevel::NEWEST
    }
}

impl SeedParams {
    /// Lets most seeds start at the floor.
    #[must_use]
    pub fn with_drawn_upgrade(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "upgrade"));
        if !rng.random_bool(UPGRADED_SHARE) {
            return self;
        }
        // The checks of other runs do not expect a node to stop. A restored cluster must have
        // the backup's level.
        let may_restart = self.profile != Profile::Restore
            && self.kinds.iter().any(|kind| ["crash", "restart", "power-loss"].contains(kind));
        let is_rolling = may_restart && rng.random_bool(0.5);
        self.upgrade = UpgradePlan { first: FeatureLevel::FLOOR, is_rolling };
        self
    }

    /// Replaces the upgrade: the cluster starts at the first of `levels`, and ends at the last.
    ///
    /// # Errors
    /// The levels are not the newest one, alone or after the floor.
    pub fn with_levels(mut self, levels: &[FeatureLevel]) -> anyhow::Result<Self> {
        let (floor, newest) = (FeatureLevel::FLOOR, FeatureLevel::NEWEST);
        anyhow::ensure!(
            levels == [floor, newest] || levels == [newest],
            "the levels must be `{floor},{newest}` or `{newest}`"
        );
        self.upgrade = UpgradePlan::from_level(levels[0]);
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Nemesis;

    fn runs(profile: Profile) -> impl Iterator<Item = SeedParams> {
        let run = move |seed| SeedParams::new(seed, profile, None, None).with_drawn_upgrade();
        (0..200).map(run)
    }

    #[test]
    fn most_seeds_of_every_profile_start_at_the_floor() {
        for profile in Profile::ALL {
            let upgrades = runs(profile).filter(|run| run.upgrade.first == FeatureLevel::FLOOR);
            assert!((100..200).contains(&upgrades.count()), "{profile:?}");
        }
    }

    #[test]
    fn recorded_runs_start_at_the_floor_or_at_the_newest_level() {
        let (floor, newest) = (FeatureLevel::FLOOR, FeatureLevel::NEWEST);
        let first = |levels: &[FeatureLevel]| {
            let params = SeedParams::new(1, Profile::Calm, None, None).with_levels(levels);
            params.ok().map(|it| it.upgrade.first)
        };
        assert_eq!(first(&[floor, newest]), Some(floor));
        assert_eq!(first(&[newest]), Some(newest));
        assert_eq!(first(&[FeatureLevel::OLDEST, newest]), None);
        assert_eq!(first(&[]), None);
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
