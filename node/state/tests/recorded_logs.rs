//! Replays the logs that released versions have recorded. A replica that applies them late, with
//! this version, must reach the rows and replies of its peers. See `recorded_logs/README.md`.

#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "the test reads its files")]

use std::fs;
use std::path::{Path, PathBuf};

use kontiki_state::Stamp;
use kontiki_state::hash::state_hash;
use kontiki_state::shard::{Effects, ShardMachine, decode_outcome};
use kontiki_storage::id::{LogIndex, SegmentId, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::memory::{Disk, MemoryEngine};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::{Engine as _, WriteBatch};
use minicbor::bytes::ByteVec;

/// The format of `simulation/src/run/logs.rs`.
type ShardLog = (u32, Vec<Command>);
type Command = (u64, u64, i64, ByteVec, Vec<Payload>);
type Payload = (u32, u32, Option<ByteVec>);

/// The number of commands between two digests. The recorded digests fix it.
const COMMANDS_PER_DIGEST: usize = 200;

/// Applies a shard's log, and returns a line of digests for each group of commands.
fn replay((shard, commands): &ShardLog) -> Vec<String> {
    let (space, engine) = (Space::first(ShardId(*shard)), MemoryEngine::open(&Disk::new()));
    let mut stored = 0;
    let mut payload = |&(length, crc, ref inline): &Payload| {
        stored += 1;
        let location = PayloadLocation { segment: SegmentId(1), offset: stored, length, crc };
        let inline = inline.as_ref().map(|bytes| PayloadRef::Inline(bytes.to_vec().into()));
        inline.unwrap_or(PayloadRef::Stored(location))
    };
    let mut lines = Vec::new();
    for group in commands.chunks(COMMANDS_PER_DIGEST) {
        let view = engine.as_ref();
        let mut machine = ShardMachine::load(view, space).unwrap();
        let (mut batch, mut effects) = (WriteBatch::new(), Effects::default());
        let mut replies = 0;
        for &(index, term, time_ms, ref command, ref payloads) in group {
            let stamp = Stamp { index: LogIndex(index), term, time_ms };
            let payloads: Vec<_> = payloads.iter().map(&mut payload).collect();
            let reply = machine.apply(view, stamp, command, &payloads, &mut batch, &mut effects);
            replies = add_reply(replies, &reply.unwrap());
        }
        machine.flush(&mut batch);
        engine.write(batch).unwrap();
        let (first, last) = (group[0].0, group[group.len() - 1].0);
        let level = machine.feature_level().unwrap_or_default();
        let rows = state_hash(view, space).unwrap();
        lines.push(format!(
            "shard {shard} entries {first}-{last} level {level} rows {rows:016x} replies \
             {replies:08x}"
        ));
    }
    lines
}

/// A rejection counts only with its code, so that its wording can improve.
fn add_reply(digest: u32, reply: &[u8]) -> u32 {
    match decode_outcome(reply) {
        Ok(Err(rejection)) => crc32c::crc32c_append(digest, &rejection.code().to_be_bytes()),
        Ok(Ok(_)) | Err(_) => crc32c::crc32c_append(digest, reply),
    }
}

/// Returns the first difference between the replay of a recording and its digests.
fn difference(recording: &Path) -> Option<String> {
    let bytes = zstd::decode_all(fs::read(recording).unwrap().as_slice()).unwrap();
    let logs: Vec<ShardLog> = minicbor::decode(&bytes).unwrap();
    let replayed: Vec<String> = logs.iter().flat_map(replay).collect();
    let path = recording.with_extension("txt");
    if !path.exists() && std::env::var_os("KONTIKI_WRITE_DIGESTS").is_some() {
        fs::write(&path, replayed.join("\n") + "\n").unwrap();
    }
    let name = path.display();
    let recorded = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!(recorded.lines().count(), replayed.len(), "the number of lines in {name}");
    let (recorded, replayed) = recorded.lines().zip(&replayed).find(|(old, new)| old != new)?;
    Some(format!("{name}\n  recorded: {recorded}\n  replayed: {replayed}"))
}

#[test]
fn the_logs_of_released_levels_give_the_recorded_rows_and_replies() {
    let files = fs::read_dir("tests/recorded_logs").unwrap().map(|file| file.unwrap().path());
    let recordings: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|it| it == "zst")).collect();
    assert!(!recordings.is_empty());
    let differences: Vec<String> = recordings.iter().filter_map(|it| difference(it)).collect();
    assert!(
        differences.is_empty(),
        "`apply` has changed at a released level; new behavior needs a new level:\n{}",
        differences.join("\n")
    );
}
