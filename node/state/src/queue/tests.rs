//! Compatibility with rows of earlier releases. Command tests need a whole shard and are in
//! `kontiki-state`.

use std::collections::BTreeSet;

use kontiki_storage::id::ShardId;

use crate::fixtures::frozen::hex;
use crate::partition::PartitionState;
use crate::queue::delivery::DeliveryRow;
use crate::queue::message::{MessageRow, OutboxRow};
use crate::queue::{PriorityOrder, QueueSettings, QueueState};
use crate::settings::UNLIMITED;

fn unhex(text: &str) -> Vec<u8> {
    let digit = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(digit).collect()
}

/// Queue rows written by earlier releases still decode, and encode back to the same bytes.
#[test]
fn rows_of_earlier_releases_round_trip() {
    let shard = ShardId(1);
    let mut seen = BTreeSet::new();
    for line in include_str!("tests/frozen/rows.txt").lines() {
        let (key, value) = line.split_once(' ').unwrap();
        let (key, value) = (unhex(key), unhex(value));
        let encoded = match key[8] {
            16 => {
                let state = PartitionState::decode(shard, &value).unwrap();
                let settings = state.kind.queue().unwrap();
                let default = QueueSettings::default();
                assert_eq!(settings.retention_ms, UNLIMITED);
                assert_eq!(settings.priority_order, PriorityOrder::Strict);
                assert_eq!(settings.backoff_classes, default.backoff_classes);
                assert!(!settings.fair_groups);
                state.encode()
            }
            32 => {
                let state = QueueState::decode(shard, &value).unwrap();
                assert_eq!((state.retained_to, state.skipped_groups, state.leads.len()), (0, 0, 0));
                assert_eq!(state.delayed, 0);
                state.encode()
            }
            33 => {
                let held = DeliveryRow::decode(shard, &value).unwrap();
                assert!(!held.message.history);
                held.encode()
            }
            34 => MessageRow::decode(shard, &value).unwrap().encode(),
            43 => OutboxRow::decode(shard, &value).unwrap().encode(),
            _ => continue,
        };
        assert_eq!(hex(&encoded), hex(&value));
        seen.insert(key[8]);
    }
    assert_eq!(seen, BTreeSet::from([16, 32, 33, 34, 43]));
}
