//! Reads records for an AMQP stream consumer from a topic, starting at `x-stream-offset`. Records
//! of open and aborted Kafka transactions are not delivered.
//!
//! A stream has one sequence of offsets, so a topic with several partitions is refused.

use std::collections::VecDeque;
use std::time::Duration;

use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::Bytes;
use kontiki_broker::fetch::{FetchPartition, FetchedRecords, Isolation, Request};
use kontiki_broker::offsets::{OffsetSpec, Query};
use kontiki_broker::options::bounds::{BATCH_BYTES_MAX, WAIT_MS_MAX};
use kontiki_broker::{Code, Error, Kind, Routing, Session, host};
use kontiki_records::{Batch, BatchHeader, Limits, Record, RecordIter};

use super::FeedSink;
use crate::channel::precondition_failed;
use crate::channel::settler::RETRY_BACKOFF;
use crate::message::header_text;
use crate::message::outbound::OutboundMessage;
use crate::topology::AmqpError;
use crate::wire::fields::integer;

const OFFSET: &str = "x-stream-offset";
/// Size limit of one fetch; the first batch may exceed it.
const FETCH_BYTES: u32 = 512 << 10;
/// The search for the newest message doubles its range this many times, starting at one offset.
const REWIND_DOUBLINGS: u32 = 16;
/// How often a waiting consumer checks that its topic exists, and has no new partition.
const PARTITION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Read position and filter of one stream consumer.
pub(in crate::channel) struct StreamReader {
    topic: String,
    /// First offset to deliver. Earlier records in a fetched batch are skipped.
    first: u64,
    /// Offset of the next fetch.
    next: u64,
    batches: VecDeque<Bytes>,
    records: Option<RecordIter>,
    /// Accepted values of `x-stream-filter-value`; empty accepts all.
    filter: Vec<Option<Bytes>>,
}

impl StreamReader {
    pub(in crate::channel) async fn new(
        session: &Session,
        topic: &str,
        arguments: &FieldTable,
    ) -> Result<Self, AmqpError> {
        check_single_partition(session, topic)?;
        let argument = |name| arguments.inner().get(name);
        let (at, rewinds) =
            parse_start_position(argument(OFFSET), session.wall_ms()).ok_or_else(|| {
                let expected = "first, last, next, an offset, a timestamp or an interval like 7D";
                precondition_failed(format_args!("invalid arg '{OFFSET}': expected {expected}"))
            })?;
        let mut first = resolve_offset(session, topic, at).await?;
        if rewinds {
            first = Box::pin(last_message(session, topic, first)).await;
        }
        let mut filter: Vec<_> = match argument("x-stream-filter") {
            Some(AMQPValue::FieldArray(all)) => all.as_slice().iter().map(header_text).collect(),
            one => one.into_iter().map(header_text).collect(),
        };
        if !filter.is_empty() && argument("x-stream-match-unfiltered") == Some(&true.into()) {
            filter.push(None);
        }
        let (topic, batches) = (topic.to_owned(), VecDeque::new());
        Ok(Self { topic, first, next: first, batches, records: None, filter })
    }

    pub(super) async fn run(mut self: Box<Self>, mut sink: FeedSink) {
        loop {
            let host = sink.conn.host();
            let requested = tokio::select! {
                biased;
                requested = sink.next_demand() => requested,
                error = topic_deleted(host.session(), &self.topic) => {
                    return sink.send(Err(error)).await;
                }
            };
            let Some(max) = requested else { return };
            match sink.unless_stopped(Box::pin(self.read(&sink, max))).await {
                Some(Ok(messages)) => sink.send(Ok(messages)).await,
                Some(Err(error)) => return sink.send(Err(error)).await,
                None => return,
            }
        }
    }

    async fn read(&mut self, sink: &FeedSink, max: usize) -> Result<Vec<OutboundMessage>, Error> {
        loop {
            let mut messages = Vec::new();
            while messages.len() < max
                && let Some(record) = self.records.as_mut().and_then(Iterator::next)
            {
                messages.extend(self.filter_record(record?));
            }
            if !messages.is_empty() {
                return Ok(messages);
            }
            self.records = self.batches.pop_front().map(records).transpose()?;
            if self.records.is_none() {
                match self.fetch(sink.conn.host().session()).await {
                    Err(error) if error.is_retryable() => tokio::time::sleep(RETRY_BACKOFF).await,
                    fetched => fetched?,
                }
            }
        }
    }

    fn filter_record(&self, record: Record) -> Option<OutboundMessage> {
        let Record { offset, key, value, headers, .. } = record;
        let matches =
            self.filter.is_empty() || self.filter.contains(&headers.last("x-stream-filter-value"));
        (matches && offset.cast_unsigned() >= self.first).then(|| OutboundMessage {
            key,
            headers: headers.iter().collect(),
            body: value.unwrap_or_default(),
            counters: [Some((OFFSET, offset)), None],
            ..OutboundMessage::default()
        })
    }

    async fn fetch(&mut self, session: &Session) -> Result<(), Error> {
        let (offset, max_wait) = (self.next, Duration::from_millis(WAIT_MS_MAX.into()));
        let fetched = tokio::select! {
            biased;
            error = partitions_added(session, &self.topic) => return Err(error),
            fetched = fetch_committed(session, &self.topic, offset, max_wait) => fetched,
        };
        match fetched {
            Ok(fetched) => {
                (self.first, self.next) = (offset, fetched.next_offset);
                self.batches = fetched.batches.into();
            }
            // Retention has deleted the records at the consumer's offset: resume at the earliest
            // one.
            Err(error) if error.code == Code::OFFSET_OUT_OF_RANGE => {
                self.next = resolve_offset(session, &self.topic, OffsetSpec::Earliest).await?;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn check_single_partition(session: &Session, topic: &str) -> Result<(), Error> {
    let Some(count) = session.stream_partitions(topic).filter(|count| *count > 1) else {
        return Ok(());
    };
    let field = format!("partition count of stream {:?}", host::local(topic));
    Err(Error::invalid(&field, count, "1; to read all partitions, feed the topic into a queue"))
}

/// Waits until the topic has more than one partition.
async fn partitions_added(session: &Session, topic: &str) -> Error {
    loop {
        if let Err(error) = check_single_partition(session, topic) {
            return error;
        }
        tokio::time::sleep(PARTITION_CHECK_INTERVAL).await;
    }
}

/// Waits until the topic is deleted. A consumer without credit has no fetch that would report it.
async fn topic_deleted(session: &Session, topic: &str) -> Error {
    loop {
        tokio::time::sleep(PARTITION_CHECK_INTERVAL).await;
        // Only a request can tell a deleted topic from a stale copy of the catalog.
        if session.stream_partitions(topic).is_none()
            && let Err(error) = Box::pin(resolve_offset(session, topic, OffsetSpec::Earliest)).await
            && error.kind == Kind::NotFound
        {
            return error;
        }
    }
}

async fn fetch_committed(
    session: &Session,
    topic: &str,
    offset: u64,
    max_wait: Duration,
) -> Result<FetchedRecords, Error> {
    let (topic, max_bytes) = (topic.to_owned(), FETCH_BYTES);
    let request = Request {
        partitions: vec![FetchPartition { topic, partition: 0, offset, max_bytes }],
        min_bytes: 1,
        max_bytes,
        max_wait,
        routing: Routing::Forward,
        isolation: Isolation::Filtered,
    };
    session.fetch(request).await?.remove(0).outcome
}

/// Returns the offset of the newest message before `end`, which markers and aborted records can
/// follow. If they exceed the size of a fetch, the result can be an older message, or none.
async fn last_message(session: &Session, topic: &str, end: u64) -> u64 {
    let (mut from, mut log_start) = (end, 0);
    for doublings in 0..=REWIND_DOUBLINGS {
        from = end.saturating_sub(1 << doublings).max(log_start);
        // After an error, the consumer's first fetch retries or reports it.
        let Ok(fetched) = fetch_committed(session, topic, from, Duration::ZERO).await else {
            break;
        };
        let headers = fetched.batches.iter().filter_map(|batch| BatchHeader::peek(batch).ok());
        let mut offsets = headers.map(|header| header.last_offset().cast_unsigned());
        if let Some(last) = offsets.rfind(|offset| *offset < end) {
            return last;
        }
        log_start = fetched.log_start_offset;
        if from <= log_start {
            break;
        }
    }
    from
}

fn records(batch: Bytes) -> Result<RecordIter, Error> {
    // The batch was validated when it was written, against limits that can exceed the defaults.
    let any = i32::MAX.cast_unsigned();
    let limits = Limits {
        batch_bytes_max: BATCH_BYTES_MAX,
        decompressed_bytes_max: any,
        records_max: any,
        headers_max: any,
        ..Limits::default()
    };
    Ok(Batch::parse(batch, &limits)?.records(&limits)?)
}

/// Resolves a position to an offset. Returns the end offset if no record matches.
async fn resolve_offset(session: &Session, topic: &str, at: OffsetSpec) -> Result<u64, Error> {
    let query = |at| Query { topic: topic.to_owned(), partition: 0, at };
    // The end offset is the fallback if no record matches. Query it first, so that no record
    // appended between the two queries is skipped.
    let is_explicit = matches!(at, OffsetSpec::Offset(_));
    // Only an explicit offset may start within an open transaction.
    let specs = [if is_explicit { OffsetSpec::Latest } else { OffsetSpec::LastStable }, at];
    let results = session.list_offsets(specs.map(query).into(), Routing::Forward).await?;
    for (found, spec) in results.into_iter().zip(specs).rev() {
        let found = if is_explicit { found? } else { found?.read_committed(spec) };
        if let Some((offset, _)) = found.offset {
            return Ok(offset);
        }
    }
    Err(Error::internal("partition returned no end offset"))
}

/// Parses `x-stream-offset`. Returns a position in the log, and whether to start at the message
/// before that position.
fn parse_start_position(value: Option<&AMQPValue>, now_ms: i64) -> Option<(OffsetSpec, bool)> {
    let text = match value {
        None => "next".to_owned(),
        Some(AMQPValue::LongString(text)) => text.to_string(),
        Some(AMQPValue::Timestamp(seconds)) => {
            return Some((
                OffsetSpec::Timestamp(seconds.checked_mul(1_000)?.try_into().ok()?),
                false,
            ));
        }
        Some(number) => {
            return Some((OffsetSpec::Offset(integer(number)?.try_into().ok()?), false));
        }
    };
    Some(match text.as_str() {
        "first" => (OffsetSpec::Earliest, false),
        "last" => (OffsetSpec::LastStable, true),
        "next" => (OffsetSpec::LastStable, false),
        interval => (
            OffsetSpec::Timestamp(now_ms.saturating_sub(crate::topology::age_ms(interval)?).max(0)),
            false,
        ),
    })
}

#[cfg(test)]
mod tests {
    use kontiki_records::{BatchBuilder, Compression};

    use super::*;

    #[test]
    fn a_batch_above_the_default_decompressed_size_is_read() {
        let limits = Limits { decompressed_bytes_max: 128 << 20, ..Limits::default() };
        let mut builder = BatchBuilder::new(limits);
        builder.push(1, None, Some(&vec![0; 65 << 20]), &[]).unwrap();
        let batch = builder.finish(Compression::Zstd, None).unwrap().into_bytes();
        let record = records(batch).unwrap().next().unwrap().unwrap();
        assert_eq!(record.value.map(|value| value.len()), Some(65 << 20));
    }
}
