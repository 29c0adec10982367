//! Tests of the index for lookups: its command, its lifetime, and its effect on compaction.

use kontiki_storage::engine::ScanLimit;
use kontiki_storage::id::Offset;
use kontiki_storage::key::index::IndexKeys;

use super::compaction::ID;
use super::transactions::{close, create, open};
use crate::partition::lookups::{self, IndexLookups, LookupRow, ROWS_MAX, RowChange};
use crate::partition::read::FetchLimit;
use crate::partition::{BatchChange, Command, Reply};
use crate::shard;
use crate::tests::Shard;
use crate::tests::frozen::hex;
use crate::transaction_id::Decision;

const ENABLED: &str = "cleanup_policy=compact lookups=true";

/// Returns an empty index of three batches with two records each.
fn three_batches() -> Shard {
    let mut shard = create(ENABLED);
    for _ in 0..3 {
        shard.line("append 1 n=2");
    }
    shard
}

/// Returns a command from the current progress to `next`.
fn command(shard: &Shard, next: u64, changes: &[(&str, Option<u64>)]) -> IndexLookups {
    let row = |offset| LookupRow {
        offset: Offset(offset),
        base_offset: Offset(offset / 2 * 2),
        deleted_ms: None,
    };
    let change = |&(key, offset): &(&str, Option<u64>)| RowChange {
        key: key.as_bytes().to_vec(),
        row: offset.map(row),
    };
    let changes = changes.iter().map(change).collect();
    let empty = IndexLookups::new(ID, shard.log().lookups.unwrap());
    IndexLookups { next: Offset(next), changes, ..empty }
}

fn apply(shard: &mut Shard, command: &IndexLookups) -> bool {
    let outcome = shard.apply(Command::IndexLookups(command.clone()), &[]);
    let Ok(shard::Reply::Partition(Reply::Compacted { applied })) = outcome else {
        panic!("{outcome:?}")
    };
    applied
}

fn index(shard: &mut Shard, next: u64, changes: &[(&str, Option<u64>)]) {
    let command = command(shard, next, changes);
    assert!(apply(shard, &command));
}

/// Returns all rows as `key@offset`.
fn rows(shard: &mut Shard) -> String {
    shard.reload();
    let keys = IndexKeys { space: shard.space, partition: ID };
    let rows = lookups::rows(&shard.rows, keys, keys.lookups(), ScanLimit::rows(100)).unwrap();
    let words = rows.iter().map(|(key, row)| format!("{}@{}", key.escape_ascii(), row.offset));
    words.collect::<Vec<_>>().join(" ")
}

/// Returns the range of offsets to index next, and the base offsets of its committed batches.
fn unindexed(shard: &mut Shard) -> Option<(u64, u64, Vec<u64>)> {
    shard.write();
    let keys = IndexKeys { space: shard.space, partition: ID };
    let limit = FetchLimit { bytes_max: u64::MAX, rows_max: 100 };
    let part = lookups::unindexed(&shard.rows, keys, limit).unwrap()?;
    Some((part.from.0, part.end.0, part.batches.iter().map(|it| it.base_offset.0).collect()))
}

#[test]
fn a_command_applies_only_at_the_expected_progress() {
    let mut shard = three_batches();
    let first = command(&shard, 3, &[("a", Some(0)), ("b", Some(2))]);
    assert!(apply(&mut shard, &first));
    assert_eq!(unindexed(&mut shard), Some((3, 6, vec![2, 4])));
    let delayed_deletion = command(&shard, 3, &[("b", None)]);
    index(&mut shard, 6, &[("a", None), ("b", Some(5))]);
    assert!(!apply(&mut shard, &first) && !apply(&mut shard, &delayed_deletion));
    assert_eq!((rows(&mut shard), unindexed(&mut shard)), ("b@5".to_owned(), None));
}

#[test]
fn an_invalid_command_changes_nothing() {
    let mut shard = three_batches();
    index(&mut shard, 2, &[]);
    let before = shard.hash();
    for (case, invalid) in [
        ("backward", command(&shard, 1, &[])),
        ("above the stable offset", command(&shard, 7, &[])),
        ("already indexed", command(&shard, 4, &[("a", Some(1))])),
        ("not indexed yet", command(&shard, 4, &[("a", Some(4))])),
        ("too many", command(&shard, 4, &vec![("a", None); ROWS_MAX + 1])),
        ("pruned too far", IndexLookups { pruned_to: Offset(1), ..command(&shard, 4, &[]) }),
    ] {
        assert!(!apply(&mut shard, &invalid), "{case}");
    }
    assert_eq!(shard.hash(), before);
}

#[test]
fn rows_go_with_the_setting_and_with_the_partition() {
    let mut shard = three_batches();
    let first = command(&shard, 2, &[("a", Some(1))]);
    assert!(apply(&mut shard, &first));
    shard.line(&format!("settings 1 version=2 {ENABLED} retention_ms=5"));
    assert_eq!(rows(&mut shard), "a@1");
    shard.line("settings 1 version=3 cleanup_policy=compact");
    assert_eq!((rows(&mut shard), shard.log().lookups), (String::new(), None));
    shard.line(&format!("settings 1 version=4 {ENABLED}"));
    assert!(!apply(&mut shard, &first), "the command is for the previous index");
    index(&mut shard, 2, &[("b", Some(1))]);
    shard.line("delete 1");
    assert_eq!(rows(&mut shard), "");
}

#[test]
fn compaction_changes_only_indexed_batches() {
    let mut shard = three_batches();
    let remove =
        |base| [BatchChange { base_offset: Offset(base), record_count: 2, replacement: None }];
    index(&mut shard, 3, &[]);
    assert!(!shard.rewrite(&remove(2)));
    assert!(shard.rewrite(&remove(0)));
    index(&mut shard, 4, &[]);
    assert!(shard.rewrite(&remove(2)));
}

#[test]
fn open_and_aborted_transactions_and_deleted_records_are_not_indexed() {
    let mut shard = create(ENABLED);
    shard.line("append 1 n=2");
    open(&mut shard, 5);
    open(&mut shard, 6);
    shard.line("append 1 transactional by=5/0/0");
    shard.line("append 1 transactional by=6/0/0");
    assert_eq!(unindexed(&mut shard), Some((0, 2, vec![0])));
    close(&mut shard, 5, Decision::Abort);
    close(&mut shard, 6, Decision::Commit);
    shard.line("append 1 by=5/0/1");
    shard.line("delete_records 1 before=1");
    assert_eq!(unindexed(&mut shard), Some((1, 7, vec![0, 3, 6])));
    shard.line("delete_records 1");
    assert_eq!(unindexed(&mut shard), Some((7, 7, vec![])));
}

/// Changing these bytes breaks existing data.
#[test]
fn the_command_is_frozen() {
    let command = command(&three_batches(), 4, &[("a", Some(3)), ("b", None)]);
    let bytes = crate::codec::encode(1, &Command::IndexLookups(command));
    assert_eq!(hex(&bytes), "01821281850183010000040082824161820302814162");
}
