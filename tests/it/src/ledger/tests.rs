//! Tests that the check of written against read records detects each kind of violation.

use super::*;

fn read(records: &[(u64, u32, u64)]) -> Vec<ReadRecord> {
    let name = |&(offset, writer, number)| ReadRecord { offset, id: RecordId { writer, number } };
    records.iter().map(name).collect()
}

/// Returns a record of test writes: two acknowledged records at offsets 0 and 1, and two
/// unacknowledged ones.
fn ledger() -> Ledger {
    let ledger = Ledger::new();
    assert_eq!(ledger.record_sent(0, 0, 2), 0);
    ledger.record_acknowledged(0, 0, 0, 2, 0);
    assert_eq!(ledger.record_sent(0, 0, 1), 2);
    assert_eq!(ledger.record_sent(0, 1, 1), 0);
    ledger
}

#[test]
fn valid_history_passes() {
    let counts = ledger().check(0, &read(&[(0, 0, 0), (1, 0, 1), (2, 1, 0), (3, 0, 2)]));
    assert_eq!(counts, RecordCounts { sent: 4, acknowledged: 2, read: 4 });
    // Unacknowledged records may be missing.
    assert_eq!(ledger().check(0, &read(&[(0, 0, 0), (1, 0, 1)])).read, 2);
}

#[test]
fn each_violation_is_detected() {
    type Records = &'static [(u64, u32, u64)];
    let cases: [(&str, Records); 7] = [
        ("acknowledged at 1, lost", &[(0, 0, 0)]),
        ("stored twice: at 1 and 2", &[(0, 0, 0), (1, 0, 1), (2, 0, 1)]),
        ("acknowledged at 0, read at 1", &[(0, 1, 0), (1, 0, 0), (2, 0, 1)]),
        ("comes after", &[(0, 0, 1), (1, 0, 0)]),
        ("number 1 is missing", &[(0, 0, 0), (1, 0, 2)]),
        ("offset 3 found at position 2", &[(0, 0, 0), (1, 0, 1), (3, 1, 0)]),
        ("never sent", &[(0, 0, 0), (1, 0, 1), (2, 7, 0)]),
    ];
    for (expected, records) in cases {
        let ledger = ledger();
        let violations =
            ledger.violations(&ledger.acknowledgements(), 0, &read(records)).join("\n");
        assert!(violations.contains(expected), "{expected:?} is not in {violations:?}");
    }
}
