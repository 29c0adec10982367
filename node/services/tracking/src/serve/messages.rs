//! Finds messages on the leader, by offset or alias, and reads their states and histories.

use std::collections::BTreeSet;

use kontiki_base::Error;
use kontiki_queues::messages::receipt::Ids;
use kontiki_records::RecordRef;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::partition::read::Batch;
use kontiki_state::queue::tracking::{self, Alias, Bucket, Step, StepKind, Track};
use kontiki_state::queue::{FailureHistory, FailureKind, Message, read as rows};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;

use super::snapshot::Snapshot;
use crate::limits::{MESSAGES_MAX, PROBES_MAX, STEP_BYTES_MAX};
use crate::wire::{FoundMessage, Matches, MessageQuery, MessageState};

/// The header with a dead letter's id in the first queue that dead-lettered it.
const ORIGINAL_ID: &[u8] = b"kontiki.dlq.original-id";
/// Upper bound on the length of a native id.
const NATIVE_ID_BYTES_MAX: usize = 50;

pub(super) async fn find(
    snapshot: &Snapshot<'_>,
    query: &MessageQuery,
) -> Result<Matches<FoundMessage>, Error> {
    let Matches { items: aliased, is_truncated } = find_aliased(snapshot, query).await?;
    let (removed, live) = aliased.into_iter().partition::<Vec<_>, _>(|it| it.is_removed);
    let mut wanted: Vec<(u64, u64)> = live.iter().map(|it| it.message).collect();
    wanted.extend(&query.messages);
    wanted.extend(removed.iter().map(|it| it.message));
    let mut seen = BTreeSet::new();
    wanted.retain(|message| seen.insert(*message));
    let (mut found, mut bytes) = (Matches { items: Vec::new(), is_truncated }, 0);
    for (queue, offset) in wanted {
        if bytes > STEP_BYTES_MAX {
            found.is_truncated = true;
            break;
        }
        let is_named = query.messages.contains(&(queue, offset));
        let message = Box::pin(describe(snapshot, PartitionId(queue), Offset(offset))).await?;
        // An alias is deleted a little later than its message's history.
        let is_known = |message: &FoundMessage| is_named || message.is_tracked;
        if let Some(message) = message.filter(is_known) {
            bytes += message.step_bytes();
            found.items.push(message);
        }
    }
    Ok(found)
}

/// A message with a wanted alias. The order is that of preference: messages that are still in their
/// queues, then the newest of each queue in turn.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_removed: bool,
    /// The number of newer candidates in its queue.
    rank: usize,
    /// Its queue and offset.
    message: (u64, u64),
}

/// Returns the preferred messages among those that have one of the query's aliases.
async fn find_aliased(
    snapshot: &Snapshot<'_>,
    query: &MessageQuery,
) -> Result<Matches<Candidate>, Error> {
    let (mut found, mut probes) = (Matches::default(), 0);
    for &id in &query.queues {
        if probes >= PROBES_MAX {
            found.is_truncated = true;
            break;
        }
        let (queue, mut offsets) = (PartitionId(id), BTreeSet::<Offset>::new());
        if snapshot.partition(queue).await?.is_none() {
            continue;
        }
        for alias in &query.aliases {
            let newest = snapshot.read(|view, space| {
                tracking::find_alias(view, space, queue, alias, MESSAGES_MAX + 1)
            });
            offsets.extend(newest.await?);
        }
        probes += query.aliases.len();
        for (rank, offset) in offsets.into_iter().rev().take(MESSAGES_MAX + 1).enumerate() {
            probes += 1;
            let rows = snapshot.read(|view, space| Rows::read(view, space, queue, offset)).await?;
            let is_removed = rows.state == MessageState::Removed;
            found.items.push(Candidate { is_removed, rank, message: (id, offset.0) });
        }
    }
    found.items.sort_unstable();
    found.is_truncated |= found.items.len() > MESSAGES_MAX;
    found.items.truncate(MESSAGES_MAX);
    Ok(found)
}

/// Returns the message at an offset; `None` if the queue never had one there.
async fn describe(
    snapshot: &Snapshot<'_>,
    queue: PartitionId,
    offset: Offset,
) -> Result<Option<FoundMessage>, Error> {
    if snapshot.partition(queue).await?.is_none_or(|state| offset >= state.log_end_offset) {
        return Ok(None);
    }
    let now_ms = snapshot.reading.replica.time_ms();
    let Rows { batch, state, message, failures } =
        snapshot.read(|view, space| Rows::read(view, space, queue, offset)).await?;
    let track =
        snapshot.read(|view, space| tracking::track(view, space, queue, offset, now_ms)).await?;
    let is_tracked = track.is_some();
    let (steps, steps_omitted, earlier_ids) = match (track, batch) {
        (Some(Track { steps, omitted }), _) => {
            let has_earlier = steps.first().is_some_and(|it| {
                it.is_duplicate() || (it.kind == StepKind::Stored && !it.other_queue.is_empty())
            });
            let ids =
                if has_earlier { earlier_ids(snapshot, queue, offset).await? } else { Vec::new() };
            (steps, omitted, ids)
        }
        (None, Some(batch)) => {
            let steps = derived_steps(batch.row.append_time, message, failures);
            (steps, 0, Vec::from_iter(original_id(snapshot, batch, offset).await?))
        }
        (None, None) => (Vec::new(), 0, Vec::new()),
    };
    let (queue, offset) = (queue.0, offset.0);
    Ok(Some(FoundMessage { queue, offset, state, is_tracked, steps, steps_omitted, earlier_ids }))
}

/// The rows that a message has even without tracking.
struct Rows {
    batch: Option<Batch>,
    state: MessageState,
    message: Option<Message>,
    failures: FailureHistory,
}

impl Rows {
    fn read(
        view: &dyn View,
        space: Space,
        queue: PartitionId,
        offset: Offset,
    ) -> StorageResult<Self> {
        let batch = rows::batch_of(view, space, queue, offset)?;
        // A removed batch can be ahead of the cursor, where a message without rows is available.
        let unsettled = match rows::queue(view, space, queue)?.filter(|_| batch.is_some()) {
            Some(state) => rows::message_state(view, space, queue, &state, offset)?,
            None => None,
        };
        let state = match unsettled.map(|(state, _)| state) {
            Some(rows::MessageState::Available) => MessageState::Available,
            Some(rows::MessageState::Scheduled(_)) => MessageState::Scheduled,
            Some(rows::MessageState::Leased(_)) => MessageState::Leased,
            Some(rows::MessageState::Moving) => MessageState::Moving,
            Some(rows::MessageState::Kept) => MessageState::Kept,
            None => MessageState::Removed,
        };
        let failures = rows::history(view, space, queue, offset)?.unwrap_or_default();
        Ok(Self { batch, state, message: unsettled.map(|(_, message)| message), failures })
    }
}

/// Returns the steps that an untracked message's rows show: its first delivery, and its failures.
fn derived_steps(stored_ms: i64, message: Option<Message>, failures: FailureHistory) -> Vec<Step> {
    let step = |at_ms, kind, reason| Step {
        at_ms,
        kind,
        consumer: String::new(),
        reason,
        error: String::new(),
        other_queue: String::new(),
    };
    let mut steps = vec![step(stored_ms, StepKind::Stored, String::new())];
    if let Some(message) = message.filter(|message| message.acquired > 0) {
        let at_ms = message.first_acquired_ms.unwrap_or(0);
        steps.push(step(at_ms, StepKind::Delivered, String::new()));
    }
    for attempt in failures.attempts {
        let kind = match attempt.kind {
            FailureKind::Released => StepKind::Failed,
            FailureKind::LeaseExpired => StepKind::LeaseExpired,
            FailureKind::Rejected => StepKind::Rejected,
        };
        steps.push(step(attempt.at_ms, kind, attempt.class));
    }
    let reported =
        steps.iter_mut().rfind(|it| matches!(it.kind, StepKind::Failed | StepKind::Rejected));
    if let Some(last) = reported {
        last.error = failures.error;
    }
    steps
}

/// Returns the native ids among a tracked message's aliases.
async fn earlier_ids(
    snapshot: &Snapshot<'_>,
    queue: PartitionId,
    offset: Offset,
) -> Result<Vec<String>, Error> {
    let bucket = Bucket::of(offset);
    let aliases = snapshot.read(|view, space| tracking::aliases(view, space, queue, bucket));
    let aliases = aliases.await?.remove(&offset).unwrap_or_default();
    Ok(snapshot.reading.node.catalog.read(|catalog| {
        let id_of = |alias: &Alias| {
            let (queue, offset) = alias.native();
            let id = Ids::new(catalog, queue).message_id(offset);
            (tracking::native_alias(id.as_bytes()) == *alias).then_some(id)
        };
        aliases.iter().filter_map(id_of).collect()
    }))
}

async fn original_id(
    snapshot: &Snapshot<'_>,
    batch: Batch,
    offset: Offset,
) -> Result<Option<String>, Error> {
    let mut id = None;
    let read_header = |record: &RecordRef<'_>| {
        if record.offset.cast_unsigned() == offset.0
            && let Some((_, Some(value))) = record.headers.iter().find(|it| it.0 == ORIGINAL_ID)
            && value.len() <= NATIVE_ID_BYTES_MAX
        {
            id = String::from_utf8(value.to_vec()).ok();
        }
    };
    snapshot.visit(batch, read_header).await?;
    Ok(id)
}
