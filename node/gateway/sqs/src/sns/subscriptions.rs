//! The SNS subscription actions.

use std::borrow::Cow;

use kontiki_broker::exchanges::sns::NEEDS_POLICY_LABEL;
use kontiki_broker::exchanges::{BindingQuery, BindingSpec, BindingTarget};

use super::subscription::Subscription;
use super::topics::AuthorizedTopic;
use super::{ATTRIBUTES, PAGE};
use crate::action::Sqs;
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault};
use crate::gateway::Gateway;
use crate::policy::{AccessRequest, Effect};
use crate::wire::{Member, Writer};

/// An SNS subscription and the bindings that implement it, oldest first. It has one binding, unless
/// an update was interrupted.
struct StoredSubscription {
    subscription: Subscription,
    bindings: Vec<BindingSpec>,
}

pub(super) async fn subscribe(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    call.session.catalog_barrier().await?;
    let topic = AuthorizedTopic::from_request(call)?;
    let protocol = call.input.required("Protocol")?;
    if protocol != "sqs" {
        return Err(Fault::invalid_value("Protocol", protocol, "Only sqs is supported"));
    }
    let endpoint = call.input.required("Endpoint")?;
    let invalid = |reason: &str| Fault::invalid_value("Endpoint", endpoint, reason);
    let name = call.options().name_in_arn("sqs", endpoint).map_err(|reason| invalid(&reason))?;
    let queue = call.queue_named(name, Sqs::SendMessage, Some(&topic.arn))?;
    if queue.info.settings.fifo && !topic.fifo_rules().is_fifo {
        return Err(invalid("FIFO SQS Queues can not be subscribed to standard SNS topics"));
    }
    let exchange = topic.exchange.name.clone();
    let plain = Subscription { exchange, queue: name.to_owned(), ..Subscription::default() };
    let existing = find(call, &topic, &plain.id())?.map(|found| found.subscription);
    let mut requested = existing.clone().unwrap_or(plain);
    for (name, value) in call.input.text_map(ATTRIBUTES)? {
        requested.set(call, name, value)?;
    }
    match existing {
        Some(existing) if existing != requested => {
            return Err(Fault::invalid("Subscription already exists with different attributes."));
        }
        Some(_) if !is_suspended(call, &requested)? => call.session.await_catalog_sync().await,
        Some(_) | None => drop(queue.session.bind(binding(&requested, Some(&queue))).await?),
    }
    out.text("SubscriptionArn", &format!("{}:{}", topic.arn, requested.id()));
    Ok(())
}

/// Builds the binding that implements an SNS subscription. The binding records whether it is
/// allowed only by the queue's policy.
fn binding(subscription: &Subscription, queue: Option<&AuthorizedQueue<'_>>) -> BindingSpec {
    let mut bound = subscription.binding();
    if queue.is_some_and(|queue| matches!(queue.session, Cow::Owned(_))) {
        bound.labels.insert(NEEDS_POLICY_LABEL.to_owned(), true.to_string());
    }
    bound
}

/// Whether an SNS subscription is inactive because its queue was deleted, although a queue of that
/// name exists again.
fn is_suspended(call: &RequestContext<'_>, subscription: &Subscription) -> Result<bool, Fault> {
    let all = call.gateway.catalog.resumable_bindings(&subscription.exchange)?;
    Ok(all
        .iter()
        .any(|it| matches!(&it.spec.to, BindingTarget::Queue(name) if *name == subscription.queue)))
}

/// Reactivates a topic's SNS subscriptions whose queue was deleted and recreated, if the new
/// queue's policy lets the topic send to it.
pub(super) async fn resume(
    call: &RequestContext<'_>,
    topic: &AuthorizedTopic,
) -> Result<(), Fault> {
    let Gateway { catalog, policies, options, .. } = call.gateway;
    for listed in catalog.resumable_bindings(&topic.exchange.name)? {
        let BindingTarget::Queue(name) = &listed.spec.to else { continue };
        let Ok(queue) = catalog.queue_info(name) else { continue };
        // Ask whether the queue's policy lets the SNS topic send to it. The publishing user is
        // irrelevant here.
        let (action, topic, account) = (Sqs::SendMessage, Some(&*topic.arn), &*options.account);
        let access_request = AccessRequest { user: "", roles: &[], action, topic, account };
        let is_permitted = match policies
            .get_or_compile(&queue, options)
            .and_then(|it| it.evaluate(&access_request))
        {
            Some(effect) => effect == Effect::Allow,
            None => !listed.spec.labels.contains_key(NEEDS_POLICY_LABEL),
        };
        if is_permitted {
            Box::pin(catalog.resume_binding(&listed, queue.id)).await?;
        }
    }
    Ok(())
}

/// Deletes a subscription. Succeeds if it does not exist.
pub(super) async fn unsubscribe(call: &RequestContext<'_>) -> Result<(), Fault> {
    let (topic, StoredSubscription { subscription, bindings }) = match find_by_arn(call) {
        Err(fault) if fault.code == Code::ResourceNotFoundException => return Ok(()),
        found => found?,
    };
    // Unsubscribe with the permissions that the queue's policy grants, or else with the caller's
    // own.
    let queue = call.queue_named(&subscription.queue, Sqs::SendMessage, Some(&topic.arn));
    let session = queue.as_ref().map_or(call.session, |queue| &queue.session);
    for binding in bindings {
        session.unbind(binding).await?;
    }
    Ok(())
}

pub(super) fn get(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let (_, found) = find_by_arn(call)?;
    out.text_map(ATTRIBUTES, found.subscription.attributes(call.options()));
    Ok(())
}

pub(super) async fn set(call: &RequestContext<'_>) -> Result<(), Fault> {
    let _guard = call.gateway.edit_lock.lock().await;
    let (topic, StoredSubscription { mut subscription, bindings }) = find_by_arn(call)?;
    let value = call.input.text("AttributeValue")?.unwrap_or_default();
    subscription.set(call, call.input.required("AttributeName")?, value)?;
    let queue = match call.queue_named(&subscription.queue, Sqs::SendMessage, Some(&topic.arn)) {
        Err(fault) if fault.code == Code::QueueDoesNotExist => None,
        queue => Some(queue?),
    };
    let session = queue.as_ref().map_or(call.session, |queue| &queue.session);
    // Create the new binding before deleting the old ones, so that no message is lost.
    let new = binding(&subscription, queue.as_ref());
    session.bind(new.clone()).await?;
    for old in bindings {
        if (&old.key, &old.arguments) != (&new.key, &new.arguments) {
            session.unbind(old).await?;
        }
    }
    Ok(())
}

pub(super) fn list(
    call: &RequestContext<'_>,
    topic: Option<&AuthorizedTopic>,
    out: &mut Writer,
) -> Result<(), Fault> {
    let token = call.input.text("NextToken")?.filter(|token| !token.is_empty());
    let after = token.map_or(Ok(0), str::parse);
    let after = after.map_err(|_| Fault::invalid("Invalid NextToken value."))?;
    let source = topic.map(|topic| topic.exchange.name.clone());
    let mut ends = BindingQuery { source, after, ..BindingQuery::default() };
    let (mut page, mut more) = (Vec::new(), true);
    // Only some bindings are SNS subscriptions, so filling one page may take several reads.
    while more && page.len() <= PAGE as usize {
        let bindings;
        (bindings, more) = call.session.list_bindings(&ends)?;
        ends.after = bindings.last().map_or(u64::MAX, |last| last.id);
        page.extend(
            bindings.iter().filter_map(|it| Some((it.id, Subscription::from_binding(&it.spec)?))),
        );
    }
    if let Some((next, _)) = page.get(PAGE as usize) {
        out.unescaped("NextToken", next - 1);
    }
    page.truncate(PAGE as usize);
    out.list(Member::query("Subscriptions.member"), page, |out, (_, subscription)| {
        subscription.summary(call.options()).iter().for_each(|(name, text)| out.text(name, text));
    });
    Ok(())
}

/// Looks up the subscription named by `SubscriptionArn`.
fn find_by_arn(call: &RequestContext<'_>) -> Result<(AuthorizedTopic, StoredSubscription), Fault> {
    let (topic, id) = call.input.required("SubscriptionArn")?.rsplit_once(':').unwrap_or_default();
    let topic = AuthorizedTopic::from_arn(call, topic)?;
    let missing = || Code::ResourceNotFoundException.with("Subscription does not exist");
    let found = find(call, &topic, id)?.ok_or_else(missing)?;
    Ok((topic, found))
}

fn find(
    call: &RequestContext<'_>,
    topic: &AuthorizedTopic,
    id: &str,
) -> Result<Option<StoredSubscription>, Fault> {
    let mut ends =
        BindingQuery { source: Some(topic.exchange.name.clone()), ..BindingQuery::default() };
    let is_match =
        |bound: &BindingSpec| Subscription::from_binding(bound).is_some_and(|it| it.id() == id);
    let mut bindings = Vec::new();
    loop {
        let (page, more) = call.gateway.catalog.list_bindings(&ends)?;
        ends.after = page.last().map_or(u64::MAX, |last| last.id);
        bindings.extend(page.into_iter().map(|listed| listed.spec).filter(is_match));
        if !more {
            let newest = bindings.last().and_then(Subscription::from_binding);
            return Ok(newest.map(|subscription| StoredSubscription { subscription, bindings }));
        }
    }
}
