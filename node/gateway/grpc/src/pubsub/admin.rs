//! Durable subscriptions: create and list.

use kontiki_broker::Error;
use kontiki_broker::subscriptions::{
    Lag, NewSubscription, OpenSubscription, SubscriptionDescription, SubscriptionPage,
};
use kontiki_proto::v1;
use kontiki_proto::v1::list_subscriptions_response as wire;

use super::convert;
use crate::{Service, fields, filters, size};

pub(super) async fn create_subscription(
    service: &Service,
    request: v1::CreateSubscriptionRequest,
) -> Result<v1::CreateSubscriptionResponse, Error> {
    let create = subscription_from_wire(request)?;
    service.session.create_subscription(create).await?;
    Ok(v1::CreateSubscriptionResponse {})
}

pub(super) async fn list_subscriptions(
    service: &Service,
    request: v1::ListSubscriptionsRequest,
) -> Result<v1::ListSubscriptionsResponse, Error> {
    let v1::ListSubscriptionsRequest { prefix, after, limit, lag } = request;
    let SubscriptionPage { durable, more, ephemeral, unavailable: silent } =
        service.session.list_subscriptions(&prefix, &after, limit, lag).await?;
    let bytes_max = service.options.answer_bytes_max;
    let durable = durable.into_iter().map(|one| service.durable_to_wire(one)).collect();
    let (durable, truncated) = size::page(durable, bytes_max / 2);
    let left = bytes_max.saturating_sub(durable.iter().map(size::of).sum());
    let count = ephemeral.len();
    let (ephemeral, _) = size::page(ephemeral.into_iter().map(open_to_wire).collect(), left);
    Ok(v1::ListSubscriptionsResponse {
        durable,
        more: more || truncated,
        ephemeral_left_out: u32::try_from(count - ephemeral.len()).unwrap_or(u32::MAX),
        ephemeral,
        silent_nodes: silent,
    })
}

impl Service {
    fn durable_to_wire(&self, one: SubscriptionDescription) -> wire::Durable {
        let partitions: Vec<wire::Lag> =
            one.lag.into_iter().map(|lag| self.lag_to_wire(lag)).collect();
        wire::Durable {
            subscription: one.name,
            pattern: one.pattern,
            syntax: convert::syntax_to_wire(one.syntax),
            filter: filters::to_wire(one.filter),
            from: Some(convert::start_to_wire(one.start)),
            created_ms: one.created_ms,
            attached: one.attached.map(open_to_wire),
            lag: partitions.iter().map(|partition| partition.lag).sum(),
            partitions,
        }
    }

    fn lag_to_wire(&self, Lag { topic, partition, outcome, records: lag, .. }: Lag) -> wire::Lag {
        let topic = topic.to_string();
        match outcome {
            Ok((position, high_watermark)) => {
                wire::Lag { topic, partition, position, high_watermark, lag, error: None }
            }
            Err(error) => {
                let error = Some(self.wire_error(error));
                wire::Lag { topic, partition, error, ..Default::default() }
            }
        }
    }
}

pub(super) fn subscription_from_wire(
    request: v1::CreateSubscriptionRequest,
) -> Result<NewSubscription, Error> {
    fields::non_empty("subscription", &request.subscription)?;
    Ok(NewSubscription {
        name: request.subscription,
        pattern: request.pattern,
        syntax: convert::syntax_from_wire(request.syntax)?,
        filter: filters::from_wire("filter", request.filter)?,
        start: convert::start_from_wire(request.from)?.unwrap_or_default(),
        if_not_exists: request.if_not_exists,
    })
}

fn open_to_wire(open: OpenSubscription) -> wire::Open {
    wire::Open {
        node_id: open.node,
        pattern: open.pattern,
        syntax: convert::syntax_to_wire(open.syntax),
        filter: filters::to_wire(open.filter),
        since_ms: open.since_ms,
        matched: open.counts.matched,
        unmatched: open.counts.unmatched,
        filter_errors: open.counts.failed,
    }
}
