//! A workload of consumers that share one durable subscription, whose filter matches even offsets.
//! They acknowledge most records, and sometimes disconnect, take over from each other, or reset the
//! subscription.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_client::{Client, Error, SubscribeOptions, Subscription, v1};
use rand::Rng as _;
use tokio::time::timeout;
use v1::content_filter::Filter;
use v1::start_at::At;

use kontiki_checks::names::SUBSCRIBED_TOPIC;

use super::setup::with_retries;
use super::{Context, Suite, record};
use crate::history::{Call, OpResponse, PartitionName, Reset};

const NAME: &str = "follower";
const FILTER: &str = "meta.offset % 2 == 0";
/// How long a subscriber waits for its next batch of records.
const WAIT: Duration = Duration::from_millis(500);
/// Maximum number of attempts to read the subscription to its end after a simulation run.
const DRAIN_PASSES_MAX: u32 = 100;

/// Creates the subscription.
pub(super) async fn set_up(client: &Client) -> Result<(), Error> {
    let request = v1::CreateSubscriptionRequest {
        subscription: NAME.to_owned(),
        pattern: SUBSCRIBED_TOPIC.to_owned(),
        filter: Some(v1::ContentFilter { filter: Some(Filter::Cel(FILTER.to_owned())) }),
        from: Some(v1::StartAt { at: Some(At::Earliest(true)) }),
        if_not_exists: true,
        ..v1::CreateSubscriptionRequest::default()
    };
    with_retries(|| async { client.admin().create_subscription(request.clone()).await })
        .await
        .map(drop)
}

pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        let credit = context.rng.random_range(1..200);
        let reset = match context.rng.random_range(0..100) {
            0..6 => Some(Reset::Earliest),
            6..12 => Some(Reset::Latest),
            _ => None,
        };
        let Some(mut session) = Session::open(&context, credit, reset).await else {
            context.pause().await;
            continue;
        };
        let mut is_open = true;
        for _ in 0..context.rng.random_range(1..40) {
            let acknowledges = context.rng.random_bool(0.8);
            is_open = is_open && session.follow(&context, acknowledges).await.is_some();
            if !is_open || context.stopped() {
                break;
            }
        }
        if is_open && context.rng.random_bool(0.7) {
            session.close(&context).await;
        }
        context.pause().await;
    }
}

/// A simulated consumer's open subscription, and the offsets that it has acknowledged.
struct Session {
    subscription: Subscription,
    acknowledged: BTreeMap<PartitionName, u64>,
}

impl Session {
    async fn open(context: &Context, credit: u32, reset: Option<Reset>) -> Option<Self> {
        let options = SubscribeOptions {
            name: NAME.to_owned(),
            takeover: true,
            reset: reset.is_some(),
            from: reset.map(|reset| match reset {
                Reset::Earliest => At::Earliest(true),
                Reset::Latest => At::Latest(true),
            }),
            credit,
            ..SubscribeOptions::default()
        };
        let (client, mut opened) = (context.client.clone(), None);
        let slot = &mut opened;
        let work = async move {
            *slot = Some(client.subscribe(options).await?);
            Ok(OpResponse::Done)
        };
        context.op(Call::Subscribe { reset }, work).await;
        opened.map(|subscription| Self { subscription, acknowledged: BTreeMap::new() })
    }

    /// Waits for the subscription's next batch of records. Returns whether one arrived in time, or
    /// `None` if the subscription failed.
    async fn follow(&mut self, context: &Context, acknowledges: bool) -> Option<bool> {
        let Self { subscription, acknowledged } = self;
        let work = async move {
            let Ok(next) = timeout(WAIT, subscription.next()).await else {
                return Ok(OpResponse::Followed(None));
            };
            let next = next?;
            let at = PartitionName { topic: next.topic.clone(), partition: next.partition };
            if acknowledges {
                subscription.acknowledge(&next);
                acknowledged.insert(at.clone(), next.next_offset);
            }
            Ok(OpResponse::Followed(Some((
                at,
                next.records.iter().map(record::from_consumed).collect(),
            ))))
        };
        let response = context.op(Call::Follow, work).await?;
        Some(matches!(response, OpResponse::Followed(Some(_))))
    }

    async fn close(self, context: &Context) {
        let acknowledged = self.acknowledged.into_iter().collect();
        let call = Call::Unsubscribe { acknowledged };
        let work = async move { self.subscription.close().await.map(|()| OpResponse::Done) };
        context.op(call, work).await;
    }
}

/// Reads the subscription until it has no lag.
///
/// # Errors
/// Fails if the subscription does not exist, or still lags after the last pass.
pub async fn drain_subscription(context: &Context) -> Result<(), String> {
    if !context.topics.suites.contains(&Suite::Subscription) {
        return Ok(());
    }
    let mut problem = "failed to open the subscription".to_owned();
    for _ in 0..DRAIN_PASSES_MAX {
        let Some(mut session) = Session::open(context, 1_000, None).await else {
            tokio::time::sleep(WAIT).await;
            continue;
        };
        while session.follow(context, true).await == Some(true) {}
        session.close(context).await;
        let request = v1::ListSubscriptionsRequest {
            prefix: NAME.to_owned(),
            lag: true,
            ..v1::ListSubscriptionsRequest::default()
        };
        match context.client.admin().list_subscriptions(request).await {
            Err(error) => problem = error.to_string(),
            Ok(list) => {
                let Some(info) = list.durable.first() else {
                    return Err("the subscription no longer exists".to_owned());
                };
                let unknown = info.partitions.iter().any(|one| one.error.is_some());
                if info.lag == 0 && !unknown && !info.partitions.is_empty() {
                    return Ok(());
                }
                problem = format!("{:?}", info.partitions);
            }
        }
    }
    Err(format!("failed to drain the subscription: {problem}"))
}
