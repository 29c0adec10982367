//! Finds the path that a published message would take. It stores and counts nothing.

use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;
use tokio::time::{Instant, timeout_at};

use crate::exchanges::compiled::Content;
use crate::exchanges::publish::Publication;
use crate::exchanges::router::add_routing_headers;
use crate::exchanges::trace::RouteTrace;
use crate::state::Queues;

const TIMEOUT: Duration = Duration::from_secs(3);

impl Queues {
    /// Returns the path that a message would take from an exchange, which may be internal.
    ///
    /// # Errors
    /// The exchange is unknown, a key is invalid, the catalog is unavailable, or the filters of the
    /// bindings take too long.
    #[boxed]
    pub async fn trace_route(
        &self,
        exchange: &str,
        mut publication: Publication,
    ) -> Result<RouteTrace, Error> {
        let deadline = Instant::now() + TIMEOUT;
        self.node.ensure_current_catalog(deadline).await?;
        self.exchange_info(exchange)?;
        publication.check_keys()?;
        add_routing_headers(&mut publication, exchange);
        let (keys, message) = (publication.keys(), &publication.message);
        let content = Content {
            headers: &message.headers,
            key: message.key.as_deref(),
            body: &message.body,
            timestamp_ms: self.node.timestamp_ms(),
            priority: message.priority,
        };
        match timeout_at(deadline, self.exchanges.trace(exchange, &keys, content)).await {
            // A built-in exchange is missing from the routing table until it has a binding.
            Ok(Err(error)) if error.kind == Kind::NotFound => Ok(RouteTrace::default()),
            Ok(result) => result,
            Err(_) => {
                let detail = format!(
                    "exchange {exchange:?}: binding filters took more than {TIMEOUT:?}: try a \
                     smaller message"
                );
                Err(Error::new(Kind::Throttled, Code::THROTTLED, detail))
            }
        }
    }
}
