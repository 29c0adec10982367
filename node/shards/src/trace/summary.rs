//! Collects the number and the trace contexts of a span's messages, with bounded work and memory.

use bytes::Bytes;
use kontiki_records::{Batch, Decompressor, Header, Limits};

use super::context::TraceContext;
use crate::batch::STORED_LIMITS;

/// Maximum number of links of a span.
const LINKS_MAX: usize = 32;
/// Maximum number of messages of a span that are searched for a context.
const SEARCHED_MAX: usize = 1_024;
/// Maximum decompressed size of the record batches of a span that are searched, in bytes.
const SEARCHED_BYTES_MAX: u32 = 4 << 20;

/// The messages of one span.
#[derive(Debug, Default)]
pub struct MessageSummary {
    count: usize,
    searched_bytes: u32,
    contexts: Vec<TraceContext>,
}

impl MessageSummary {
    /// Adds messages whose headers are not at hand.
    pub fn add_count(&mut self, count: usize) {
        self.count += count;
    }

    /// Adds one message. `context` is called unless enough messages have been searched.
    pub fn add(&mut self, context: impl FnOnce() -> Option<TraceContext>) {
        self.count += 1;
        if self.count <= SEARCHED_MAX {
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
        let records_left = SEARCHED_MAX.saturating_sub(self.count);
        let bytes_left = SEARCHED_BYTES_MAX.saturating_sub(self.searched_bytes);
        self.count += batch.header().record_count as usize;
        if records_left == 0 || bytes_left == 0 {
            return;
        }
        let limits = Limits { decompressed_bytes_max: bytes_left, ..Limits::default() };
        let Ok(records) = batch.decompressed(&limits, &mut Decompressor::default()) else {
            self.searched_bytes = SEARCHED_BYTES_MAX;
            return;
        };
        self.searched_bytes += u32::try_from(records.len()).unwrap_or(u32::MAX).min(bytes_left);
        let records = batch.record_refs(&records, &limits);
        for record in records.map_while(Result::ok).take(records_left) {
            self.link(TraceContext::from_headers(record.headers.iter()));
        }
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
    use kontiki_records::{BatchBuilder, Compression};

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
}
