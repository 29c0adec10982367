//! Restores the records of a topic from the messages that a feed has made of them.

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_queues::Message;
use kontiki_records::{BatchBuilder, Compression, Header};

use crate::is_copied_from;
use crate::message::{OFFSET, PARTITION, TIMESTAMP, TOMBSTONE};

/// The prefixes of the headers that feeds, and that dead-lettering and redrives add.
const SOURCE_PREFIX: &[u8] = b"kontiki.source.";
const DEAD_LETTER_PREFIX: &[u8] = b"kontiki.dlq.";
/// The epoch of a batch whose records may be from several.
const NO_LEADER_EPOCH: i32 = -1;

/// The records that a member has leased in one partition.
#[derive(Debug, Default)]
pub struct Acquired {
    /// Record batches with exactly these records, at their offsets in the topic.
    pub batches: Vec<Bytes>,
    /// Their offsets, in ascending order.
    pub ranges: Vec<AcquiredRange>,
}

/// Records with consecutive offsets and the same number of deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquiredRange {
    /// The first offset.
    pub first: u64,
    /// The last offset.
    pub last: u64,
    /// The number of deliveries, including this one.
    pub deliveries: u32,
}

/// A leased message, and the offset of its record.
#[derive(Debug)]
pub(super) struct Copy {
    pub(super) offset: u64,
    pub(super) message: Message,
}

fn number<T: std::str::FromStr>(headers: &[Header], name: &str) -> Option<T> {
    let value = headers.iter().rfind(|it| it.name == name)?.value.as_deref()?;
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// Returns the offset of a message's record, unless it is not a copy from this partition.
pub(super) fn offset_of(message: &Message, topic: &str, partition: u32) -> Option<u64> {
    let headers = &message.headers;
    let is_own = is_copied_from(topic, headers) && number(headers, PARTITION) == Some(partition);
    number(headers, OFFSET).filter(|_| is_own)
}

/// Whether a copy has failed in its group. The record's own headers precede those of the feed, and
/// do not count: a topic can collect the dead letters of any queue.
pub(super) fn is_redriven(headers: &[Header]) -> bool {
    let mut added = headers.iter().rev().take_while(|it| it.name != OFFSET);
    added.any(|it| it.name.starts_with(DEAD_LETTER_PREFIX))
}

pub(super) fn bytes_of(message: &Message) -> usize {
    BatchBuilder::record_bytes_max(message.key.as_deref(), Some(&message.body), &message.headers)
}

/// Encodes copies whose offsets are ascending and distinct.
pub(super) fn encode(copies: &[Copy]) -> Result<Acquired, Error> {
    let (mut acquired, mut builder) = (Acquired::default(), BatchBuilder::new(STORED_LIMITS));
    let mut rest = copies;
    while let Some(base) = rest.first().map(|it| it.offset) {
        // An offset delta has 31 bits, and a batch has a size limit.
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|it| {
            bytes += bytes_of(&it.message);
            it.offset - base < 1 << 30 && (it.offset == base || bytes < 16 << 20)
        });
        let (batch, later) = rest.split_at(fitting.count());
        builder.reserve(batch.iter().map(|it| bytes_of(&it.message)).sum());
        for Copy { offset, message } in batch {
            let headers = &message.headers;
            let own = headers.iter().filter(|it| {
                !it.name.starts_with(SOURCE_PREFIX) && !it.name.starts_with(DEAD_LETTER_PREFIX)
            });
            let is_tombstone = headers.iter().any(|it| it.name == TOMBSTONE);
            builder.skip_to((offset - base) as u32);
            builder.push_with(
                number(headers, TIMESTAMP).unwrap_or(message.sent_ms),
                message.key.as_deref(),
                (!is_tombstone).then_some(&message.body[..]),
                own.map(|it| (&it.name[..], it.value.as_deref())),
            )?;
            let (offset, deliveries) = (*offset, message.acquired);
            match acquired.ranges.last_mut() {
                Some(it) if it.last + 1 == offset && it.deliveries == deliveries => {
                    it.last = offset;
                }
                Some(_) | None => {
                    acquired.ranges.push(AcquiredRange { first: offset, last: offset, deliveries });
                }
            }
        }
        let built = builder.finish(Compression::None, None)?;
        acquired.batches.push(built.at(base.cast_signed(), NO_LEADER_EPOCH).into_bytes());
        rest = later;
    }
    Ok(acquired)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dead_letter_headers_after_those_of_the_feed_mark_a_redrive() {
        let dead = || Header::new("kontiki.dlq.source", "jobs");
        let mut headers = vec![dead(), Header::new(OFFSET, "7"), Header::new(TIMESTAMP, "1")];
        assert!(!is_redriven(&headers));
        headers.push(dead());
        assert!(is_redriven(&headers));
    }
}
