//! Reads a whole partition and verifies every record.

use crate::api::AnyNode;
use crate::ledger::Read;
use crate::payload::RecordName;

/// Reads all records below the current high watermark, through any node.
///
/// # Panics
/// Panics if a record is corrupt, if offsets are not consecutive, or if no node responds
/// successfully within a minute.
pub async fn read_all(nodes: &AnyNode, topic: &str, partition: u32) -> Vec<Read> {
    let (start, end) =
        nodes.ask("offsets", |api| async move { api.offsets(topic, partition).await }).await;
    assert_eq!(start, 0, "{topic} must start at offset 0");
    let mut read = Vec::new();
    let mut next = start;
    while next < end {
        let fetched = nodes
            .ask("a fetch", |api| async move { api.fetch(topic, partition, next, 1_000).await })
            .await;
        assert!(fetched.high_watermark >= end, "the high watermark of {topic} decreased");
        for record in &fetched.records {
            assert_eq!(record.offset, next, "offsets must be consecutive");
            let value = record.value.as_deref().unwrap_or_default();
            let name = RecordName::of_value(value)
                .unwrap_or_else(|why| panic!("{topic}/{partition} offset {next}: {why}"));
            read.push(Read { offset: next, name });
            next += 1;
        }
        assert_eq!(fetched.next_offset, next, "next_offset must follow the last record");
    }
    read
}
