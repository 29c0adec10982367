//! The graph of exchanges, and the path that a message would take. Objects that the client may not
//! describe are omitted.

use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_queues::exchanges::{Description, Publication};
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::headers;
use crate::session::Session;
use crate::topology::{Graph, Path};

impl Session {
    /// Returns all exchanges with their numbers of bindings, sorted by name.
    pub fn exchange_descriptions(&self) -> Result<Vec<Description>, Error> {
        let call = self.caller.start(Verb::ListExchanges, "")?;
        let mut all: Vec<Description> = self.services.node.catalog.read(|catalog| {
            let routes = catalog.routes();
            let described = routes.exchanges().map(|exchange| Description {
                exchange: Arc::clone(exchange),
                bindings_from: routes.count_from(&exchange.name),
            });
            described.collect()
        });
        all.retain(|it| self.client().allowed(Right::Describe, Kind::Exchange, &it.exchange.name));
        all.iter_mut().for_each(|it| self.caller.redact_exchange(&mut it.exchange));
        call.finish(Ok(all))
    }

    /// Returns the exchanges and bindings around an exchange. `search` selects among its own
    /// sources and bindings, by name or key.
    #[boxed]
    pub async fn exchange_graph(&self, name: &str, search: &str) -> Result<Graph, Error> {
        let call = self.caller.start(Verb::DescribeExchange, name)?;
        let found = async {
            let exchange = self.services.queues.exchange_info(name)?;
            let mut graph =
                Graph::around(&self.services.node, self.client(), exchange, search).await;
            graph
                .exchanges
                .values_mut()
                .for_each(|it| self.caller.redact_exchange(&mut it.exchange));
            for edge in &mut graph.edges {
                if let Some(shown) = self.caller.redacted_binding(&edge.binding.route.arguments) {
                    let binding = Arc::make_mut(&mut edge.binding);
                    binding.route.arguments = shown;
                }
            }
            Ok(graph)
        };
        let result = found.await;
        call.finish(result)
    }

    /// Returns the path that a published message would take, without publishing it. It does not
    /// check whether the destinations would accept the message.
    #[boxed]
    pub async fn preview_route(
        &self,
        exchange: &str,
        mut publication: Publication,
    ) -> Result<Path, Error> {
        let call = self.caller.start(Verb::PreviewRoute, exchange)?;
        let protocol = self.caller.protocol;
        let call = call.ensure(headers::sanitize_message(protocol, &mut publication.message))?;
        let found = async move {
            let trace = self.services.queues.trace_route(exchange, publication).await?;
            Ok(Path::of(&self.services.node, self.client(), exchange, &trace).await)
        };
        let result = found.await;
        call.finish(result)
    }
}
