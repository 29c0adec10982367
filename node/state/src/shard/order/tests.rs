//! Tests of the order check.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::partition;
use crate::restore::{BackupId, RestoreCommand};
use crate::shard::{Command, decode_outcome};
use crate::tests::Shard;

fn expire() -> Bytes {
    Command::from(partition::Command::Expire { limit: 1 }).encode()
}

fn apply(
    shard: &mut Shard,
    (sender, number, predecessor): (u64, u64, u64),
    command: &[u8],
) -> Bytes {
    shard.apply_bytes(&Envelope { sender, number, predecessor }.wrap(command), &[])
}

fn is_applied(shard: &mut Shard, envelope: (u64, u64, u64)) -> bool {
    Skipped::decode(&apply(shard, envelope, &expire())).is_none()
}

#[test]
fn a_command_is_applied_only_directly_after_its_predecessor() {
    let mut shard = Shard::new(1);
    for (envelope, expected, case) in [
        ((7, 2, 1), false, "the first command is missing"),
        ((7, 3, 0), true, "a new round"),
        ((8, 1, 0), true, "another sender"),
        ((7, 4, 3), true, "the successor"),
        ((7, 4, 3), false, "a duplicate"),
        ((7, 6, 5), false, "a gap"),
        ((7, 1, 0), false, "the start of an earlier round"),
        ((7, 7, 0), true, "a new round after a gap"),
        ((7, 5, 4), false, "the rest of an earlier round"),
    ] {
        assert_eq!(is_applied(&mut shard, envelope), expected, "{case}");
        shard.reload();
    }
}

#[test]
fn rejected_and_empty_commands_block_no_successor() {
    let mut shard = Shard::new(1);
    assert!(decode_outcome(&apply(&mut shard, (7, 1, 0), b"invalid")).unwrap().is_err());
    let reply = apply(&mut shard, (7, 2, 1), b"");
    assert_eq!(Skipped::decode(&reply), Some(Skipped { last: Some(1) }));
    assert!(is_applied(&mut shard, (7, 3, 2)));
}

#[test]
fn a_batch_writes_one_row_for_each_sender_in_the_frozen_format() {
    let mut shard = Shard::new(1);
    assert!((0..20).all(|last| is_applied(&mut shard, (7, last + 1, last))));
    shard.machine.flush(&mut shard.batch);
    assert_eq!(shard.batch.ops().len(), 1);
    shard.write();
    let row_key = b"\0\0\0\x01\0\0\0\x01\x3d\0\0\0\0\0\0\0\x07";
    assert_eq!(shard.rows.get(Family::State, row_key).unwrap().unwrap()[..], [1, 0x83, 7, 20, 20]);
    assert!(!key::is_backed_up(key::strip_space(row_key)));
    let wrapped = Envelope { sender: 7, number: 2, predecessor: 1 }.wrap(b"x");
    assert_eq!(wrapped[..], *b"\x80\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01x");
    assert_eq!(Skipped { last: Some(2) }.encode()[..], [0x80, 2]);
}

#[test]
fn only_the_most_recent_senders_are_remembered() {
    let (mut shard, count) = (Shard::new(1), SENDERS_MAX as u64 + 10);
    for other in 1..=count {
        assert!(is_applied(&mut shard, (0, other, other - 1)));
        assert!(is_applied(&mut shard, (other, 1, 0)));
        shard.write();
    }
    shard.reload();
    assert_eq!(shard.machine.senders().unwrap().last.len(), SENDERS_MAX);
    assert!(!is_applied(&mut shard, (1, 2, 1)) && is_applied(&mut shard, (1, 3, 0)));
}

#[test]
fn a_round_continues_through_a_restore() {
    for reloads in [false, true] {
        let (mut shard, backup) = (Shard::new(1), BackupId([7; 16]));
        let finish = RestoreCommand::Finish { backup, parts: 0, era: None };
        for (last, step) in (0..).zip([RestoreCommand::Begin { backup }, finish]) {
            let reply = apply(&mut shard, (7, last + 1, last), &Command::from(step).encode());
            decode_outcome(&reply).unwrap().unwrap();
            if reloads {
                shard.reload();
            }
        }
        assert!(is_applied(&mut shard, (7, 3, 2)));
    }
}

fn config() -> ProptestConfig {
    let config = ProptestConfig::default();
    let is_random = config.rng_seed == RngSeed::Random;
    let rng_seed = if is_random { RngSeed::Fixed(1) } else { config.rng_seed };
    ProptestConfig { rng_seed, failure_persistence: None, ..config }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn replicas_agree_regardless_of_when_they_reload(
        steps in prop::collection::vec((0..3u64, 1..8u64, any::<bool>(), any::<bool>()), 1..60),
    ) {
        let (mut steady, mut restarting) = (Shard::new(1), Shard::new(1));
        for (sender, number, follows, reloads) in steps {
            let envelope = (sender, number, if follows { number - 1 } else { 0 });
            let reply = apply(&mut steady, envelope, &expire());
            prop_assert_eq!(reply, apply(&mut restarting, envelope, &expire()));
            if reloads {
                restarting.reload();
            }
        }
        prop_assert_eq!(steady.hash(), restarting.hash());
    }
}
