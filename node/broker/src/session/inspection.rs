//! Searching, summarizing and deleting the messages of a queue.

use kontiki_access::Kind;
use kontiki_base::Error;
use kontiki_proto::v1::DeleteMessagesResponse;
use kontiki_queues::inspection::{self, QueueScan, ScanPage, SummaryPage};
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns messages that match a filter, without leasing or changing them. One call examines a
    /// bounded part of the queue: repeat it from `next` until that is `None`.
    ///
    /// # Errors
    /// The queue does not exist, the request is invalid, or the leader does not respond in time.
    #[boxed]
    pub async fn scan_queue(&self, scan: QueueScan) -> Result<ScanPage, Error> {
        let call = self.caller.start(Verb::ScanQueue, &scan.queue)?;
        let (node, queues) = (&self.services.node, &self.services.queues);
        let step = inspection::scan(node, queues, &scan, self.readable_subjects());
        call.finish(step.await)
    }

    /// Counts messages by dead-letter reason and origin. One call examines a bounded part of the
    /// queue, like [`Session::scan_queue`].
    ///
    /// # Errors
    /// As [`Session::scan_queue`]; the filter must be in CEL.
    #[boxed]
    pub async fn summarize_queue(&self, scan: QueueScan) -> Result<SummaryPage, Error> {
        let call = self.caller.start(Verb::SummarizeQueue, &scan.queue)?;
        let step = inspection::summarize(&self.services.queues, &scan, self.readable_subjects());
        let mut page = call.finish(step.await)?;
        for group in &mut page.groups {
            if self.caller.redact_name(Kind::Queue, &mut group.origin) {
                inspection::disable_filter(group);
            }
        }
        Ok(page)
    }

    /// Deletes up to 1,000 messages by their ids, also if they are leased.
    ///
    /// # Errors
    /// The queue does not exist, an id is malformed, the number of ids is out of range, or the
    /// leader does not respond in time.
    #[boxed]
    pub async fn delete_messages(
        &self,
        queue: &str,
        ids: Vec<String>,
    ) -> Result<DeleteMessagesResponse, Error> {
        let detail = || format!("ids={}", ids.len());
        let mut call = self.caller.start_with(Verb::DeleteMessages, queue, detail)?;
        let (node, queues) = (&self.services.node, &self.services.queues);
        let result = inspection::delete(node, queues, queue, &ids).await;
        if let Ok(DeleteMessagesResponse { deleted, .. }) = &result {
            call.set_detail(&format!("ids={} deleted={deleted}", ids.len()));
        }
        call.finish(result)
    }
}
