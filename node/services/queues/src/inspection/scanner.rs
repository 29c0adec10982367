//! The bounded, filtered iteration over a queue's messages that scans and summaries share.

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::filters::{self, YieldBudget};
use kontiki_base::{Error, NameFilter, ScanFilter};
use kontiki_filter::Evaluation;
use kontiki_state::filter::FilterText;
use tokio::time::Instant;

use crate::{DeliveryState, Language, Message, Queues, evaluate_filter, offset_of};

/// Number of messages in one read from the leader.
pub(crate) const PAGE_MESSAGES: u32 = 500;
/// Maximum number of reads in one call, which also bounds the messages that it examines.
const PAGES_MAX: u32 = 40;
/// A call reads no further page after it has examined this many bytes.
const BYTES_MAX: usize = 16 << 20;
/// A call reads no further page after this time.
const DURATION_MAX: Duration = Duration::from_millis(150);
/// A call ends after this many steps of filter evaluation, which take at most 100 ms.
const STEPS_MAX: u64 = 2_500_000;

/// One step of a search through a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueScan {
    /// The queue's name.
    pub queue: String,
    /// The offset to start at: 0, or `next` of the previous page.
    pub from: u64,
    /// Only messages that match this filter are selected; empty: all. It matches the same messages
    /// as the filter of a redrive, which moves those of them that are available.
    ///
    /// To select messages by id, here or in a redrive, use `meta.offset in [17, 42]` with the
    /// [`offset_of`] each id. Take the ids from the same queue, because other queues have the same
    /// offsets. The 8 KiB of an expression hold 500 offsets of up to 14 digits.
    pub filter: String,
    /// The filter's language; `None`: CEL.
    pub filter_kind: Option<Language>,
    /// Maximum number of messages that a scan returns, 1 to 1,000. A summary ignores it.
    pub max: u32,
}

/// The work that one call has done.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    pub(crate) scanned: u64,
    pub(crate) filter_errors: u64,
    /// The offset at which the next call continues; `None`: the queue has no further messages.
    pub(crate) next: Option<u64>,
}

/// The state of one call.
pub(crate) struct Scanner<'a> {
    queues: &'a Arc<Queues>,
    request: &'a QueueScan,
    filter: Option<ScanFilter>,
    turn: YieldBudget,
    steps: u64,
    bytes: usize,
}

impl<'a> Scanner<'a> {
    /// Compiles the request's filter, which decodes with the schemas of `subjects`.
    pub(crate) fn new(
        queues: &'a Arc<Queues>,
        request: &'a QueueScan,
        subjects: NameFilter,
    ) -> Result<Self, Error> {
        let compile = || {
            let language = request.filter_kind.unwrap_or(Language::Cel);
            let filter = FilterText { language, text: request.filter.clone() };
            ScanFilter::new(queues.node.validator(), &request.queue, Some(&filter), None, subjects)
        };
        let filter = (!request.filter.is_empty()).then(compile).transpose()?;
        Ok(Self { queues, request, filter, turn: YieldBudget::default(), steps: 0, bytes: 0 })
    }

    /// Offers each matching message to `accept`, oldest first, until that returns `false` or a
    /// limit is reached. The next call starts at a refused message, so `accept` must take the first
    /// one. Only one page of `page_messages` is in memory at a time; the leader limits its size.
    pub(crate) async fn run(
        mut self,
        page_messages: u32,
        mut accept: impl FnMut(&Message, DeliveryState) -> bool,
    ) -> Result<Progress, Error> {
        let deadline = Instant::now() + DURATION_MAX;
        let mut progress = Progress { next: Some(self.request.from), ..Progress::default() };
        for _ in 0..PAGES_MAX {
            let Some(from) = progress.next else { break };
            let page = self.queues.peek(&self.request.queue, from, page_messages).await?;
            for (message, state) in &page.messages {
                let is_spent = self.steps >= STEPS_MAX;
                let matches = if is_spent { None } else { self.matches(message).await? };
                if is_spent || matches == Some(true) && !accept(message, *state) {
                    let offset = offset_of(&message.message_id).expect("a queue built this id");
                    return Ok(Progress { next: Some(offset.0), ..progress });
                }
                progress.scanned += 1;
                progress.filter_errors += u64::from(matches.is_none());
                self.bytes += size(message);
            }
            progress.next = page.next;
            if self.bytes >= BYTES_MAX || Instant::now() >= deadline {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(progress)
    }

    /// Whether a message matches the filter; `None` if the filter fails to evaluate. A resource
    /// limit is an error.
    async fn matches(&mut self, message: &Message) -> Result<Option<bool>, Error> {
        let Some(filter) = &mut self.filter else { return Ok(Some(true)) };
        let Evaluation { matches, steps } =
            evaluate_filter(filter, &self.request.queue, message).await;
        self.steps += steps;
        self.turn.consume(steps).await;
        filters::verdict(matches)
            .map_err(|it| it.about(format_args!("message {}", message.message_id)))
    }
}

/// Returns an upper bound on the bytes that a message adds to a response.
pub(crate) fn size(message: &Message) -> usize {
    const MESSAGE_OVERHEAD_BYTES: usize = 256;
    const HEADER_OVERHEAD_BYTES: usize = 16;
    let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = message.headers.iter();
    let headers = headers.map(|it| HEADER_OVERHEAD_BYTES + it.name.len() + length(&it.value));
    MESSAGE_OVERHEAD_BYTES + length(&message.key) + message.body.len() + headers.sum::<usize>()
}
