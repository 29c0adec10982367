//! The feed of a stream consumer: reads partition 0 of a topic, starting at `x-stream-offset`.

use std::collections::VecDeque;
use std::time::Duration;

use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::Bytes;
use kontiki_broker::fetch::{FetchPartition, Request};
use kontiki_broker::offsets::{At, Query};
use kontiki_broker::options::bounds::{BATCH_BYTES_MAX, WAIT_MS_MAX};
use kontiki_broker::{Code, Error, Routing, Session};
use kontiki_records::{Batch, Limits, Record, RecordIter};

use super::Outlet;
use crate::channel::failed;
use crate::channel::settling::PAUSE;
use crate::message::header_text;
use crate::message::outbound::Stored;
use crate::topology::Refusal;
use crate::wire::fields::integer;

const OFFSET: &str = "x-stream-offset";
/// Size limit of one fetch; the first batch may exceed it.
const FETCH_BYTES: u32 = 512 << 10;

/// Read position and filter of one stream consumer.
pub(in crate::channel) struct Reader {
    topic: String,
    /// First offset to deliver. A fetched batch may start earlier; those records are skipped.
    first: u64,
    /// Offset of the next fetch.
    next: u64,
    batches: VecDeque<Bytes>,
    records: Option<RecordIter>,
    /// Accepted values of `x-stream-filter-value`; empty accepts all.
    filter: Vec<Option<Bytes>>,
}

impl Reader {
    pub(in crate::channel) async fn new(
        session: &Session,
        topic: &str,
        arguments: &FieldTable,
    ) -> Result<Self, Refusal> {
        let argument = |name| arguments.inner().get(name);
        let (at, back) = start(argument(OFFSET), session.wall_ms()).ok_or_else(|| {
            let expected = "first, last, next, an offset, a timestamp or an interval like 7D";
            failed(format_args!("invalid arg '{OFFSET}': expected {expected}"))
        })?;
        let first = find(session, topic, at).await?.saturating_sub(back);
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

    pub(super) async fn run(mut self: Box<Self>, mut outlet: Outlet) {
        while let Some(max) = outlet.asked().await {
            match outlet.unless_ended(Box::pin(self.read(&outlet, max))).await {
                Some(Ok(messages)) => outlet.send(Ok(messages)).await,
                Some(Err(error)) => return outlet.send(Err(error)).await,
                None => return,
            }
        }
    }

    async fn read(&mut self, outlet: &Outlet, max: usize) -> Result<Vec<Stored>, Error> {
        loop {
            let mut messages = Vec::new();
            while messages.len() < max
                && let Some(record) = self.records.as_mut().and_then(Iterator::next)
            {
                messages.extend(self.wanted(record?));
            }
            if !messages.is_empty() {
                return Ok(messages);
            }
            self.records = self.batches.pop_front().map(records).transpose()?;
            if self.records.is_none() {
                match self.fetch(outlet.link.host().session()).await {
                    Err(error) if error.is_retryable() => tokio::time::sleep(PAUSE).await,
                    fetched => fetched?,
                }
            }
        }
    }

    fn wanted(&self, record: Record) -> Option<Stored> {
        let Record { offset, key, value, headers, .. } = record;
        let matches =
            self.filter.is_empty() || self.filter.contains(&headers.last("x-stream-filter-value"));
        (matches && offset.cast_unsigned() >= self.first).then(|| Stored {
            key,
            headers: headers.iter().collect(),
            body: value.unwrap_or_default(),
            counters: [Some((OFFSET, offset)), None],
            ..Stored::default()
        })
    }

    async fn fetch(&mut self, session: &Session) -> Result<(), Error> {
        let (topic, offset, max_bytes) = (self.topic.clone(), self.next, FETCH_BYTES);
        let request = Request {
            partitions: vec![FetchPartition { topic, partition: 0, offset, max_bytes }],
            min_bytes: 1,
            max_bytes,
            max_wait: Duration::from_millis(WAIT_MS_MAX.into()),
            routing: Routing::Forward,
        };
        match session.fetch(request).await?.remove(0).outcome {
            Ok(fetched) => {
                (self.first, self.next) = (offset, fetched.next_offset);
                self.batches = fetched.batches.into();
            }
            // Retention has deleted the records at the consumer's offset: resume at the earliest
            // one.
            Err(error) if error.code == Code::OFFSET_OUT_OF_RANGE => {
                self.next = find(session, &self.topic, At::Earliest).await?;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn records(batch: Bytes) -> Result<RecordIter, Error> {
    let limits = Limits { batch_bytes_max: BATCH_BYTES_MAX, ..Limits::default() };
    Ok(Batch::parse(batch, &limits)?.records(&limits)?)
}

/// Resolves a position to an offset. Returns the end offset if no record matches.
async fn find(session: &Session, topic: &str, at: At) -> Result<u64, Error> {
    let query = |at| Query { topic: topic.to_owned(), partition: 0, at };
    // Query the end offset first: querying it later would skip records appended in between.
    let queries = vec![query(At::Latest), query(at)];
    for found in session.list_offsets(queries, Routing::Forward).await?.into_iter().rev() {
        if let Some((offset, _)) = found?.offset {
            return Ok(offset);
        }
    }
    Err(Error::internal("partition returned no end offset"))
}

/// Parses `x-stream-offset` into a position and the number of records to rewind from it.
fn start(value: Option<&AMQPValue>, now_ms: i64) -> Option<(At, u64)> {
    let text = match value {
        None => "next".to_owned(),
        Some(AMQPValue::LongString(text)) => text.to_string(),
        Some(AMQPValue::Timestamp(seconds)) => {
            return Some((At::Timestamp(seconds.checked_mul(1_000)?.try_into().ok()?), 0));
        }
        Some(number) => return Some((At::Offset(integer(number)?.try_into().ok()?), 0)),
    };
    Some(match text.as_str() {
        "first" => (At::Earliest, 0),
        "last" => (At::Latest, 1),
        "next" => (At::Latest, 0),
        interval => {
            (At::Timestamp(now_ms.saturating_sub(crate::topology::age_ms(interval)?).max(0)), 0)
        }
    })
}
