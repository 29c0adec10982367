//! Reads a whole partition and verifies every record.

use crate::api::AnyNode;
use crate::ledger::ReadRecord;
use crate::payload::RecordId;

/// Reads all records below the current high watermark, through any node.
///
/// # Panics
/// Panics if a record is corrupt, if offsets are not consecutive, or if no node responds
/// successfully within a minute.
pub async fn read_all(nodes: &AnyNode, topic: &str, partition: u32) -> Vec<ReadRecord> {
    let (start, end) =
        nodes.retry("offsets", |api| async move { api.offsets(topic, partition).await }).await;
    assert_eq!(start, 0, "{topic} must start at offset 0");
    let mut read = Vec::new();
    let mut next = start;
    while next < end {
        let fetched = nodes
            .retry("a fetch", |api| async move { api.fetch(topic, partition, next, 1_000).await })
            .await;
        assert!(fetched.high_watermark >= end, "the high watermark of {topic} decreased");
        for record in &fetched.records {
            assert_eq!(record.offset, next, "offsets must be consecutive");
            let value = record.value.as_deref().unwrap_or_default();
            let id = RecordId::from_value(value)
                .unwrap_or_else(|error| panic!("{topic}/{partition} offset {next}: {error}"));
            read.push(ReadRecord { offset: next, id });
            next += 1;
        }
        assert_eq!(fetched.next_offset, next, "next_offset must follow the last record");
    }
    read
}
