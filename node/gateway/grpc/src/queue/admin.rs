//! Queue administration: create, alter, list and describe. Settings are passed as strings, which
//! the broker parses.

use kontiki_broker::queues::counts::to_response;
use kontiki_broker::queues::{BreakerState, Create, QueueListing};
use kontiki_broker::{Error, FeatureLevel};
use kontiki_proto::v1;
use kontiki_proto::v1::list_queues_response as wire;

use crate::{Service, fields, size};

pub(super) async fn create_queue(
    service: &Service,
    request: v1::CreateQueueRequest,
) -> Result<v1::CreateQueueResponse, Error> {
    let v1::CreateQueueRequest { queue, settings, validate_only, if_not_exists } = request;
    let settings = settings.into_iter().collect();
    let create = Create { queue, settings, validate_only, if_not_exists };
    let (queue_id, queue) = service.session.create_queue(create).await?;
    Ok(v1::CreateQueueResponse { queue_id, queue })
}

pub(super) async fn alter_queue(
    service: &Service,
    request: v1::AlterQueueRequest,
) -> Result<v1::AlterQueueResponse, Error> {
    let v1::AlterQueueRequest { queue, set, reset, validate_only } = request;
    fields::non_empty("queue", &queue)?;
    let set = set.into_iter().collect();
    let settings = service.session.alter_queue(&queue, set, reset, validate_only).await?;
    Ok(v1::AlterQueueResponse { settings: settings.into_iter().collect() })
}

pub(super) async fn describe_queue(
    service: &Service,
    request: v1::DescribeQueueRequest,
) -> Result<v1::DescribeQueueResponse, Error> {
    let queue = request.queue;
    fields::non_empty("queue", &queue)?;
    let described = service.session.describe_queue(&queue).await?;
    let (counts, totals) = (described.counts, described.totals);
    Ok(v1::DescribeQueueResponse {
        owner: service.owner(&queue, true),
        queue,
        queue_id: described.queue_id,
        settings: described.settings.into_iter().collect(),
        settings_version: described.settings_version,
        created_ms: described.created_ms,
        kept: service.session.has_feature_level(FeatureLevel::KEPT_MESSAGES).then_some(counts.kept),
        bytes: described.bytes,
        oldest_ms: described.oldest_ms.unwrap_or(0),
        sent_total: totals.sent,
        delivered_total: totals.delivered,
        acknowledged_total: totals.acknowledged,
        leases_ended_total: totals.leases_ended,
        dropped_total: totals.dropped,
        moved_total: totals.moved,
        purged_total: totals.purged,
        duplicates_total: totals.duplicates,
        counted_messages: described.counted_messages,
        counted_bytes: described.counted_bytes,
        active_consumer: described.active_consumer.unwrap_or_default(),
        breaker: match described.breaker {
            BreakerState::Off => v1::BreakerState::Unspecified,
            BreakerState::Closed => v1::BreakerState::Closed,
            BreakerState::Open => v1::BreakerState::Open,
            BreakerState::HalfOpen => v1::BreakerState::HalfOpen,
        }
        .into(),
        ..to_response(counts)
    })
}

pub(super) async fn list_queues(
    service: &Service,
    request: v1::ListQueuesRequest,
) -> Result<v1::ListQueuesResponse, Error> {
    let (queues, more) = service.session.list_queues(request).await?;
    let queues = queues.into_iter().map(|listed| {
        let QueueListing { queue, queue_id, counts, .. } = listed;
        wire::Queue { queue, queue_id, counts }
    });
    let (queues, truncated) = size::page(queues.collect(), service.options.answer_bytes_max);
    Ok(v1::ListQueuesResponse { queues, more: more || truncated })
}
