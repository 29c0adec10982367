//! The part of a message's path that a client may see.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kontiki_access::Client;
use kontiki_queues::exchanges::{BindingTarget, Hop, RouteTrace};
use kontiki_shards::Node;
use kontiki_state::catalog::Destination;

use super::target::Target;

/// Maximum number of steps in a path.
const STEPS_MAX: usize = 100;
/// The number of destinations that are resolved under one lock of the catalog.
const CHUNK: usize = 1_000;

/// One step of a message's path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathStep {
    /// The exchange that the message leaves.
    pub source: String,
    /// The queue, topic or exchange that it reaches.
    pub to: BindingTarget,
    /// Whether no binding matched, so that `to` is the alternate exchange.
    pub is_alternate: bool,
}

/// The path that a message would take. It ends at objects that the client may not describe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Path {
    /// The first steps, in breadth-first order.
    pub steps: Vec<PathStep>,
    /// Whether further steps are omitted.
    pub is_truncated: bool,
    /// The number of queues and topics on the path, including those of omitted steps.
    pub destinations: usize,
    /// Whether the message also goes to an object that the client may not describe.
    pub has_hidden: bool,
    /// The number of binding filters that failed to evaluate; `None` if some may be hidden.
    pub filter_errors: Option<u64>,
}

impl Path {
    pub(crate) async fn of(node: &Node, client: &Client, start: &str, trace: &RouteTrace) -> Self {
        let mut by_source: BTreeMap<&str, Vec<&Hop>> = BTreeMap::new();
        for hop in &trace.hops {
            by_source.entry(hop.source.as_str()).or_default().push(hop);
        }
        let (mut path, mut reached) = (Self::default(), BTreeSet::new());
        let mut pending = VecDeque::from([start]);
        while let Some(source) = pending.pop_front() {
            let Some(mut hops) = by_source.remove(source) else { continue };
            // Steps to exchanges come first, as in a graph, so that queues do not displace them.
            hops.sort_unstable_by_key(|hop| (!matches!(hop.to, Destination::Exchange(_)), &hop.to));
            hops.dedup();
            for chunk in hops.chunks(CHUNK) {
                node.catalog.read(|catalog| {
                    for hop in chunk.iter().copied() {
                        let Some(target) = Target::of(catalog, &hop.to) else { continue };
                        if !target.is_visible(client) {
                            path.has_hidden = true;
                            continue;
                        }
                        if let Destination::Exchange(name) = &hop.to {
                            pending.push_back(name.as_str());
                        } else {
                            reached.insert(&hop.to);
                        }
                        if path.steps.len() < STEPS_MAX {
                            let (source, to) = (source.to_owned(), target.to_binding_target());
                            let is_alternate = hop.is_alternate;
                            path.steps.push(PathStep { source, to, is_alternate });
                        } else {
                            path.is_truncated = true;
                        }
                    }
                });
                tokio::task::yield_now().await;
            }
        }
        path.destinations = reached.len();
        path.filter_errors = (!path.has_hidden).then_some(trace.filter_errors);
        path
    }
}
