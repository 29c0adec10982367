//! The SNS subscription actions.

use std::borrow::Cow;

use kontiki_broker::HIDDEN;
use kontiki_broker::access::policy::{Effect, Sqs};
use kontiki_broker::access::{Kind, Right};
use kontiki_broker::exchanges::sns::{AWAITS_QUEUE_LABEL, NEEDS_POLICY_LABEL};
use kontiki_broker::exchanges::{BindingQuery, BindingSpec, BindingTarget};

use super::subscription::Subscription;
use super::topic::AuthorizedTopic;
use super::{ATTRIBUTES, PAGE, delivery, ignores_unknown};
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault};
use crate::names::FIFO_SUFFIX;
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
    let call = &topic.context(call);
    let protocol = call.input.required("Protocol")?;
    if protocol != "sqs" {
        return Err(Fault::invalid_value("Protocol", protocol, "Only sqs is supported"));
    }
    let endpoint = call.input.required("Endpoint")?;
    let invalid = |reason: &str| Fault::invalid_value("Endpoint", endpoint, reason);
    let name = call.options().name_in_arn("sqs", endpoint).map_err(|reason| invalid(&reason))?;
    let queue = authorize_queue(call, &topic.arn, name)?;
    let is_fifo = queue.as_ref().map_or(name.ends_with(FIFO_SUFFIX), |it| it.info.settings.fifo);
    if is_fifo && !topic.fifo_rules().is_fifo {
        return Err(invalid("FIFO SQS Queues can not be subscribed to standard SNS topics"));
    }
    let exchange = topic.exchange.name.clone();
    let plain = Subscription { exchange, queue: name.to_owned(), ..Subscription::default() };
    let existing = find(call, &topic, &plain.id())?.map(|found| found.subscription);
    let mut requested = existing.clone().unwrap_or(plain);
    for (name, value) in call.input.text_map(ATTRIBUTES)? {
        requested.set(call, name, value)?;
    }
    if ignores_unknown(call) && existing.as_ref().is_some_and(|it| it.dead_letter.is_none()) {
        requested.dead_letter = None;
    }
    authorize_dead_letter(call, &topic.arn, &requested)?;
    let session = queue.as_ref().map_or(call.session, |queue| &queue.session);
    match existing {
        Some(existing) if existing != requested => {
            return Err(Fault::invalid("Subscription already exists with different attributes."));
        }
        Some(_) if !is_suspended(call, &requested)? => call.session.await_catalog_sync().await,
        Some(_) | None => {
            let bound = session.bind(binding(&requested, queue.as_ref())).await;
            bound.map_err(|error| call.redact_denial(&requested.queues(), error.into()))?;
        }
    }
    out.text("SubscriptionArn", &format!("{}:{}", topic.arn, requested.id()));
    Ok(())
}

/// Checks that the caller may make the topic send to the queue `name`. Returns `None` if the caller
/// may, but the queue does not exist.
fn authorize_queue<'a>(
    call: &RequestContext<'a>,
    topic: &str,
    name: &str,
) -> Result<Option<AuthorizedQueue<'a>>, Fault> {
    let queue = match call.queue_named(name, Sqs::SendMessage, Some(topic)) {
        Err(fault) if fault.code == Code::QueueDoesNotExist => return Ok(None),
        queue => queue?,
    };
    // The policy may allow only the caller to send. The subscription would then deliver nothing.
    if needs_policy(&queue) && !delivery::is_permitted(call.gateway, topic, &queue.info, true) {
        call.session.audit_denial(call.action.name(), Kind::Queue.name(), name);
        return Err(Code::AccessDenied.with(format!(
            "The policy of the queue {name} does not allow {topic} to perform sqs:SendMessage."
        )));
    }
    Ok(Some(queue))
}

/// Checks that the policy of the dead-letter queue does not deny the caller. The broker checks only
/// the access rules.
fn authorize_dead_letter(
    call: &RequestContext<'_>,
    topic: &str,
    subscription: &Subscription,
) -> Result<(), Fault> {
    let Some(name) = &subscription.dead_letter else { return Ok(()) };
    match call.queue_named(name, Sqs::SendMessage, Some(topic)) {
        Err(fault) if fault.code != Code::QueueDoesNotExist => {
            Err(call.redact_denial(&[name.as_str()], fault))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Whether only the queue's policy gives the caller access to it.
fn needs_policy(queue: &AuthorizedQueue<'_>) -> bool {
    matches!(queue.session, Cow::Owned(_))
}

/// Builds the binding that implements an SNS subscription. The binding records whether it is
/// allowed only by the queue's policy.
fn binding(subscription: &Subscription, queue: Option<&AuthorizedQueue<'_>>) -> BindingSpec {
    let label = match queue {
        Some(queue) => needs_policy(queue).then_some(NEEDS_POLICY_LABEL),
        None => Some(AWAITS_QUEUE_LABEL),
    };
    let labels = label.map(|name| (name.to_owned(), true.to_string())).into_iter().collect();
    BindingSpec { labels, ..subscription.binding() }
}

/// Whether an SNS subscription is inactive because its queue was deleted, although a queue of that
/// name exists again.
fn is_suspended(call: &RequestContext<'_>, subscription: &Subscription) -> Result<bool, Fault> {
    let all = call.gateway.catalog.resumable_bindings(&subscription.exchange)?;
    Ok(all
        .iter()
        .any(|it| matches!(&it.spec.to, BindingTarget::Queue(name) if *name == subscription.queue)))
}

/// Deletes a subscription. Succeeds if it does not exist.
pub(super) async fn unsubscribe(call: &RequestContext<'_>) -> Result<(), Fault> {
    let (topic, StoredSubscription { subscription, bindings }) = match find_by_arn(call) {
        Err(fault) if fault.code == Code::ResourceNotFoundException => return Ok(()),
        found => found?,
    };
    let call = &topic.context(call);
    // Unsubscribe with the permissions that the queue's policy grants, or else with the caller's
    // own.
    let queue = call.queue_named(&subscription.queue, Sqs::SendMessage, Some(&topic.arn));
    let session = queue.as_ref().map_or(call.session, |queue| &queue.session);
    for binding in bindings {
        let unbound = session.unbind(binding).await;
        unbound.map_err(|error| call.redact_denial(&subscription.queues(), error.into()))?;
    }
    Ok(())
}

pub(super) fn get(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let (_, found) = find_by_arn(call)?;
    let mut attributes = found.subscription.attributes(call.options());
    for (name, text) in &mut attributes {
        if *name == "Endpoint" && !is_visible(call, &found.subscription) {
            *text = call.options().arn("sqs", HIDDEN);
        } else if *name == "RedrivePolicy"
            && let Some(shown) = call.session.redacted_redrive_policy(text)
        {
            *text = shown;
        }
    }
    out.text_map(ATTRIBUTES, attributes);
    Ok(())
}

pub(super) async fn set(call: &RequestContext<'_>) -> Result<(), Fault> {
    let _guard = call.gateway.edit_lock.lock().await;
    let (topic, StoredSubscription { mut subscription, bindings }) = find_by_arn(call)?;
    let value = call.input.text("AttributeValue")?.unwrap_or_default();
    subscription.set(call, call.input.required("AttributeName")?, value)?;
    let call = &topic.context(call);
    let redact = |fault: Fault| call.redact_denial(&subscription.queues(), fault);
    let queue = authorize_queue(call, &topic.arn, &subscription.queue).map_err(redact)?;
    authorize_dead_letter(call, &topic.arn, &subscription)?;
    let session = queue.as_ref().map_or(call.session, |queue| &queue.session);
    // Create the new binding before deleting the old ones, so that no message is lost.
    let new = binding(&subscription, queue.as_ref());
    session.bind(new.clone()).await.map_err(|error| redact(error.into()))?;
    for old in bindings {
        if (&old.key, &old.arguments) != (&new.key, &new.arguments) {
            session.unbind(old).await?;
        }
    }
    Ok(())
}

pub(super) fn list(
    call: &RequestContext<'_>,
    topic: Option<&AuthorizedTopic<'_>>,
    out: &mut Writer,
) -> Result<(), Fault> {
    let token = call.input.text("NextToken")?.filter(|token| !token.is_empty());
    let after = token.map_or(Ok(0), str::parse);
    let after = after.map_err(|_| Fault::invalid("Invalid NextToken value."))?;
    let source = topic.map(|topic| topic.exchange.name.clone());
    let mut ends = BindingQuery { source, after, ..BindingQuery::default() };
    let session = topic.map_or(call.session, |topic| &topic.session);
    let (mut page, mut more) = (Vec::new(), true);
    // Only some bindings are SNS subscriptions, so filling one page may take several reads.
    while more && page.len() <= PAGE as usize {
        let bindings;
        (bindings, more) = session.list_bindings(&ends)?;
        ends.after = bindings.last().map_or(u64::MAX, |last| last.id);
        page.extend(
            bindings
                .iter()
                .filter_map(|it| Some((it.id, Subscription::from_binding(&it.spec)?)))
                .filter(|(_, it)| is_visible(call, it)),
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

/// Whether the access rules or the policy of a subscription's queue let the caller use the queue.
fn is_visible(call: &RequestContext<'_>, subscription: &Subscription) -> bool {
    let queue = &subscription.queue;
    if call.session.client().allowed(Right::Describe, Kind::Queue, queue) {
        return true;
    }
    let Ok(info) = call.gateway.catalog.queue_info(queue) else { return false };
    let topic = subscription.topic_arn(call.options());
    call.policy_effect(&info, Sqs::SendMessage, Some(&topic)) == Some(Effect::Allow)
        || call.policy_effect(&info, Sqs::ReceiveMessage, None) == Some(Effect::Allow)
}

/// Looks up the subscription named by `SubscriptionArn`.
fn find_by_arn<'a>(
    call: &RequestContext<'a>,
) -> Result<(AuthorizedTopic<'a>, StoredSubscription), Fault> {
    let (topic, id) = call.input.required("SubscriptionArn")?.rsplit_once(':').unwrap_or_default();
    let topic = AuthorizedTopic::from_arn(call, topic)?;
    let missing = || Code::ResourceNotFoundException.with("Subscription does not exist");
    let found = find(call, &topic, id)?.ok_or_else(missing)?;
    Ok((topic, found))
}

fn find(
    call: &RequestContext<'_>,
    topic: &AuthorizedTopic<'_>,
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
