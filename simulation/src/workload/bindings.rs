//! Creates and deletes bindings while other clients publish messages through them. These requests
//! are never retried; one that gets no response may still take effect at any later time.

use std::time::Duration;

use kontiki_client::v1;
use rand::Rng as _;
use tonic::transport::Channel;
use v1::binding::Destination;
use v1::exchanges_client::ExchangesClient;

use super::exchanges::{PUBLISH_ATTEMPTS_MAX, publish_result, request};
use kontiki_checks::routes;

use super::{Context, record};
use crate::history::{BindingSpec, Call, OpResponse, RecordName};
use crate::profile::MessageSizes;

/// The workload switches to a new set of temporary bindings at this interval. Clients thus know the
/// current set from the clock alone.
const ROUND_MS: u64 = 2_000;

/// Returns the number of [`ROUND_MS`] periods that have elapsed. Each period uses its own set of
/// bindings.
fn current_round(context: &Context) -> u64 {
    context.trace.now() / ROUND_MS
}

fn binding(bound: &BindingSpec) -> v1::Binding {
    v1::Binding {
        exchange: bound.exchange.clone(),
        destination: Some(Destination::Queue(bound.queue.clone())),
        key: bound.key.clone(),
        ..v1::Binding::default()
    }
}

/// Creates new bindings every [`ROUND_MS`], and deletes most of the previous ones.
pub(super) async fn bind(mut context: Context) {
    let mut bound: Vec<(u64, BindingSpec)> = Vec::new();
    let mut last = 0;
    while !context.stopped() {
        let now = current_round(&context);
        let is_past = |one: &(u64, BindingSpec)| one.0 < now;
        while let Some(at) = bound.iter().position(is_past) {
            let (_, binding) = bound.swap_remove(at);
            if context.rng.random_bool(0.9) {
                set_binding(&mut context, binding, false).await;
            }
        }
        if now != last {
            last = now;
            for (binding, _) in routes::temporary_bindings(now) {
                if context.rng.random_bool(0.8) {
                    set_binding(&mut context, binding.clone(), true).await;
                    bound.push((now, binding));
                }
            }
        }
        context.pause().await;
    }
}

async fn set_binding(context: &mut Context, bound: BindingSpec, binds: bool) {
    let node = context.direct.random_node(&mut context.rng);
    let proto = Some(binding(&bound));
    let call = if binds { Call::Bind { binding: bound } } else { Call::Unbind { binding: bound } };
    let direct = &context.direct;
    let work = async {
        if binds {
            let request = v1::BindRequest { binding: proto };
            let bind = async |channel: Channel| ExchangesClient::new(channel).bind(request).await;
            direct.call(node, bind).await?;
        } else {
            let request = v1::UnbindRequest { binding: proto };
            let unbind =
                async |channel: Channel| ExchangesClient::new(channel).unbind(request).await;
            direct.call(node, unbind).await?;
        }
        Ok(OpResponse::Done)
    };
    context.op(call, work).await;
}

/// Publishes messages while bindings come and go. Each message targets a binding that exists now,
/// existed recently, or will exist soon.
pub(super) async fn publish(mut context: Context) {
    let mut count = 0;
    while !context.stopped() {
        let message = RecordName { client: context.id.0, number: count };
        count += 1;
        let body = record::value(message, context.sizes.min(MessageSizes::Mixed), &mut context.rng);
        let rounds_back = context.rng.random_range(0..4);
        let round = (current_round(&context) + 1).saturating_sub(rounds_back);
        let [by_topic, by_key] = routes::temporary_bindings(round);
        let (bound, key) = if context.rng.random_bool(0.5) { by_topic } else { by_key };
        for _ in 0..PUBLISH_ATTEMPTS_MAX {
            let request = request(&bound.exchange, &key, message, body.clone());
            let node = context.direct.random_node(&mut context.rng);
            let (exchange, key) = (bound.exchange.clone(), key.clone());
            let call = Call::Publish { exchange, key, message, through: Some(node) };
            let direct = &context.direct;
            let work = async {
                let publish =
                    async |channel: Channel| ExchangesClient::new(channel).publish(request).await;
                publish_result(direct.call(node, publish).await?)
            };
            let done = context.op(call, work).await;
            if done.is_some() && context.rng.random_bool(0.9) || context.stopped() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        context.pause().await;
    }
}
