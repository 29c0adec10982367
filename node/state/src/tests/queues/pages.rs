//! Tests the pages in which in-flight messages are stored.

use kontiki_storage::id::Offset;

use super::{Fixture, QUEUE};
use crate::catalog::FeatureLevel;
use crate::queue::{Action, Grant, QueueSettings, read};

impl Fixture {
    /// Returns the last byte of the key of each row of in-flight messages, and its version.
    fn delivery_rows(&mut self) -> Vec<(u8, u8)> {
        self.shard.reload();
        let rows = self.shard.rows.all();
        let rows = rows.iter().filter(|(key, _)| key[8] == 33);
        rows.map(|(key, value)| (key[key.len() - 1], value[0])).collect()
    }

    /// Asserts that the stored leases of the first 64 offsets are exactly `grants`.
    fn assert_stored_leases(&mut self, grants: &[Grant]) {
        self.shard.reload();
        for offset in (0..64).map(Offset) {
            let stored = read::lease(&self.shard.rows, self.shard.space, QUEUE, offset, 0).unwrap();
            let grant = grants.iter().find(|grant| grant.offset == offset);
            assert_eq!(stored, grant.map(|grant| grant.lease), "offset {offset}");
        }
    }
}

#[test]
fn sixteen_leases_share_a_row() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(40);
    let mut grants = fixture.receive(40);
    assert_eq!(fixture.delivery_rows(), [(0, 2), (16, 2), (32, 2)]);
    fixture.settle(&grants.remove(20), Action::Return);
    for at in [16, 5, 0] {
        fixture.settle(&grants.remove(at), Action::Acknowledge);
        fixture.assert_stored_leases(&grants);
    }
    grants.extend(fixture.receive(1));
    while let Some(grant) = grants.pop() {
        fixture.settle(&grant, Action::Acknowledge);
        fixture.assert_stored_leases(&grants);
    }
    assert!(fixture.delivery_rows().is_empty());
}

#[test]
fn rows_of_single_messages_are_merged_when_their_page_changes() {
    let mut fixture = Fixture::at_level(FeatureLevel(FeatureLevel::DELIVERY_PAGES.0 - 1));
    fixture.create(QUEUE, QueueSettings::default());
    fixture.send(40);
    let mut grants = fixture.receive(19);
    fixture.settle(&grants.remove(17), Action::Acknowledge);
    fixture.raise_level(FeatureLevel::DELIVERY_PAGES);
    fixture.assert_stored_leases(&grants);
    fixture.settle(&grants.remove(3), Action::Acknowledge);
    assert_eq!(fixture.delivery_rows(), [(0, 2), (16, 1), (18, 1)]);
    fixture.assert_stored_leases(&grants);
    grants.extend(fixture.receive(1));
    assert_eq!(fixture.delivery_rows(), [(0, 2), (16, 2)]);
    fixture.assert_stored_leases(&grants);
}

#[test]
fn the_encoding_of_a_page_is_frozen() {
    let first_row = |level: FeatureLevel| {
        let mut fixture = Fixture::at_level(level);
        fixture.create(QUEUE, QueueSettings::default());
        fixture.send(3);
        fixture.receive(3);
        fixture.shard.reload();
        let rows = fixture.shard.rows.all();
        rows.iter().find(|(key, _)| key[8] == 33).unwrap().1.to_vec()
    };
    let single = first_row(FeatureLevel(FeatureLevel::DELIVERY_PAGES.0 - 1));
    // Version 2, and one run: its start, its count, and the frozen row of its first message.
    let page = [&[2, 0x81, 0x83, 0, 3], &single[1..]].concat();
    assert_eq!(first_row(FeatureLevel::DELIVERY_PAGES), page);
}
