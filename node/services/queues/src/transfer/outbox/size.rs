//! Limits in bytes the messages that one attempt to transfer them loads.

use kontiki_state::partition::read::Batch;
use kontiki_state::queue::read as rows;
use kontiki_storage::id::Offset;

use crate::transfer::outbox::{NO_ROUTE, OutboxMessage, Source, TransferRoute};

/// Estimated size of the messages to load, which is about as much as one command moves.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Size of the stored batches to load, which may also hold other messages.
const STORED_BYTES_MAX: usize = 16 << 20;

impl Source<'_> {
    /// Returns the first of `messages` that are worth loading together: at least one.
    pub(super) fn loadable(
        &self,
        route: &TransferRoute,
        messages: &[OutboxMessage],
    ) -> Vec<OutboxMessage> {
        let (view, space) = self.shard.view();
        // Most dead letters without a route are only examined, and a later one may have a route.
        let bytes_max = if route.parked == Some(NO_ROUTE) { usize::MAX } else { MESSAGE_BYTES_MAX };
        let offsets = messages.iter().map(|message| message.outgoing.offset);
        // Loading the message reports a missing or corrupt row.
        let count = fitting(offsets, bytes_max, |offset| {
            let batch = rows::batch_of(view.as_ref(), space, self.queue, offset).ok()??;
            Some(StoredSize::of(&batch))
        });
        messages[..count].to_vec()
    }
}

/// The offsets and the size of a stored batch.
struct StoredSize {
    offsets: std::ops::Range<Offset>,
    bytes: usize,
    records: usize,
}

impl StoredSize {
    fn of(batch: &Batch) -> Self {
        Self {
            offsets: batch.base_offset..batch.next_offset(),
            bytes: batch.row.payload.len(),
            // Erased records take almost no space, so they would lower the average size.
            records: batch.row.record_count.saturating_sub(batch.row.erased).max(1) as usize,
        }
    }
}

/// Counts the leading messages that fit both limits. The first one always fits.
fn fitting(
    offsets: impl Iterator<Item = Offset>,
    message_bytes_max: usize,
    find: impl Fn(Offset) -> Option<StoredSize>,
) -> usize {
    let (mut count, mut message_bytes, mut stored_bytes) = (0, 0, 0);
    let mut batches: Vec<StoredSize> = Vec::new();
    for offset in offsets {
        let known = batches.iter().rposition(|batch| batch.offsets.contains(&offset));
        if known.is_none() {
            let Some(batch) = find(offset) else { return count.max(1) };
            stored_bytes += batch.bytes;
            batches.push(batch);
        }
        let batch = &batches[known.unwrap_or(batches.len() - 1)];
        message_bytes += batch.bytes / batch.records;
        let needs_too_many_batches = known.is_none() && stored_bytes > STORED_BYTES_MAX;
        if count > 0 && (message_bytes > message_bytes_max || needs_too_many_batches) {
            break;
        }
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_their_batches_are_limited_in_bytes() {
        // The message size, the messages per batch, the distance between offsets, and the count.
        for (size, records, distance, expected) in [
            (0, 1, 1, 256),
            (50_000, 10, 1, 20),
            (17 << 20, 1, 1, 1),
            (1 << 10, 1 << 10, 1 << 10, 16),
            (1 << 10, 32 << 10, 1, 256),
        ] {
            let find = |offset: Offset| {
                let base = offset.0 - offset.0 % records as u64;
                let offsets = Offset(base)..Offset(base + records as u64);
                Some(StoredSize { offsets, bytes: size * records, records })
            };
            let offsets = (0..256).map(|number| Offset(number * distance));
            assert_eq!(fitting(offsets, MESSAGE_BYTES_MAX, find), expected, "{size} bytes");
        }
        assert_eq!(fitting((0..9).map(Offset), MESSAGE_BYTES_MAX, |_| None), 1);
    }
}
