//! Creates, deletes and lists bindings from exchanges to queues, streams and other exchanges.

use std::sync::Arc;

use kontiki_base::options::bounds;
use kontiki_base::{Code, Error};
use kontiki_shards::boxed;
use kontiki_state::Rejection;
use kontiki_state::catalog::{
    Argument, Bind, Binding, BindingId, Catalog, Command, Destination, Labels, Route, sns,
};
use kontiki_state::filter::{FilterText, PatternSyntax};
use kontiki_storage::id::TopicId;

use crate::exchanges::check::check;
use crate::exchanges::errors::unknown_exchange;
use crate::state::Queues;

/// The destination of a binding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BindingTarget {
    /// The queue of this name.
    Queue(String),
    /// The exchange of this name.
    Exchange(String),
    /// The topic with this name. Routed messages are appended to its first partition.
    Topic(String),
}

/// A binding whose source and destination are given by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindingSpec {
    /// The source exchange.
    pub source: String,
    /// The destination.
    pub to: BindingTarget,
    /// The routing key, pattern or weight, depending on the kind of the source exchange.
    pub key: String,
    /// The syntax of `key` if it is a pattern.
    pub syntax: PatternSyntax,
    /// The header conditions, for a headers exchange.
    pub arguments: Vec<Argument>,
    /// A filter that messages must also match.
    pub filter: Option<FilterText>,
    /// Free-form metadata stored with the binding. If not empty, it replaces that of an existing
    /// binding.
    pub labels: Labels,
}

/// A request to list bindings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BindingQuery {
    /// Only bindings from this exchange.
    pub source: Option<String>,
    /// Only bindings to this destination.
    pub to: Option<BindingTarget>,
    /// Only bindings with a higher id.
    pub after: u64,
    /// Maximum number of bindings; 0: the default.
    pub limit: u32,
}

/// A binding in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindingInfo {
    /// The binding's id.
    pub id: u64,
    /// The binding's definition.
    pub spec: BindingSpec,
    /// Creation time, in milliseconds since 1970.
    pub created_ms: i64,
}

impl Queues {
    /// Creates a binding; on return, it applies on every node. Returns false if it already exists.
    ///
    /// # Errors
    /// Unknown exchange or queue; invalid key, argument or filter; a limit is reached; or catalog
    /// unavailable.
    #[boxed]
    pub async fn bind(self: &Arc<Self>, spec: BindingSpec) -> Result<bool, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let name = spec.source.clone();
        let (filter, labels) = (spec.filter.clone(), spec.labels.clone());
        let to = spec.to.clone();
        let (route, kind) = self.node.catalog.read(|catalog| {
            let kind = catalog.exchange(&name).map(|exchange| exchange.kind.clone());
            Ok::<_, Error>((route(catalog, spec)?, kind))
        })?;
        let bind = Bind { route, filter, labels };
        // For an unknown exchange, skip validation and let the catalog return the error.
        if let Some(kind) = kind {
            check(&bind, &kind)?;
        }
        let changed = self.change_routing(&name, Command::Bind(bind)).await;
        changed.map(|changed| changed.is_new).map_err(|error| by_name(&to, error))
    }

    /// Deletes a binding, ignoring its filter. Returns false if it does not exist.
    #[boxed]
    pub async fn unbind(self: &Arc<Self>, spec: BindingSpec) -> Result<bool, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let name = spec.source.clone();
        let route = self.node.catalog.read(|catalog| route(catalog, spec))?;
        let changed = self.change_routing(&name, Command::Unbind { route }).await?;
        Ok(changed.is_new)
    }

    /// Returns the routing keys of up to `limit` bindings of an exchange. Skips bindings whose
    /// queue was deleted.
    pub fn active_keys(&self, source: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.node.catalog.require_current()?;
        Ok(self.node.catalog.read(|catalog| {
            let active = catalog.routes().active_from(source).take(limit);
            active.map(|binding| binding.route.key.clone()).collect()
        }))
    }

    /// Returns the bindings of an exchange that are SNS subscriptions to a deleted queue, where a
    /// queue with that name exists again.
    pub fn resumable_bindings(&self, source: &str) -> Vec<BindingInfo> {
        self.node.catalog.read(|catalog| {
            let all = catalog.routes().resumable_from(source);
            all.filter_map(|binding| listed(catalog, binding)).collect()
        })
    }

    /// Reconnects a binding whose queue was deleted to the new queue with id `queue`. Does nothing
    /// if the binding or the new queue no longer exists.
    #[boxed]
    pub async fn resume_binding(&self, listed: &BindingInfo, queue: u64) -> Result<(), Error> {
        let (binding, queue) = (BindingId(listed.id), TopicId(queue));
        self.change_routing(&listed.spec.source, Command::ResumeBinding { binding, queue })
            .await
            .map(drop)
    }

    /// Returns a page of bindings in id order, and whether more follow.
    pub fn list_bindings(
        self: &Arc<Self>,
        query: &BindingQuery,
        is_visible: impl Fn(&BindingSpec) -> bool,
    ) -> Result<(Vec<BindingInfo>, bool), Error> {
        let limit = bounds::LIST.size(query.limit)? as usize;
        let after = BindingId(query.after);
        self.node.catalog.require_current()?;
        self.node.catalog.read(|catalog| {
            let routes = catalog.routes();
            if let Some(source) = &query.source {
                catalog.exchange(source).ok_or_else(|| unknown_exchange(source))?;
            }
            let mut found: Vec<BindingInfo> = Vec::new();
            let mut take = |binding: &Binding| {
                found.extend(listed(catalog, binding).filter(|one| is_visible(&one.spec)));
                found.len() <= limit
            };
            match (&query.to, &query.source) {
                (Some(to), source) => {
                    let to = destination(catalog, to)?;
                    let of = |binding: &Binding| {
                        source.as_ref().is_none_or(|name| *name == binding.route.source)
                    };
                    let all = routes.bindings_to(&to, after).filter(|binding| of(binding));
                    all.map(|binding| take(binding)).take_while(|more| *more).for_each(drop);
                }
                (None, Some(source)) => {
                    let all = routes.bindings_from_after(source, after);
                    all.map(|binding| take(binding)).take_while(|more| *more).for_each(drop);
                }
                (None, None) => {
                    let all = routes.bindings_after(after);
                    all.map(|binding| take(binding)).take_while(|more| *more).for_each(drop);
                }
            }
            let more = found.len() > limit;
            found.truncate(limit);
            Ok((found, more))
        })
    }
}

fn route(catalog: &Catalog, spec: BindingSpec) -> Result<Route, Error> {
    let destination = destination(catalog, &spec.to);
    let destination = destination.or_else(|error| suspended(catalog, &spec).ok_or(error))?;
    let BindingSpec { source, key, syntax, arguments, .. } = spec;
    Ok(Route { source, destination, key, syntax, arguments })
}

/// If `spec` names a deleted queue to which its exchange still has an SNS subscription, returns
/// that destination, so that the subscription can be changed or deleted. Also returns it for a new
/// subscription that awaits its queue.
fn suspended(catalog: &Catalog, spec: &BindingSpec) -> Option<Destination> {
    let BindingTarget::Queue(name) = &spec.to else { return None };
    let destination = Destination::Suspended(name.clone());
    let is_known = (catalog.routes().bindings_to(&destination, BindingId(0)))
        .any(|binding| binding.route.source == spec.source);
    let awaits_queue = spec.labels.contains_key(sns::AWAITS_QUEUE_LABEL)
        && spec.source.starts_with(sns::EXCHANGE_PREFIX);
    (is_known || awaits_queue).then_some(destination)
}

fn destination(catalog: &Catalog, to: &BindingTarget) -> Result<Destination, Error> {
    match to {
        BindingTarget::Queue(name) => {
            let (location, _) = crate::lookup::find(catalog, name)?;
            Ok(Destination::Queue(location.topic))
        }
        BindingTarget::Topic(name) => {
            let topic = catalog.topic_named(name).filter(|topic| topic.queue.is_none());
            Ok(Destination::Queue(topic.ok_or_else(|| Error::unknown_topic(name))?.topic))
        }
        BindingTarget::Exchange(name) => Ok(Destination::Exchange(name.clone())),
    }
}

/// Converts a catalog binding to a list entry. Returns `None` if its queue was just deleted.
fn listed(catalog: &Catalog, binding: &Binding) -> Option<BindingInfo> {
    let Binding { id, route, filter, created_ms, labels } = binding.clone();
    let Route { source, destination, key, syntax, arguments } = route;
    let to = match destination {
        Destination::Queue(topic) => match catalog.topic(topic)? {
            queue if queue.queue.is_some() => BindingTarget::Queue(queue.name.clone()),
            topic => BindingTarget::Topic(topic.name.clone()),
        },
        Destination::Exchange(name) => BindingTarget::Exchange(name),
        Destination::Suspended(name) => BindingTarget::Queue(name),
    };
    let spec = BindingSpec { source, to, key, syntax, arguments, filter, labels };
    Some(BindingInfo { id: id.0, spec, created_ms })
}

/// Rewrites the catalog's "unknown topic id" error as "unknown queue", with the queue's name.
/// Clients know queues only by name.
fn by_name(to: &BindingTarget, error: Error) -> Error {
    let gone = Rejection::UnknownTopic { topic: TopicId(0) }.code();
    match to {
        BindingTarget::Queue(name) if error.code == Code(gone.into()) => {
            crate::lookup::unknown_queue(name)
        }
        BindingTarget::Queue(_) | BindingTarget::Topic(_) | BindingTarget::Exchange(_) => error,
    }
}
