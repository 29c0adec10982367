//! `kontiki bench tracking`: compares the `queue` workload on a tracked and an untracked queue.

use crate::comparison::{Row, table};
use crate::queue::{self, QueueArgs};
use crate::{BenchArgs, Environment, progress};

/// Number of rounds. The median is reported.
const ROUNDS: usize = 3;
/// The lowest desired ratio to the throughput without tracking.
const TARGET: f64 = 0.7;
/// Longer than any run, as in production: no history expires during the measurement.
const TRACK_MS: u64 = 3_600_000;

/// Runs the variants alternately, each on a new cluster, and prints the results.
pub async fn run(args: &BenchArgs, environment: Environment) -> anyhow::Result<()> {
    args.reject_variants("tracking")?;
    let mut rows = Vec::new();
    for (figure, message_ids) in [("messages/s", false), ("with message-id: messages/s", true)] {
        progress(&format!("measuring {figure}"));
        let mut rates = [[0.0; 2]; ROUNDS];
        for round in &mut rates {
            for (rate, track_ms) in round.iter_mut().zip([None, Some(TRACK_MS)]) {
                let params = QueueArgs::tracked(track_ms, message_ids);
                *rate = queue::run(args, &params).await?.records_per_s.unwrap_or_default();
            }
        }
        rows.push(Row::measured(figure, 0, &rates).with_target_min(TARGET));
    }
    environment.print_rows(&rows, table)
}
