//! Routes a message through any exchange: a default one, a built-in one or a declared one.

use kontiki_base::filters::YieldBudget;
use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::{Catalog, Exchange, ParameterKey, host};
use kontiki_storage::id::TopicId;

use crate::exchanges::compiled::{Content, Destinations};
use crate::state::Queues;

impl Queues {
    /// Returns the queues and streams that a message is routed to.
    ///
    /// # Errors
    /// Unknown exchange, or a routing key that is too long.
    pub(crate) async fn route(
        &self,
        exchange: &str,
        keys: &[&str],
        content: Content<'_>,
        turn: &mut YieldBudget,
    ) -> Result<Destinations, Error> {
        if host::local(exchange).is_empty() {
            let mut queues: Vec<TopicId> = self.node.catalog.read(|catalog| {
                keys.iter().filter_map(|key| route_default(catalog, exchange, key)).collect()
            });
            queues.sort_unstable();
            queues.dedup();
            return Ok(Destinations { queues, filter_errors: 0 });
        }
        match self.exchanges.route(exchange, keys, content, turn).await {
            // A built-in exchange is missing from the routing table until it has a binding.
            Err(error)
                if error.kind == Kind::NotFound && Exchange::built_in(exchange).is_some() =>
            {
                Ok(Destinations::default())
            }
            result => result,
        }
    }

    /// Checks that each of a message's `keys` names a queue of the default exchange `exchange`.
    pub(super) fn require_queues(&self, exchange: &str, keys: &[&str]) -> Result<(), Error> {
        // A message that has only CC or BCC keys has an empty routing key.
        let mut names = keys.iter().filter(|key| !key.is_empty());
        self.node.catalog.read(|catalog| {
            let missing = names.find(|key| route_default(catalog, exchange, key).is_none());
            missing.map_or(Ok(()), |key| Err(missing_queue(key)))
        })
    }
}

/// Returns the error for a key that names no queue. Its code is that of any unroutable message.
pub(super) fn missing_queue(key: &str) -> Error {
    let detail = format!(
        "queue {key:?} does not exist, so the message was not stored: create the queue, or check \
         the routing key"
    );
    Error::new(Kind::NotFound, Code::RETURNED, detail)
}

/// Returns the queue named by a routing key on a default exchange. In an AMQP virtual host, the key
/// may also name a stream.
fn route_default(catalog: &Catalog, exchange: &str, key: &str) -> Option<TopicId> {
    let Some(host) = host::of_default_exchange(exchange) else {
        return catalog.topic_named(key).filter(|it| it.queue.is_some()).map(|it| it.topic);
    };
    let topic = catalog.amqp_topic(&host::native(&host, key))?;
    let is_stream = || catalog.parameters().get(&ParameterKey::of_stream(&topic.name)).is_some();
    (topic.queue.is_some() || is_stream()).then_some(topic.topic)
}
