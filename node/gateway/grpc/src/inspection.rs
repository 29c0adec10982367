//! `kontiki.v1.Inspection`.

use kontiki_broker::Error;
use kontiki_broker::inspection::{MessageGroup, QueueScan, ScanPage};
use kontiki_broker::queues::PeekPage;
use kontiki_proto::v1;
use kontiki_proto::v1::inspection_server::Inspection;
use tonic::{Request, Response, Status};

use crate::deadline::Deadline;
use crate::queue::{parse_filter_kind, parse_peek_count, peeked_to_wire};
use crate::{Service, fields};

#[tonic::async_trait]
impl Inspection for Service {
    async fn scan_queue(
        &self,
        request: Request<v1::ScanQueueRequest>,
    ) -> Result<Response<v1::ScanQueueResponse>, Status> {
        let deadline = Deadline::from_metadata(request.metadata());
        let conversion = self.conversion(request.metadata()).await?;
        let scan = parse_scan(request.into_inner()).map_err(|error| self.status(error))?;
        let page = deadline.within("ScanQueue", self.session.scan_queue(scan)).await;
        let ScanPage { messages, scanned, filter_errors, next } =
            page.map_err(|error| self.status(error))?;
        let page = peeked_to_wire(PeekPage { messages, next }, self.session.clock_skew_ms());
        let page = conversion.truncated(page).await?;
        let mut response = v1::ScanQueueResponse::default();
        response.page = Some(page);
        response.scanned = scanned;
        response.filter_errors = filter_errors;
        Ok(Response::new(response))
    }

    async fn summarize_queue(
        &self,
        request: Request<v1::SummarizeQueueRequest>,
    ) -> Result<Response<v1::SummarizeQueueResponse>, Status> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::SummarizeQueueRequest { queue, start, filter, .. } = request.into_inner();
        fields::non_empty("queue", &queue).map_err(|error| self.status(error))?;
        let scan = QueueScan { queue, from: start, filter, ..QueueScan::default() };
        let page = deadline.within("SummarizeQueue", self.session.summarize_queue(scan)).await;
        let page = page.map_err(|error| self.status(error))?;
        let mut response = v1::SummarizeQueueResponse::default();
        response.groups = page.groups.into_iter().map(group_to_wire).collect();
        response.scanned = page.scanned;
        response.filter_errors = page.filter_errors;
        response.next = page.next.unwrap_or(0);
        response.more = page.next.is_some();
        Ok(Response::new(response))
    }

    async fn delete_messages(
        &self,
        request: Request<v1::DeleteMessagesRequest>,
    ) -> Result<Response<v1::DeleteMessagesResponse>, Status> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::DeleteMessagesRequest { queue, message_ids, .. } = request.into_inner();
        fields::non_empty("queue", &queue).map_err(|error| self.status(error))?;
        let deletion = self.session.delete_messages(&queue, message_ids);
        let outcome = deadline.within("DeleteMessages", deletion).await;
        let outcome = outcome.map_err(|error| self.status(error))?;
        let mut response = v1::DeleteMessagesResponse::default();
        response.deleted = outcome.deleted;
        response.skipped = outcome.skipped;
        Ok(Response::new(response))
    }
}

fn parse_scan(request: v1::ScanQueueRequest) -> Result<QueueScan, Error> {
    let v1::ScanQueueRequest { queue, start, filter, filter_kind, max_messages, .. } = request;
    fields::non_empty("queue", &queue)?;
    let filter_kind = Some(parse_filter_kind(filter_kind)?);
    Ok(QueueScan { queue, from: start, filter, filter_kind, max: parse_peek_count(max_messages) })
}

fn group_to_wire(group: MessageGroup) -> v1::MessageGroup {
    let mut wire = v1::MessageGroup::default();
    wire.reason = group.reason;
    wire.origin = group.origin;
    wire.count = group.count;
    wire.oldest_ms = group.oldest_ms;
    wire.newest_ms = group.newest_ms;
    wire.filter = group.filter;
    wire
}
