//! `kontiki.v1.Inspection`.

use kontiki_broker::Error;
use kontiki_broker::inspection::{QueueScan, ScanPage};
use kontiki_broker::queues::PeekPage;
use kontiki_proto::v1;
use kontiki_proto::v1::inspection_server::Inspection;

use crate::call::{Call, calls};
use crate::queue::{parse_filter_kind, parse_peek_count, peeked_to_wire};
use crate::{Service, fields};

calls! {
    impl Inspection {
        manual self::scan_queue(ScanQueueRequest) -> ScanQueueResponse;
        timed self::summarize_queue(SummarizeQueueRequest) -> SummarizeQueueResponse;
        timed self::delete_messages(DeleteMessagesRequest) -> DeleteMessagesResponse;
    }
}

async fn scan_queue(
    service: &Service,
    request: v1::ScanQueueRequest,
    call: Call,
) -> Result<v1::ScanQueueResponse, Error> {
    let conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(&request.queue);
    let scan = parse_scan(request)?;
    let ScanPage { messages, scanned, filter_errors, next } =
        call.deadline.within("ScanQueue", service.session.scan_queue(scan)).await?;
    let page = peeked_to_wire(PeekPage { messages, next }, service.session.clock_skew_ms());
    let page = conversion.truncated(page).await?;
    Ok(v1::ScanQueueResponse { page: Some(page), scanned, filter_errors })
}

async fn summarize_queue(
    service: &Service,
    request: v1::SummarizeQueueRequest,
) -> Result<v1::SummarizeQueueResponse, Error> {
    let v1::SummarizeQueueRequest { queue, start, filter, .. } = request;
    fields::non_empty("queue", &queue)?;
    let scan = QueueScan { queue, from: start, filter, ..QueueScan::default() };
    let page = service.session.summarize_queue(scan).await?;
    Ok(v1::SummarizeQueueResponse {
        groups: page.groups,
        scanned: page.scanned,
        filter_errors: page.filter_errors,
        next: page.next.unwrap_or(0),
        more: page.next.is_some(),
    })
}

async fn delete_messages(
    service: &Service,
    request: v1::DeleteMessagesRequest,
) -> Result<v1::DeleteMessagesResponse, Error> {
    let v1::DeleteMessagesRequest { queue, message_ids, .. } = request;
    fields::non_empty("queue", &queue)?;
    service.session.delete_messages(&queue, message_ids).await
}

fn parse_scan(request: v1::ScanQueueRequest) -> Result<QueueScan, Error> {
    let v1::ScanQueueRequest { queue, start, filter, filter_kind, max_messages, .. } = request;
    fields::non_empty("queue", &queue)?;
    let filter_kind = Some(parse_filter_kind(filter_kind)?);
    Ok(QueueScan { queue, from: start, filter, filter_kind, max: parse_peek_count(max_messages) })
}
