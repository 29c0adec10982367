//! Suspends the SNS subscriptions of a deleted queue, and resumes them when a queue with the same
//! name is created.

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::TopicId;

use crate::catalog::{
    Binding, BindingId, Catalog, Destination, FeatureLevel, Reply, Route, Topic, host, sns,
};
use crate::rejection::Rejection;

/// SNS subscriptions normally survive the deletion of their queue, unless its name has one of these
/// prefixes. Queues in virtual hosts have no ARN, and generated names are never reused.
const EXCLUDED_PREFIXES: [&str; 3] = [host::NATIVE_PREFIX, "amq.gen-", "kontiki.gen-"];

/// Marks the SNS subscriptions of a deleted queue as inactive instead of removing them. Call before
/// removing its other bindings.
pub(super) fn suspend_all(catalog: &mut Catalog, queue: &Topic, batch: &mut WriteBatch) {
    let is_enabled =
        catalog.cluster().is_some_and(|it| it.feature_level >= FeatureLevel::SNS_TOPICS);
    if !is_enabled
        || queue.queue.is_none()
        || EXCLUDED_PREFIXES.iter().any(|it| queue.name.starts_with(it))
    {
        return;
    }
    let is_subscription = |Binding { route, .. }: &Binding| {
        route.source.starts_with(sns::EXCHANGE_PREFIX)
            && [sns::RAW, sns::NOTIFICATION].contains(&route.key.as_str())
    };
    let (from, to) = (Destination::Queue(queue.topic), Destination::Suspended(queue.name.clone()));
    redirect_all(catalog, &from, &to, is_subscription, batch);
}

/// Reactivates the SNS subscriptions of a queue that was deleted and recreated. Skips those for
/// which the queue's SQS policy must be checked first.
pub(super) fn resume_all(catalog: &mut Catalog, queue: &Topic, batch: &mut WriteBatch) {
    if queue.queue.as_ref().is_none_or(|it| it.labels.contains_key(sns::POLICY_LABEL)) {
        return;
    }
    let is_permitted = |binding: &Binding| !binding.labels.contains_key(sns::NEEDS_POLICY_LABEL);
    let (from, to) = (Destination::Suspended(queue.name.clone()), Destination::Queue(queue.topic));
    redirect_all(catalog, &from, &to, is_permitted, batch);
}

pub(super) fn resume(
    catalog: &mut Catalog,
    binding: BindingId,
    queue: TopicId,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    catalog.require_cluster()?;
    let found = catalog.topic(queue).filter(|topic| topic.is_active() && topic.queue.is_some());
    let from = found.map(|topic| Destination::Suspended(topic.name.clone()));
    let existing = catalog.routes.binding(binding);
    let changed =
        existing.is_some_and(|existing| Some(&existing.route.destination) == from.as_ref());
    if changed {
        redirect(catalog, binding, &Destination::Queue(queue), batch);
    }
    Ok(Reply::RoutingUpdated { changed, unbound: 0 })
}

/// An SNS subscription is suspended while its queue is deleted. Given the route of an active one,
/// finds the binding of its suspended form, and vice versa. At most one of the two exists.
pub(super) fn counterpart(catalog: &Catalog, route: &Route) -> Option<BindingId> {
    let destination = match &route.destination {
        Destination::Queue(topic) => Destination::Suspended(catalog.topic(*topic)?.name.clone()),
        Destination::Suspended(name) => Destination::Queue(catalog.topic_named(name)?.topic),
        Destination::Exchange(_) => return None,
    };
    catalog.routes.binding_of(&Route { destination, ..route.clone() }).map(|binding| binding.id)
}

fn redirect_all(
    catalog: &mut Catalog,
    from: &Destination,
    to: &Destination,
    is_selected: impl Fn(&Binding) -> bool,
    batch: &mut WriteBatch,
) {
    let all = catalog.routes.bindings_to(from, BindingId(0)).filter(|binding| is_selected(binding));
    for id in all.map(|binding| binding.id).collect::<Vec<_>>() {
        redirect(catalog, id, to, batch);
    }
}

fn redirect(catalog: &mut Catalog, id: BindingId, to: &Destination, batch: &mut WriteBatch) {
    let mut binding = Binding::clone(
        catalog.routes.binding(id).expect("the caller checked that the binding exists"),
    );
    binding.route.destination = to.clone();
    catalog.remove_binding(id, batch);
    if catalog.routes.binding_of(&binding.route).is_none() {
        catalog.put_binding(binding, batch);
    }
}
