//! Routes messages. Routing does not modify the table and does not allocate after warm-up.

use super::{Node, Table};
use crate::Error;
use crate::binding::{Candidate, Verdict};
use crate::headers::Headers;
use crate::limits::KEY_BYTES_MAX;
use crate::routed::{Reached, Routed};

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
        routed: &mut Routed,
    ) -> Result<bool, Error> {
        self.route_keys(exchange, &[key], headers, routed)
    }

    /// Like [`Table::route`], for a message with several routing keys (AMQP's CC and BCC headers).
    /// The message follows the bindings that match any key, and goes to an alternate exchange only
    /// if no key matches. With no keys, only exchanges that ignore the routing key match.
    ///
    /// # Errors
    /// Same as [`Table::route`].
    pub fn route_keys<H: Headers + ?Sized>(
        &self,
        exchange: &str,
        keys: &[&str],
        headers: &H,
        routed: &mut Routed,
    ) -> Result<bool, Error> {
        self.route_where(exchange, keys, headers, routed, |_| Verdict::Accepted)
    }

    /// Like [`Table::route_keys`], but routes to a queue or through a gate only if `accept` accepts
    /// it. A binding to a rejected candidate does not count as a match. A binding to an undecided
    /// candidate counts as a match, so the alternate exchange is skipped, but is not followed: the
    /// result is then provisional. `accept` is called once per matching binding and key, until it
    /// accepts that candidate.
    ///
    /// # Errors
    /// Same as [`Table::route`].
    pub fn route_where<H: Headers + ?Sized>(
        &self,
        exchange: &str,
        keys: &[&str],
        headers: &H,
        routed: &mut Routed,
        mut accept: impl FnMut(Candidate) -> Verdict,
    ) -> Result<bool, Error> {
        let Routed { reached, scratch } = routed;
        reached.queues.clear();
        let first = self.find_exchange(exchange)?;
        for key in keys {
            Error::check_length("routing key", key, KEY_BYTES_MAX)?;
        }
        reached.waiting.clear();
        reached.seen.clear(self.targets.bound());
        self.reach(self.exchanges.get(first).target, reached);
        while let Some(id) = reached.waiting.pop() {
            let exchange = self.exchanges.get(id);
            let mut is_chosen = false;
            exchange.index.route(keys, headers, scratch, |target| {
                let candidate = match self.targets.get(target).node {
                    Node::Queue(queue) => Some(Candidate::Queue(queue)),
                    Node::Gate { gate, .. } => Some(Candidate::Gate(gate)),
                    Node::Exchange(_) => None,
                };
                let verdict = match candidate {
                    Some(candidate) if !reached.seen.is_marked(target) => accept(candidate),
                    _ => Verdict::Accepted,
                };
                is_chosen |= verdict != Verdict::Refused;
                if verdict == Verdict::Accepted {
                    self.reach(target, reached);
                }
            });
            if !is_chosen
                && let Some(name) = &exchange.declaration.alternate
                && let Some(alternate) = self.names.get(name)
            {
                self.reach(self.exchanges.get(*alternate).target, reached);
            }
        }
        Ok(!reached.queues.is_empty())
    }

    fn reach(&self, target: u32, reached: &mut Reached) {
        if !reached.seen.mark(target) {
            return;
        }
        match self.targets.get(target).node {
            Node::Queue(queue) => reached.queues.push(queue),
            Node::Exchange(exchange) => reached.waiting.push(exchange),
            Node::Gate { exchange, .. } => self.reach(self.exchanges.get(exchange).target, reached),
        }
    }
}
