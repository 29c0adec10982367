//! The workload that tests whether the cluster stays available: continuous writes through every
//! node, plus large records that make snapshots slow.

use std::cell::Cell;
use std::time::Duration;

use super::all_nodes::{each_node, produce, target_partition};
use super::{Context, record};
use crate::history::{PartitionName, RecordName};

/// Number of large records.
pub const BALLAST_RECORDS: usize = 50;
/// Size of the records that make snapshots slow. It fits into the smallest segment file that a
/// simulation configures.
const BALLAST_RECORD_BYTES: usize = 100_000;
/// Timeout for one write. It is long enough for a slow network, and short enough to leave time for
/// another write before the test's deadline.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Appends small records through each node, one at a time, without retries.
pub(super) async fn write(context: Context, partition: u32) {
    let (at, number) = (PartitionName { partition, ..target_partition(&context) }, Cell::new(0));
    let (context, at, number) = (&context, &at, &number);
    each_node(context, context.pace_ms, async |node, rng| {
        let name = RecordName { client: context.id.0, number: number.replace(number.get() + 1) };
        produce(context, node, at, name, record::padded(name, 0, rng), TIMEOUT).await;
    })
    .await;
}

/// Writes `BALLAST_RECORDS` large records to random partitions, to make snapshots slow.
pub(super) async fn store_ballast(mut context: Context) {
    let (mut number, mut stored) = (0, 0);
    while stored < BALLAST_RECORDS && !context.stopped() {
        let name = RecordName { client: context.id.0, number };
        number += 1;
        let value = record::padded(name, BALLAST_RECORD_BYTES, &mut context.rng);
        let (at, node) = (context.random_partition(), context.direct.random_node(&mut context.rng));
        if produce(&context, node, &at, name, value, TIMEOUT).await {
            stored += 1;
        } else {
            context.pause().await;
        }
    }
}
