//! Implements the commands that the partition test scripts use.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId, ProducerId, SegmentId, TopicId};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};

use super::{ScriptLine, Shard, compression, format_rejection};
use crate::partition::read::{self, Batch, BatchReadPlan, FetchLimit, TimestampSearch};
use crate::partition::{
    Append, Attributes, BatchAppendReply, BatchHeader, Command, PartitionState, ProducerEpoch,
    ProducerStamp, Reply, Sequence, TrimReply,
};
use crate::settings::Compression;
use crate::shard;

pub(super) fn step(shard: &mut Shard, line: &ScriptLine<'_>) -> Vec<String> {
    let partition = || PartitionId(line.arg(0));
    let limit = || line.number("limit").unwrap_or(100);
    let command = match line.verb {
        "append" => return append(shard, line),
        "create" => Command::CreatePartition {
            partition: partition(),
            topic: TopicId(line.number("topic").unwrap_or(1)),
            settings_version: line.number("version").unwrap_or(1),
            settings: line.settings().effective(),
            queue: None,
            level: None,
        },
        "settings" => Command::UpdateSettings {
            partition: partition(),
            settings_version: line.number("version").unwrap(),
            settings: line.settings().effective(),
            queue: None,
        },
        "delete" => Command::DeletePartition { partition: partition(), limit: limit() },
        "retain" => Command::Retain { partition: partition(), limit: limit() },
        "delete_records" => Command::DeleteRecords {
            partition: partition(),
            before: line.number("before").map(Offset),
            limit: limit(),
        },
        "expire" => Command::Expire { limit: limit() },
        _ => return read(shard, line),
    };
    line.assert_consumed();
    format_outcome(shard.apply(command, &[]))
}

fn append(shard: &mut Shard, line: &ScriptLine<'_>) -> Vec<String> {
    let record_count = line.number("n").unwrap_or(1);
    let bytes: u32 = line.number("bytes").unwrap_or(100);
    let timestamp = line.number("ts").unwrap_or(shard.stamp.time_ms);
    let producer = line.text("by").map(|text| {
        let parts: Vec<i64> = text.split('/').map(|part| part.parse().unwrap()).collect();
        ProducerStamp {
            id: ProducerId(parts[0].try_into().unwrap()),
            epoch: ProducerEpoch(parts[1].try_into().unwrap()),
            base_sequence: Sequence(parts[2].try_into().unwrap()),
        }
    });
    let header = BatchHeader {
        record_count,
        last_offset_delta: line.number("delta").unwrap_or(record_count.saturating_sub(1)),
        base_timestamp: timestamp,
        max_timestamp: line.number("max_ts").unwrap_or(timestamp),
        bytes: line.number("header_bytes").unwrap_or(bytes),
        attributes: Attributes {
            compression: line.text("compression").map_or(Compression::None, compression),
            transactional: line.has("transactional"),
            control: line.has("control"),
        },
        producer,
    };
    let payload = if line.has("stored") {
        shard.stored += 1;
        let (segment, offset) = (SegmentId(1), shard.stored * 1_000);
        PayloadRef::Stored(PayloadLocation { segment, offset, length: bytes, crc: 7 })
    } else {
        PayloadRef::Inline(Bytes::from(vec![b'x'; usize::try_from(bytes).unwrap()]))
    };
    let append = Append {
        partition: PartitionId(line.arg(0)),
        payload: line.number("payload").unwrap_or(0),
        header,
        leader_term: line.number("leader_term"),
    };
    let command = if line.has("resuming") {
        Command::AppendResuming { append, wall_ms: None }
    } else {
        Command::Append(append)
    };
    line.assert_consumed();
    format_outcome(shard.apply(command, &[payload]))
}

fn format_outcome(outcome: shard::Outcome) -> Vec<String> {
    let reply = match outcome {
        Ok(shard::Reply::Partition(reply)) => reply,
        Ok(
            other @ (shard::Reply::Catalog(_)
            | shard::Reply::Queue(_)
            | shard::Reply::Group(_)
            | shard::Reply::Transaction(_)
            | shard::Reply::Restored(_)),
        ) => panic!("{other:?}"),
        Err(rejection) => return format_rejection(&rejection),
    };
    vec![match reply {
        Reply::Appended(BatchAppendReply { base_offset, append_time_ms, duplicate, .. }) => {
            let label = if duplicate { "duplicate of" } else { "appended at" };
            format!("{label} {base_offset}, time {append_time_ms}")
        }
        Reply::Retained(trimmed) | Reply::RecordsDeleted(trimmed) => {
            let TrimReply { log_start_offset, batches, bytes, more } = trimmed;
            format!("log start {log_start_offset}, removed {batches} ({bytes} B), more {more}")
        }
        Reply::PartitionCreated { .. }
        | Reply::PartitionDeleted { .. }
        | Reply::SettingsUpdated { .. }
        | Reply::Expired { .. }
        | Reply::Positions { .. }
        | Reply::Draining
        | Reply::Compacted { .. }
        | Reply::MoveStep { .. }
        | Reply::MovePrepared { .. }
        | Reply::Mirrored(_)
        | Reply::LevelRaised { .. } => format!("{reply:?}"),
    }]
}

fn read(shard: &mut Shard, line: &ScriptLine<'_>) -> Vec<String> {
    shard.write();
    if line.verb == "live" {
        return vec![format!("{} payloads", shard.rows.live.len())];
    }
    let (view, space, id) = (&shard.rows, shard.space, PartitionId(line.arg(0)));
    let Some(state) = read::partition(view, space, id).unwrap() else {
        return vec!["nothing".to_owned()];
    };
    assert_eq!(Some(&state), shard.machine.partitions().unwrap().get(id));
    let rows_max = line.number("rows").unwrap_or(100);
    let output = match line.verb {
        "show" => show(shard, id, &state),
        "fetch" => {
            let limit =
                FetchLimit { bytes_max: line.number("bytes").unwrap_or(u64::MAX), rows_max };
            let from = Offset(line.arg(1));
            match read::batches_from(view, space, id, &state, from, limit).unwrap() {
                BatchReadPlan::Batches(batches) if batches.is_empty() => "the end".to_owned(),
                BatchReadPlan::Batches(batches) => {
                    batches.iter().map(format_range).collect::<Vec<_>>().join(" ")
                }
                other @ (BatchReadPlan::BelowStart | BatchReadPlan::AboveEnd) => {
                    format!("{other:?}")
                }
            }
        }
        "at_timestamp" => {
            let (timestamp, from) = (line.arg(1), line.number("from").map(Offset));
            let found =
                read::batch_at_timestamp(view, space, id, &state, timestamp, from, rows_max);
            match found.unwrap() {
                TimestampSearch::Found(batch) => format_range(&batch),
                other @ (TimestampSearch::None | TimestampSearch::Continue(_)) => {
                    format!("{other:?}")
                }
            }
        }
        "newest" => read::batch_of_max_timestamp(view, space, id, &state, rows_max)
            .unwrap()
            .map_or("none".to_owned(), |batch| format_range(&batch)),
        "epoch" => {
            format!("{:?}", state.end_offset_for_epoch(line.arg(1), shard.stamp.term, false))
        }
        "due" => {
            let now = shard.stamp.time_ms;
            let retention = read::retention_due(view, space, id, &state, now).unwrap();
            let expiry = shard.machine.partitions().unwrap().expiry_due(now);
            format!("retention {retention}, expiry {expiry}")
        }
        other => panic!("unknown script command: {other}"),
    };
    line.assert_consumed();
    vec![output]
}

fn format_range(batch: &Batch) -> String {
    format!("{}..={}", batch.base_offset, batch.last_offset())
}

fn show(shard: &Shard, id: PartitionId, state: &PartitionState) -> String {
    let epochs: Vec<String> =
        state.epochs.iter().map(|epoch| format!("{}@{}", epoch.term, epoch.start)).collect();
    let producers = read::producers(&shard.rows, shard.space, id, 100).unwrap();
    let producers: Vec<String> = producers
        .iter()
        .map(|(id, producer)| {
            let last = producer.last().last_sequence();
            format!("{id}/{}/{last} ({})", producer.epoch, producer.window.len())
        })
        .collect();
    format!(
        "{:?}, {}..{}, first {}, {} batches, {} B, newest {}, epochs [{}], producers [{}]",
        state.phase,
        state.log_start_offset,
        state.log_end_offset,
        state.first_base_offset,
        state.batches,
        state.bytes,
        state.running_max_timestamp,
        epochs.join(" "),
        producers.join(" "),
    )
}
