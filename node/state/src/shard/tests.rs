//! Tests that existing logs stay readable and that invalid commands are rejected.

mod frozen;
mod moves;

use bytes::Bytes;
use kontiki_storage::id::{PartitionId, ShardId};

use super::{Command, Reply, decode_outcome};
use crate::rejection::Rejection;
use crate::tests::Shard;
use crate::{catalog, partition};

#[test]
fn undecodable_commands_are_rejected_without_changes() {
    for shard in [0, 1] {
        let mut shard = Shard::new(shard);
        for bytes in [&b""[..], b"\x02rest", b"\x01", b"\x01\xff\xff"] {
            let outcome = decode_outcome(&shard.apply_bytes(bytes, &[])).unwrap();
            assert!(
                matches!(outcome, Err(Rejection::UnsupportedCommand { supported: 1, .. })),
                "{outcome:?}"
            );
        }
        assert!(shard.batch.is_empty(), "a rejected command changed the state");
    }
}

#[test]
fn trailing_bytes_are_an_error() {
    let command = Command::from(partition::Command::Expire { limit: 1 });
    let mut longer = command.encode().to_vec();
    longer.push(0);
    assert_eq!(Command::decode(&command.encode()), Ok(command));
    assert!(Command::decode(&longer).is_err());
}

#[test]
fn corrupt_commands_never_panic() {
    let command = frozen::commands().remove(0).1.encode();
    for at in 0..command.len() {
        for bit in 0..8 {
            let mut corrupt = command.to_vec();
            corrupt[at] ^= 1 << bit;
            let _ = Command::decode(&corrupt);
        }
        let _ = Command::decode(&command[..at]);
    }
    // An array header with a huge length.
    let _ = Command::decode(&Bytes::from_static(b"\x01\x82\x01\x81\x82\x0b\x82\x01\x9b\x7f\xff"));
}

#[test]
fn shards_accept_only_commands_of_their_kind() {
    let outcome = Shard::new(0).apply(partition::Command::Expire { limit: 1 }, &[]);
    assert_eq!(outcome, Err(Rejection::WrongShard { shard: ShardId(0) }));
    let outcome = Shard::new(1).apply(catalog::Command::AllocateProducerIds { count: 1 }, &[]);
    assert_eq!(outcome, Err(Rejection::WrongShard { shard: ShardId(1) }));
    let delete = partition::Command::DeletePartition { partition: PartitionId(1), limit: 1 };
    let outcome = Shard::new(1).apply(delete, &[]);
    let deleted = partition::Reply::PartitionDeleted { remaining: 0 };
    assert_eq!(outcome, Ok(Reply::Partition(deleted)));
}
