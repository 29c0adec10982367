//! Exchange administration: create, alter, delete, describe and list.

use std::sync::Arc;

use kontiki_base::options::bounds;
use kontiki_base::{Error, NameFilter};
use kontiki_shards::boxed;
use kontiki_state::catalog::{AlterExchange, Command, CreateExchange, Exchange, Labels, Reply};

use crate::exchanges::errors::{unexpected_reply, unknown_exchange};
use crate::state::Queues;
use kontiki_shards::RetryPolicy;

/// An exchange and its number of bindings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The exchange as declared.
    pub exchange: Arc<Exchange>,
    /// Number of bindings whose source is this exchange.
    pub bindings_from: u64,
}

impl Queues {
    /// Creates an exchange; on return, it can be used through any node. Returns false if an
    /// identical exchange already exists.
    ///
    /// # Errors
    /// Fails if a different exchange has this name, the name is invalid, a limit is reached, or the
    /// catalog is unavailable.
    #[boxed]
    pub async fn create_exchange(self: &Arc<Self>, create: CreateExchange) -> Result<bool, Error> {
        let name = create.name.clone();
        let changed = self.change_routing(&name, Command::CreateExchange(create)).await?;
        Ok(changed.is_new)
    }

    /// Replaces the alternate exchange and the labels (client-defined metadata) of an exchange.
    #[boxed]
    pub async fn alter_exchange(&self, alter: AlterExchange) -> Result<(), Error> {
        let name = alter.name.clone();
        self.change_routing(&name, Command::AlterExchange(alter)).await.map(drop)
    }

    /// Sets and removes single labels of an exchange, if it has the `expected` values (empty for an
    /// absent label).
    ///
    /// # Errors
    /// Fails if the exchange is unknown, a label is not as expected, the labels are too large, or
    /// the catalog is unavailable.
    #[boxed]
    pub async fn label_exchange(
        &self,
        name: &str,
        set: Labels,
        remove: Vec<String>,
        expected: Option<Labels>,
    ) -> Result<(), Error> {
        let command = Command::LabelExchange { name: name.to_owned(), set, remove, expected };
        self.change_routing(name, command).await.map(drop)
    }

    /// Returns an exchange from this node's copy of the catalog.
    pub fn exchange_info(&self, name: &str) -> Result<Arc<Exchange>, Error> {
        self.node.catalog.look_up(|catalog| {
            catalog.cluster().ok_or_else(Error::not_ready)?;
            catalog.exchange(name).ok_or_else(|| unknown_exchange(name))
        })
    }

    /// Deletes an exchange and all bindings from and to it. Returns the number of bindings deleted.
    ///
    /// # Errors
    /// Fails if the exchange is unknown or the catalog is unavailable. With `if_unused`, also fails
    /// if the exchange has outgoing bindings.
    #[boxed]
    pub async fn delete_exchange(
        self: &Arc<Self>,
        name: &str,
        if_unused: bool,
    ) -> Result<u64, Error> {
        let command = Command::DeleteExchange { name: name.to_owned(), if_unused };
        let changed = self.change_routing(name, command).await?;
        Ok(changed.unbound)
    }

    /// Returns an up-to-date description of an exchange.
    #[boxed]
    pub async fn describe_exchange(self: &Arc<Self>, name: &str) -> Result<Description, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        self.node.catalog.read(|catalog| {
            let routes = catalog.routes();
            let exchange = catalog.exchange(name).ok_or_else(|| unknown_exchange(name))?;
            let bindings_from = routes.count_from(name);
            Ok(Description { exchange, bindings_from })
        })
    }

    /// Returns up to `limit` (0: the default) exchanges whose names start with `prefix` and sort
    /// after `after`, and whether more follow. The default exchange is not listed.
    pub fn list_exchanges(
        self: &Arc<Self>,
        prefix: &str,
        after: &str,
        limit: u32,
        seen: &NameFilter,
    ) -> Result<(Vec<Arc<Exchange>>, bool), Error> {
        let limit = bounds::LIST.size(limit)? as usize;
        self.node.catalog.require_current()?;
        self.node.catalog.read(|catalog| {
            // Start at the prefix itself, inclusively, because an exchange may have exactly that
            // name.
            let (from, inclusive) = if after < prefix { (prefix, true) } else { (after, false) };
            let rest = catalog.routes().exchanges_from(from, inclusive);
            let mut matching = rest
                .take_while(|exchange| exchange.name.starts_with(prefix))
                .filter(|exchange| seen.allows(&exchange.name));
            let listed = matching.by_ref().take(limit).cloned().collect();
            Ok((listed, matching.next().is_some()))
        })
    }
}

/// The result of a catalog command that changes exchanges or bindings.
pub(super) struct RoutingOutcome {
    /// Whether this call changed the catalog. Also true if the command was retried and an earlier
    /// attempt may have changed it.
    pub(super) is_new: bool,
    pub(super) unbound: u64,
}

impl Queues {
    /// Proposes a change to exchanges or bindings, and waits until the other nodes have applied it.
    /// All these commands are idempotent.
    pub(super) async fn change_routing(
        &self,
        name: &str,
        command: Command,
    ) -> Result<RoutingOutcome, Error> {
        let is_delete = matches!(command, Command::DeleteExchange { .. });
        let proposal = self
            .node
            .propose_to_catalog(command, RetryPolicy::Always, self.node.default_deadline())
            .await;
        let changed = match proposal.outcome {
            Ok(Reply::RoutingUpdated { changed, unbound }) => {
                RoutingOutcome { is_new: changed || proposal.maybe_applied, unbound }
            }
            Ok(_) => return Err(unexpected_reply(name)),
            // The delete was retried and the exchange is gone, so assume that the earlier attempt
            // succeeded.
            Err(error)
                if is_delete
                    && proposal.maybe_applied
                    && error.code == unknown_exchange(name).code =>
            {
                RoutingOutcome { is_new: true, unbound: 0 }
            }
            Err(error) => return Err(error),
        };
        self.node.sync_catalog_all().await;
        Ok(changed)
    }
}
