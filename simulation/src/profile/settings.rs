//! The Raft, broker and cluster settings that a seed chooses.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use crate::entropy::derive_seed;

/// Returns random Raft settings with small limits, so that normally rare events, such as log purges
/// and snapshots, happen often.
pub(super) fn raft(rng: &mut SmallRng) -> kontiki_raft::Options {
    let heartbeat_ms = rng.random_range(50..=180);
    let election = heartbeat_ms * rng.random_range(3..=5);
    let mut pick = |values: &[u64]| *values.choose(rng).expect("the list is not empty");
    kontiki_raft::Options {
        heartbeat_ms,
        heartbeat_gather_ms: heartbeat_ms / 4,
        commit_gather_ms: heartbeat_ms / pick(&[1, 8]),
        replication_gather_ms: pick(&[0, 4, 40]),
        election_timeout_ms_min: election,
        election_timeout_ms_max: election + heartbeat_ms,
        leader_patience_ms: pick(&[0, 2_000, 2_000]),
        entry_bytes_max: pick(&[16 << 10, 256 << 10, 1 << 20]) as usize,
        entries_in_flight_max: pick(&[1, 4, 32, 32]) as usize,
        append_bytes_max: pick(&[8 << 10, 64 << 10, 1 << 20]) as usize,
        append_window: pick(&[1, 4, 32]) as usize,
        append_timeout_ms: 1_000,
        log_entries_keep: pick(&[5, 50, 500]),
        log_bytes_keep: pick(&[64 << 10, 1 << 20]),
        snapshot_part_bytes: pick(&[4 << 10, 64 << 10]) as usize,
        tail_bytes_max: 1 << 20,
        ..kontiki_raft::Options::default()
    }
}

pub(super) fn broker(seed: u64, has_streams: bool, rng: &mut SmallRng) -> kontiki_broker::Options {
    let mut options = kontiki_broker::Options::default();
    options.timers.retention_check_ms = rng.random_range(200..=1_000);
    options.timers.expiry_check_ms = 1_000;
    options.timers.topics_check_ms = rng.random_range(100..=500);
    options.route.timeout_ms = 8_000;
    options.route.open_timeout_ms = 500;
    if has_streams {
        options.queues.receive_bytes_max = receive_bytes_max(seed);
    }
    options
}

/// Returns the cluster settings. In half of the runs whose faults move replicas, the autopilot
/// reacts within the duration of a fault.
pub(super) fn cluster(
    seed: u64,
    has_moves: bool,
    rng: &mut SmallRng,
) -> kontiki_broker::cluster::Options {
    let mut options = kontiki_broker::cluster::Options {
        shards: rng.random_range(1..=3),
        check_ms: rng.random_range(100..=600),
        call_timeout_ms: 1_500,
        leader_return_ms: 3_000,
        leader_keep_ms: 8_000,
        leader_moves_max: 2,
        ..kontiki_broker::cluster::Options::default()
    };
    let mut rng = SmallRng::seed_from_u64(derive_seed(seed, "autopilot"));
    if has_moves && rng.random_bool(0.5) {
        options.node_down_ms = rng.random_range(1_000..=3_000);
        options.node_up_ms = rng.random_range(500..=3_000);
    }
    options
}

/// Returns a limit on receives that the large messages of the Streams suite exceed.
pub(super) fn receive_bytes_max(seed: u64) -> usize {
    let mut rng = SmallRng::seed_from_u64(derive_seed(seed, "streams"));
    *[4 << 10, 8 << 10, 16 << 10].choose(&mut rng).expect("the list is not empty")
}
