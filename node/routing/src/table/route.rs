//! Routes messages. Routing does not modify the table and does not allocate after warm-up.

use super::{Node, Table};
use crate::Error;
use crate::binding::{Candidate, Destination, Verdict};
use crate::headers::Headers;
use crate::limits::KEY_BYTES_MAX;
use crate::output::{Hop, RouteOutput, StoredHop, Traversal};

impl Table {
    /// Finds the destination queues of a message, without duplicates, and returns whether there are
    /// any.
    ///
    /// If no binding of an exchange matches, the message goes to its alternate exchange,
    /// recursively. Each exchange is visited at most once. `headers` is read by headers exchanges
    /// and by consistent-hash exchanges that hash a header; pass `&()` for none.
    ///
    /// # Errors
    /// [`Error::UnknownExchange`], [`Error::DefaultExchange`] (see [`Table`]), and
    /// [`Error::TooLong`] for a routing key above [`KEY_BYTES_MAX`] bytes.
    pub fn route<H: Headers + ?Sized>(
        &self,
        exchange: &str,
        key: &str,
        headers: &H,
        output: &mut RouteOutput,
    ) -> Result<bool, Error> {
        self.route_keys(exchange, &[key], headers, output)
    }

    /// Like [`Table::route`], for a message with several routing keys (AMQP's CC and BCC headers).
    /// The message follows the bindings that match any key, and goes to an alternate exchange only
    /// if no key matches. With no keys, only exchanges that ignore the routing key match.
    pub fn route_keys<H: Headers + ?Sized>(
        &self,
        exchange: &str,
        keys: &[&str],
        headers: &H,
        output: &mut RouteOutput,
    ) -> Result<bool, Error> {
        self.route_where(exchange, keys, headers, output, |_| Verdict::Accepted)
    }

    /// Like [`Table::route_keys`], but `accept` decides on each matching binding that leads to a
    /// queue or has a condition. A rejected binding counts as not matching. An undecided one is not
    /// followed, but suppresses the alternate exchange, so the result is provisional. `accept` is
    /// called once per binding and key, until it accepts that destination.
    pub fn route_where<H: Headers + ?Sized>(
        &self,
        exchange: &str,
        keys: &[&str],
        headers: &H,
        output: &mut RouteOutput,
        mut accept: impl FnMut(Candidate) -> Verdict,
    ) -> Result<bool, Error> {
        let RouteOutput { traversal, scratch } = output;
        traversal.queues.clear();
        if let Some(hops) = &mut traversal.hops {
            hops.clear();
        }
        let first = self.find_exchange(exchange)?;
        for key in keys {
            Error::check_length("routing key", key, KEY_BYTES_MAX)?;
        }
        traversal.pending.clear();
        traversal.visited.clear(self.targets.bound());
        self.visit_target(self.exchanges.get(first).target, traversal);
        while let Some(id) = traversal.pending.pop() {
            let exchange = self.exchanges.get(id);
            let mut has_match = false;
            exchange.index.route(keys, headers, scratch, |target| {
                let candidate = match self.targets.get(target).node {
                    Node::Queue(queue) => Some(Candidate::Queue(queue)),
                    Node::Gate { gate, .. } => Some(Candidate::Gate(gate)),
                    Node::Exchange(_) => None,
                };
                let verdict = match candidate {
                    Some(candidate) if !traversal.visited.is_marked(target) => accept(candidate),
                    _ => Verdict::Accepted,
                };
                has_match |= verdict != Verdict::Rejected;
                if verdict == Verdict::Accepted {
                    self.follow(StoredHop { source: id, target, is_alternate: false }, traversal);
                }
            });
            if !has_match
                && let Some(name) = &exchange.declaration.alternate
                && let Some(alternate) = self.names.get(name)
            {
                let target = self.exchanges.get(*alternate).target;
                self.follow(StoredHop { source: id, target, is_alternate: true }, traversal);
            }
        }
        Ok(!traversal.queues.is_empty())
    }

    /// Returns the path of the message that was last routed with a [traced](RouteOutput::traced)
    /// `output`: one hop for each matching binding and key, and for each alternate exchange. The
    /// table must not have changed since.
    pub fn hops(&self, output: &RouteOutput) -> Vec<Hop<'_>> {
        let name = |exchange: u32| &*self.exchanges.get(exchange).name;
        let mut hops = Vec::new();
        for hop in output.traversal.hops.iter().flatten() {
            let destination = match self.targets.get(hop.target).node {
                Node::Queue(queue) => Destination::Queue(queue),
                Node::Exchange(exchange) => Destination::Exchange(name(exchange)),
                Node::Gate { gate, exchange } => Destination::Gate(gate, name(exchange)),
            };
            let source = name(hop.source);
            hops.push(Hop { source, destination, is_alternate: hop.is_alternate });
        }
        hops
    }

    #[inline]
    fn follow(&self, hop: StoredHop, traversal: &mut Traversal) {
        if let Some(hops) = &mut traversal.hops {
            hops.push(hop);
        }
        self.visit_target(hop.target, traversal);
    }

    fn visit_target(&self, target: u32, traversal: &mut Traversal) {
        if !traversal.visited.mark(target) {
            return;
        }
        match self.targets.get(target).node {
            Node::Queue(queue) => traversal.queues.push(queue),
            Node::Exchange(exchange) => traversal.pending.push(exchange),
            Node::Gate { exchange, .. } => {
                self.visit_target(self.exchanges.get(exchange).target, traversal)
            }
        }
    }
}
