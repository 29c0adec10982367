//! The possible routes of a publish, given the bindings that may have existed when it was routed.
//!
//! A new binding is in effect on every node once its creation is acknowledged. A deletion takes
//! effect on each node when that node applies it, which the simulation records.

use std::collections::BTreeMap;

use super::{Evidence, ReplicaEvent};
use crate::history::{BindingSpec, Call, Ms, Op, Outcome};
use crate::routes::{Route, TemporaryRoute, route};

/// The catalog's shard id.
const CATALOG: u32 = 0;

/// The queues that one published message may have been routed to.
pub(super) type Queues = Vec<&'static str>;

/// The history of a simulation run that determines routing: when bindings changed, and when each
/// node applied the changes.
pub(super) struct Routes<'e> {
    changes: BTreeMap<&'e BindingSpec, BindingChanges<'e>>,
    /// For each node, its progress over time: pairs of a time and the index of the next catalog
    /// entry to apply.
    applied: BTreeMap<u32, Vec<(Ms, u64)>>,
    /// The furthest progress of any node through the catalog's log, as pairs of a time and a log
    /// index.
    newest: Vec<(Ms, u64)>,
}

/// The creation and deletion of one binding; each happens at most once.
#[derive(Default)]
struct BindingChanges<'e> {
    bind: Option<&'e Op>,
    unbind: Option<&'e Op>,
}

impl<'e> Routes<'e> {
    pub(super) fn of(evidence: &'e Evidence) -> Self {
        let mut changes: BTreeMap<&BindingSpec, BindingChanges<'_>> = BTreeMap::new();
        for op in &evidence.history.ops {
            if let Call::Bind { binding } = &op.call {
                changes.entry(binding).or_default().bind = Some(op);
            }
            if let Call::Unbind { binding } = &op.call {
                changes.entry(binding).or_default().unbind = Some(op);
            }
        }
        let mut applied: BTreeMap<u32, Vec<(Ms, u64)>> = BTreeMap::new();
        let mut newest = Vec::new();
        let mut last = 0;
        for probe in evidence.probes.iter().filter(|probe| probe.shard == CATALOG) {
            let next = match probe.deed {
                ReplicaEvent::Applied { index, .. } => index + 1,
                ReplicaEvent::Installed { next } | ReplicaEvent::Opened { next } => next,
                ReplicaEvent::Leads { .. } => continue,
            };
            applied.entry(probe.node).or_default().push((probe.at, next));
            if next > last {
                last = next;
                newest.push((probe.at, next));
            }
        }
        Self { changes, applied, newest }
    }

    /// Returns each set of queues that a publish may have been routed to. A stored message went to
    /// exactly one of these sets.
    pub(super) fn possible_routes(&self, op: &Op) -> Vec<Queues> {
        let Call::Publish { exchange, key, through, .. } = &op.call else { return Vec::new() };
        let Route { all, one, temporary: moving } = route(exchange, key);
        let with = |more: &[&'static str]| {
            let mut queues = all.to_vec();
            queues.extend(more);
            queues
        };
        if let Some(TemporaryRoute { binding, queue, without }) = &moving {
            let (bound, unbound) = self.binding_states(binding, op, *through);
            let candidates = [bound.then(|| with(&[*queue])), unbound.then(|| with(without))];
            return candidates.into_iter().flatten().collect();
        }
        match one {
            [] => vec![with(&[])],
            some => some.iter().map(|queue| with(&[*queue])).collect(),
        }
    }

    /// Returns two flags for the time when the publish `op` was routed: the binding may have
    /// existed, and it may have been absent.
    fn binding_states(&self, binding: &BindingSpec, op: &Op, through: Option<u32>) -> (bool, bool) {
        let none = BindingChanges::default();
        let BindingChanges { bind, unbind } = self.changes.get(binding).unwrap_or(&none);
        let began = |change: &Option<&Op>| match (change, &op.returned) {
            (None, _) => false,
            (Some(change), _) if !change.may_take_effect() => false,
            // A confirmed publish can only be affected by binding changes that began before its
            // response.
            (Some(change), Some((returned, Outcome::Ok(_)))) => change.invoked <= *returned,
            (Some(_), _) => true,
        };
        let is_applied = |change: &Option<&Op>| {
            let done = change.and_then(Op::response).map(|(returned, _)| returned);
            done.is_some_and(|returned| self.has_applied(through, op.invoked, returned))
        };
        let is_bound =
            bind.and_then(Op::response).is_some_and(|(returned, _)| returned < op.invoked);
        let may_be_unbound = !is_bound || began(unbind);
        let may_be_bound = began(bind) && !(is_applied(bind) && is_applied(unbind));
        (may_be_bound, may_be_unbound)
    }

    /// Whether, before time `before`, `node` had applied all catalog entries that any node had
    /// applied at time `at`.
    fn has_applied(&self, node: Option<u32>, before: Ms, at: Ms) -> bool {
        let newest = self.newest.iter().rev().find(|(when, _)| *when <= at);
        let applied = node.and_then(|node| self.applied.get(&node));
        let applied = applied.and_then(|all| all.iter().rev().find(|(when, _)| *when < before));
        match (applied, newest) {
            (Some((_, applied)), Some((_, newest))) => applied >= newest,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Probe;
    use super::super::queues::tests::Sample;
    use super::*;
    use crate::history::OpResponse;

    /// Records that a node applied a catalog entry at the given time.
    fn apply(evidence: &mut Evidence, node: u32, at: Ms, index: u64) {
        let deed = ReplicaEvent::Applied { index, term: 1, entry: 0, replies: 0 };
        evidence.probes.push(Probe { at, node, shard: CATALOG, replica: 1, deed });
    }

    fn temporary_binding() -> BindingSpec {
        let (exchange, key) = ("by-key".to_owned(), "moving-3".to_owned());
        BindingSpec { exchange, key, queue: "routed-b".to_owned() }
    }

    /// Builds a history with two publishes: one while a binding exists, and one after it is
    /// removed.
    fn sample() -> Sample {
        let mut sample = Sample::new();
        sample.op(Call::Bind { binding: temporary_binding() }, OpResponse::Done);
        publish(&mut sample);
        sample.op(Call::Unbind { binding: temporary_binding() }, OpResponse::Done);
        publish(&mut sample);
        apply(&mut sample.0, 1, 2, 7);
        apply(&mut sample.0, 1, 22, 8);
        sample
    }

    fn publish(sample: &mut Sample) {
        sample.publish("by-key", "moving-3", 0, 1);
        let Some(Op { call: Call::Publish { through, .. }, .. }) = sample.0.history.ops.last_mut()
        else {
            unreachable!("a publish was just added");
        };
        *through = Some(1);
    }

    fn ways(sample: &Sample, op: usize) -> Vec<Queues> {
        Routes::of(&sample.0).possible_routes(&sample.0.history.ops[op])
    }

    #[test]
    fn only_a_publish_between_bind_and_unbind_uses_the_binding() {
        let sample = sample();
        assert_eq!(ways(&sample, 1), [["routed-b"]]);
        assert_eq!(ways(&sample, 3), [["spared"]]);
        let before = Op { invoked: 0, ..sample.0.history.ops[1].clone() };
        let either = Routes::of(&sample.0).possible_routes(&before);
        assert_eq!(either, [["routed-b"], ["spared"]], "the bind and the publish were concurrent");
    }

    #[test]
    fn a_lagging_node_may_miss_an_unbind_but_not_a_bind() {
        let mut sample = sample();
        for op in &mut sample.0.history.ops {
            if let Call::Publish { through, .. } = &mut op.call {
                *through = Some(2);
            }
        }
        assert_eq!(ways(&sample, 1), [["routed-b"]]);
        assert_eq!(ways(&sample, 3).len(), 2);
        apply(&mut sample.0, 2, 26, 8);
        assert_eq!(ways(&sample, 3), [["spared"]]);
    }

    #[test]
    fn an_operation_without_a_response_may_take_effect_at_any_time() {
        let mut sample = sample();
        sample.0.history.ops[2].returned = None;
        assert_eq!(ways(&sample, 1), [["routed-b"]]);
        assert_eq!(ways(&sample, 3).len(), 2);
        sample.0.history.ops[1].returned = None;
        assert_eq!(ways(&sample, 1).len(), 2);
        sample.0.history.ops[0].returned = None;
        assert_eq!(ways(&sample, 3).len(), 2);
    }

    #[test]
    fn a_hash_exchange_has_one_possible_route_per_queue() {
        let mut sample = Sample::new();
        sample.publish("by-hash", "h1", 0, 1);
        sample.publish("by-topic", "a.copy", 0, 3);
        assert_eq!(ways(&sample, 0), [["routed-a"], ["routed-b"]]);
        assert_eq!(ways(&sample, 1), [["routed-a", "routed-b", "routed-c"]]);
    }
}
