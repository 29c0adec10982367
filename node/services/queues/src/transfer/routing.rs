//! Detects the catalog changes that can give a queue's waiting dead letters a route.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_state::catalog::{BindingId, Destination};
use kontiki_state::queue::QueueSettings;
use kontiki_storage::id::PartitionId;

use crate::state::Queues;

/// A summary of what decides the routes of a queue's dead letters.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Routing {
    settings: Option<Arc<QueueSettings>>,
    /// The exchanges that the dead letters can reach, by name.
    exchanges: BTreeMap<String, Outgoing>,
}

/// The ways out of one exchange. Binding ids only grow, so every change of bindings shows here.
#[derive(Debug, Default, PartialEq)]
struct Outgoing {
    alternate: Option<String>,
    bindings: usize,
    newest: BindingId,
}

impl Routing {
    pub(super) fn of(queues: &Queues, source: PartitionId) -> Self {
        let settings = queues.queue_settings(source);
        let first = settings.as_ref().and_then(|it| it.dead_letter_exchange.clone());
        let mut pending: Vec<String> = first.into_iter().collect();
        let mut exchanges = BTreeMap::new();
        queues.node.catalog.read(|catalog| {
            while let Some(name) = pending.pop() {
                if exchanges.contains_key(&name) {
                    continue;
                }
                let alternate = catalog.exchange(&name).and_then(|it| it.alternate.clone());
                pending.extend(alternate.clone());
                let mut outgoing = Outgoing { alternate, ..Outgoing::default() };
                for binding in catalog.routes().active_from(&name) {
                    outgoing.bindings += 1;
                    outgoing.newest = outgoing.newest.max(binding.id);
                    if let Destination::Exchange(next) = &binding.route.destination {
                        pending.push(next.clone());
                    }
                }
                exchanges.insert(name, outgoing);
            }
        });
        Self { settings, exchanges }
    }
}
