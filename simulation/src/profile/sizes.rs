//! The message sizes, disk capacities and copy rates that a seed chooses.

use kontiki_storage::files;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use super::{Profile, SeedParams};
use crate::entropy::derive_seed;

/// The mix of message sizes that the producers, queue senders and AMQP publishers of a run send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageSizes {
    /// No padding, and half of the values are empty, so that only limits in items apply.
    Tiny,
    /// Mostly small messages, with some of 5 kB and a few of up to 100 kB.
    Mixed,
    /// Like `Mixed`, but many messages have 50 kB.
    Medium,
    /// Like `Mixed`, but a few messages are larger than any snapshot part, and as large as the
    /// limits on entries and fetches.
    Large,
}

impl MessageSizes {
    /// Returns the length of a message's padding; `None` for an empty message.
    pub fn padding_bytes(self, rng: &mut SmallRng) -> Option<usize> {
        Some(match (self, rng.random_range(0..200)) {
            (Self::Tiny, 0..100) | (_, 199) => return None,
            (Self::Tiny, _) => 0,
            (Self::Large, 0) => rng.random_range(300_000..1_000_000),
            (Self::Medium, 0..16) => 50_000,
            (_, 0..2) => rng.random_range(10_000..100_000),
            (_, 20..38) => rng.random_range(4_000..6_000),
            _ => rng.random_range(0..200),
        })
    }

    /// Returns roughly how many bytes a run stores on each replica.
    pub(super) fn volume_bytes(self) -> u64 {
        match self {
            Self::Tiny | Self::Mixed => 1 << 20,
            Self::Medium | Self::Large => 4 << 20,
        }
    }
}

impl SeedParams {
    /// Draws the message sizes, the disk capacity, and the rates of links, reads and copies.
    pub(super) fn with_sizes(mut self) -> Self {
        use MessageSizes::{Large, Medium, Mixed, Tiny};
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "sizes"));
        self.raft.scrub_interval_ms = rng.random_range(3_000..20_000);
        // The time limits of these runs assume their own sizes and speeds.
        if self.scenario.is_some() || matches!(self.profile, Profile::Overload | Profile::Order) {
            return self;
        }
        // The other seeds keep the default, because a short deadline also shortens the logs.
        let mut erasure = SmallRng::seed_from_u64(derive_seed(self.seed, "erasure"));
        if erasure.random_bool(0.5) {
            self.raft.erasure_deadline_ms = erasure.random_range(2_000..30_000);
        }
        let mixes = [Tiny, Mixed, Mixed, Medium, Large];
        self.message_sizes = *mixes.choose(&mut rng).expect("the list is not empty");
        if self.message_sizes >= Medium {
            // The largest segments are freed in steps.
            self.segment_bytes *= 3;
            // The lowest permitted limit.
            self.raft.link_message_bytes_max = 4 << 20;
        }
        let volume = self.message_sizes.volume_bytes();
        if rng.random_bool(0.4) {
            self.raft.copy_bytes_per_second = volume / rng.random_range(2..=8);
        }
        self.raft.scrub_bytes_per_second = volume / rng.random_range(1..=4);
        let may_fill = matches!(
            self.profile,
            Profile::Default
                | Profile::Disk
                | Profile::Membership
                | Profile::Nemesis
                | Profile::Swarm
        );
        // Tiny messages are stored in rows, which take no space.
        if may_fill && self.message_sizes != Tiny && rng.random_bool(0.4) {
            self.spare_disk_bytes = Some(rng.random_range(volume / 4..volume * 3 / 2));
            // As with the defaults, the lower limit exceeds any entry.
            self.raft.free_bytes_propose_min = volume * 5 / 8;
            self.raft.free_bytes_append_min = volume / 2;
        }
        self.with_speeds(&[20, 50, 200, 10_000], &[0, 0, 2, 10])
    }

    /// Whether the segment files are encrypted.
    pub fn is_encrypted(&self) -> bool {
        derive_seed(self.seed, "encryption").is_multiple_of(2)
    }

    /// Returns the settings of the segment files.
    pub fn segments(&self) -> files::Options {
        let is_rare = |name| derive_seed(self.seed, name).is_multiple_of(4);
        // One large segment would fill a small disk.
        let has_space = self.spare_disk_bytes.is_none() || self.segment_bytes <= 128 << 10;
        files::Options {
            segment_bytes: self.segment_bytes.into(),
            free_bytes_min: 0,
            preallocate: has_space && !is_rare("preallocation"),
            open_files_max: if is_rare("open files") { 2 } else { 256 },
        }
    }

    /// Returns the capacity of a node's payload disk; `u64::MAX` if it is unlimited. Capacities
    /// differ, so that one disk fills first.
    pub fn disk_bytes(&self, node: u32) -> u64 {
        let percent = 60 + derive_seed(self.seed, &format!("disk {node}")) % 80;
        let reserved = self.raft.free_bytes_propose_min;
        self.spare_disk_bytes.map_or(u64::MAX, |spare| reserved + spare * percent / 100)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seeds_draw_every_mix_with_small_and_unlimited_disks() {
        let all: Vec<_> =
            (0..200).map(|seed| SeedParams::new(seed, Profile::Default, None, None)).collect();
        assert!(all.iter().all(|params| params.raft.validate().is_ok()));
        let drawn = all.iter().map(|it| (it.message_sizes, it.disk_bytes(1) == u64::MAX));
        assert_eq!(drawn.collect::<BTreeSet<_>>().len(), 7);
        assert!(all.iter().any(|params| params.raft.copy_bytes_per_second > 0));
    }
}
