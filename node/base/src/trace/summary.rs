//! Collects the number and the trace contexts of a span's messages, with bounded work and memory.

use bytes::Bytes;
use kontiki_records::{Batch, Compression, Decompressor, Header, Limits};

use super::context::TraceContext;
use crate::batch::STORED_LIMITS;

/// Maximum number of links of a span.
const LINKS_MAX: usize = 32;
/// Maximum number of messages of a request that are searched for a context.
const SEARCHED_MAX: usize = 1_024;
/// Maximum number of bytes that are decompressed for the spans of a request.
const DECOMPRESSED_BYTES_MAX: u32 = 256 << 10;
/// A compressed batch counts as at least this many bytes, for the setup of its decoder.
const BATCH_BYTES_MIN: u32 = 4 << 10;

/// The messages of one span.
#[derive(Debug, Default)]
pub struct MessageSummary {
    count: usize,
    contexts: Vec<TraceContext>,
    /// This and `decompressed_bytes` include the earlier spans of the request.
    searched: usize,
    decompressed_bytes: u32,
}

impl MessageSummary {
    /// Adds messages whose headers are not at hand.
    pub fn add_count(&mut self, count: usize) {
        self.count += count;
    }

    /// Adds one message. `context` is called unless enough messages have been searched.
    pub fn add(&mut self, context: impl FnOnce() -> Option<TraceContext>) {
        self.count += 1;
        if self.searched < SEARCHED_MAX {
            self.searched += 1;
            self.link(context());
        }
    }

    /// Adds messages, given the headers of each.
    pub fn add_headers<'a>(&mut self, messages: impl IntoIterator<Item = &'a Vec<Header>>) {
        for headers in messages {
            let parts = headers.iter().map(|it| (&it.name[..], it.value.as_deref()));
            self.add(|| TraceContext::from_headers(parts));
        }
    }

    /// Adds the records of a batch, which need not be valid.
    pub fn add_batch(&mut self, bytes: &Bytes) {
        let Ok(batch) = Batch::from_verified(bytes.clone(), &STORED_LIMITS) else { return };
        if batch.header().control {
            return;
        }
        let count = batch.header().record_count as usize;
        self.count += count;
        let searched = count.min(SEARCHED_MAX - self.searched);
        if searched == 0 {
            return;
        }
        let Some(records) = self.decompress(&batch) else { return };
        self.searched += searched;
        let records = batch.record_refs(&records, &Limits::default());
        for record in records.map_while(Result::ok).take(searched) {
            self.link(TraceContext::from_headers(record.headers.iter()));
        }
    }

    /// Returns the encoded records of a batch, unless that exceeds the request's limit.
    fn decompress(&mut self, batch: &Batch) -> Option<Bytes> {
        if batch.header().compression == Compression::None {
            return batch.decompressed(&Limits::default(), &mut Decompressor::default()).ok();
        }
        let left = DECOMPRESSED_BYTES_MAX - self.decompressed_bytes;
        if left == 0 {
            return None;
        }
        let limits = Limits { decompressed_bytes_max: left, ..Limits::default() };
        let records = batch.decompressed(&limits, &mut Decompressor::default()).ok();
        let used = records.as_ref().and_then(|it| u32::try_from(it.len()).ok()).unwrap_or(left);
        self.decompressed_bytes += used.max(BATCH_BYTES_MIN).min(left);
        records
    }

    /// Starts the summary of the request's next span.
    pub(super) fn next_span(&mut self) {
        self.count = 0;
        self.contexts.clear();
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Returns the value of [`LINKS_FIELD`](super::LINKS_FIELD).
    pub(super) fn links(&self) -> String {
        self.contexts.iter().flat_map(|it| [it.parent(), " ", it.state(), "\n"]).collect()
    }

    /// At the limit, a sampled context replaces an unsampled one, whose trace nobody can look up.
    fn link(&mut self, context: Option<TraceContext>) {
        let Some(context) = context.filter(|it| !self.contexts.contains(it)) else { return };
        if self.contexts.len() < LINKS_MAX {
            self.contexts.push(context);
        } else if context.is_sampled()
            && let Some(unsampled) = self.contexts.iter_mut().find(|it| !it.is_sampled())
        {
            *unsampled = context;
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_records::BatchBuilder;

    use super::*;

    fn parent(number: usize, flags: u8) -> String {
        format!("00-{number:032x}-{number:016x}-{flags:02x}")
    }

    fn headers(parent: String) -> Vec<Header> {
        vec![Header::new("traceparent", parent), Header::new("tracestate", "a=1")]
    }

    #[test]
    fn links_are_distinct_and_bounded_and_sampled_ones_come_first() {
        let mut messages: Vec<_> = (1..=100).map(|number| headers(parent(number, 0))).collect();
        messages.extend([parent(500, 1), parent(500, 1), "wrong".to_owned()].map(headers));
        let mut summary = MessageSummary::default();
        summary.add_headers(&messages);
        let links = summary.links();
        assert_eq!((summary.count(), links.lines().count()), (103, LINKS_MAX));
        assert_eq!(links.matches(&format!("{} a=1\n", parent(500, 1))).count(), 1, "{links}");
    }

    #[test]
    fn only_the_first_records_of_a_compressed_batch_are_searched() {
        let mut builder = BatchBuilder::new(STORED_LIMITS);
        for number in 1..=SEARCHED_MAX + 1 {
            let own = if number < SEARCHED_MAX { Vec::new() } else { headers(parent(number, 1)) };
            builder.push(1, None, Some(b"value"), &own).unwrap();
        }
        let batch = builder.finish(Compression::Zstd, None).unwrap().into_bytes();
        let mut summary = MessageSummary::default();
        summary.add_batch(&batch.slice(..70));
        summary.add_batch(&batch);
        assert_eq!(summary.count(), SEARCHED_MAX + 1);
        assert_eq!(summary.links(), format!("{} a=1\n", parent(SEARCHED_MAX, 1)));
    }

    #[test]
    fn the_spans_of_a_request_share_the_limits() {
        let has_links = |compression, value_bytes: usize, records: usize| {
            let mut builder = BatchBuilder::new(STORED_LIMITS);
            let value = vec![0; value_bytes];
            for _ in 0..records {
                builder.push(1, None, Some(&value[..]), &headers(parent(1, 1))).unwrap();
            }
            let batch = builder.finish(compression, None).unwrap().into_bytes();
            let mut summary = MessageSummary::default();
            [(); 3].map(|()| {
                summary.next_span();
                summary.add_batch(&batch);
                assert_eq!(summary.count(), records);
                !summary.links().is_empty()
            })
        };
        assert_eq!(has_links(Compression::Zstd, 100 << 10, 1), [true, true, false]);
        assert_eq!(has_links(Compression::None, 300 << 10, 1), [true; 3]);
        assert_eq!(has_links(Compression::None, 1, SEARCHED_MAX / 2), [true, true, false]);
    }
}
