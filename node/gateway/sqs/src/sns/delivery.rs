//! Decides for each publish which subscribed queues the topic may send to, so that a change of a
//! queue's policy takes effect at once. The publishing user is irrelevant.

use kontiki_broker::access::Kind;
use kontiki_broker::access::policy::Effect;
use kontiki_broker::exchanges::sns::NEEDS_POLICY_LABEL;
use kontiki_broker::exchanges::{BindingTarget, Subscriber};
use kontiki_broker::queues::QueueInfo;

use super::topic::AuthorizedTopic;
use crate::call::RequestContext;
use crate::fault::{Code, Fault};
use crate::gateway::Gateway;

/// Whether the topic with this ARN may send to a queue. `needs_policy`: only if the queue's policy
/// allows it, because the subscriber had no permission on the queue.
pub(super) fn is_permitted(
    gateway: &Gateway,
    topic: &str,
    queue: &QueueInfo,
    needs_policy: bool,
) -> bool {
    let policy = gateway.policies.get_or_compile(queue, &gateway.options);
    let effect = policy.and_then(|it| it.evaluate_delivery(topic, &gateway.options.account));
    effect.map_or(!needs_policy, |effect| effect == Effect::Allow)
}

/// Reactivates a topic's subscriptions whose queue was deleted and recreated, if the topic may send
/// to the new queue.
pub(super) async fn resume(
    call: &RequestContext<'_>,
    topic: &AuthorizedTopic<'_>,
) -> Result<(), Fault> {
    let catalog = &call.gateway.catalog;
    for listed in catalog.resumable_bindings(&topic.exchange.name)? {
        let BindingTarget::Queue(name) = &listed.spec.to else { continue };
        let Ok(queue) = catalog.queue_info(name) else { continue };
        let needs_policy = listed.spec.labels.contains_key(NEEDS_POLICY_LABEL);
        if is_permitted(call.gateway, &topic.arn, &queue, needs_policy) {
            Box::pin(catalog.resume_binding(&listed, queue.id)).await?;
        }
    }
    Ok(())
}

/// Returns the topic's subscriptions that are blocked or have a usable dead-letter queue.
pub(super) fn exceptions(
    call: &RequestContext<'_>,
    topic: &AuthorizedTopic<'_>,
) -> Result<Vec<Subscriber>, Fault> {
    let Gateway { catalog, policies, options, .. } = call.gateway;
    let mut all = catalog.subscribers(&topic.exchange.name)?;
    for it in &mut all {
        it.dead_letter = it.dead_letter.take().filter(|name| {
            let queue = catalog.queue_info(name);
            queue.is_ok_and(|queue| is_permitted(call.gateway, &topic.arn, &queue, false))
        });
        let (false, Ok(queue)) = (it.is_blocked, catalog.queue_info(&it.queue)) else { continue };
        let policy = policies.get_or_compile(&queue, options);
        // The subscriber's own permission overrides a policy that merely omits this topic, unless
        // a dead-letter queue keeps the messages.
        let needs_policy = it.needs_policy()
            || it.dead_letter.is_some() && policy.as_ref().is_some_and(|one| one.names_sources());
        if is_permitted(call.gateway, &topic.arn, &queue, needs_policy) {
            continue;
        }
        let is_unclear = policy
            .is_some_and(|one| one.is_invalid || one.is_undecided(&topic.arn, &options.account));
        if it.dead_letter.is_none() && is_unclear {
            return Err(Code::AccessDenied.with(format!(
                "The subscribed queue {} has a policy that is invalid, or has a condition that \
                 cannot be evaluated: replace or remove the policy.",
                it.queue
            )));
        }
        call.session.audit_denial(call.action.name(), Kind::Queue.name(), &it.queue);
        it.is_blocked = true;
    }
    all.retain(|it| it.is_blocked || it.dead_letter.is_some());
    Ok(all)
}
