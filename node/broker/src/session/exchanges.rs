//! Exchanges, bindings, and what is published.

use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_domain::catalog::host;
use kontiki_queues::exchanges::{
    self, AlterExchange, Bound, CreateExchange, Description, Ends, Exchange, Listed, Publication,
    Publish, Published, To,
};
use kontiki_shards::{Error, Node};

use crate::counts::Verb;
use crate::headers;
use crate::session::Session;
use crate::session::caller::{Caller, Many};

impl Session {
    /// Creates an exchange. False: it was there already.
    ///
    /// # Errors
    /// What can't be, another one of that name, a limit, or the catalog can't be asked.
    pub async fn create_exchange(&self, create: CreateExchange) -> Result<bool, Error> {
        self.caller.may(Verb::CreateExchange, &create.name)?;
        let done = self.rooms.queues.create_exchange(create).await;
        self.caller.done(Verb::CreateExchange, done)
    }

    /// Replaces the alternate exchange and the labels of an exchange.
    ///
    /// # Errors
    /// No such exchange, a value that can't be, or the catalog can't be asked.
    pub async fn alter_exchange(&self, alter: AlterExchange) -> Result<(), Error> {
        self.caller.may(Verb::AlterExchange, &alter.name)?;
        let done = self.rooms.queues.alter_exchange(alter).await;
        self.caller.done(Verb::AlterExchange, done)
    }

    /// An exchange, as this node knows it. Not counted as a request.
    ///
    /// # Errors
    /// No such exchange, or the client has no right to it.
    pub fn exchange_info(&self, name: &str) -> Result<Arc<Exchange>, Error> {
        self.caller.permit(Verb::DescribeExchange, name)?;
        self.rooms.queues.exchange_info(name)
    }

    /// Deletes an exchange: how many bindings went with it.
    ///
    /// # Errors
    /// No such exchange, one that is used, or the catalog can't be asked.
    pub async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<u64, Error> {
        self.caller.may(Verb::DeleteExchange, name)?;
        let done = self.rooms.queues.delete_exchange(name, if_unused).await;
        self.caller.done(Verb::DeleteExchange, done)
    }

    /// An exchange, and how many bindings it has.
    ///
    /// # Errors
    /// No such exchange, or the catalog can't be asked.
    pub async fn describe_exchange(&self, name: &str) -> Result<Description, Error> {
        self.caller.may(Verb::DescribeExchange, name)?;
        let done = self.rooms.queues.describe_exchange(name).await;
        self.caller.done(Verb::DescribeExchange, done)
    }

    /// Exchanges by name, a page; and whether more follow.
    ///
    /// # Errors
    /// A limit out of bounds, or no catalog yet.
    pub fn list_exchanges(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<(Vec<Arc<Exchange>>, bool), Error> {
        self.caller.may(Verb::ListExchanges, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Exchange]);
        let done = self.rooms.queues.list_exchanges(prefix, after, limit, &seen);
        self.caller.done(Verb::ListExchanges, done)
    }

    /// Binds; when it returns, it counts on every node. False: it was bound already.
    ///
    /// # Errors
    /// No such exchange or queue, what can't be, a limit, or the catalog can't be asked.
    pub async fn bind(&self, bound: Bound) -> Result<bool, Error> {
        let done = match self.may_bind(Verb::Bind, &bound) {
            Ok(()) => self.rooms.queues.bind(bound).await,
            Err(error) => Err(error),
        };
        self.caller.done(Verb::Bind, done)
    }

    /// Takes a binding back. False: there was none.
    ///
    /// # Errors
    /// No such exchange or queue, or the catalog can't be asked.
    pub async fn unbind(&self, bound: Bound) -> Result<bool, Error> {
        let done = match self.may_bind(Verb::Unbind, &bound) {
            Ok(()) => self.rooms.queues.unbind(bound).await,
            Err(error) => Err(error),
        };
        self.caller.done(Verb::Unbind, done)
    }

    /// Bindings by number, a page; and whether more follow.
    ///
    /// # Errors
    /// No such exchange or queue, a limit out of bounds, or no catalog yet.
    pub fn list_bindings(&self, ends: &Ends) -> Result<(Vec<Listed>, bool), Error> {
        self.caller.may(Verb::ListBindings, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Exchange]);
        let done = self.rooms.queues.list_bindings(ends, &seen);
        self.caller.done(Verb::ListBindings, done)
    }

    /// Publishes messages: one answer for each, when every queue that gets it has it on disk.
    ///
    /// # Errors
    /// No such exchange, a reserved header, or a limit: nothing is stored then.
    pub async fn publish(&self, publish: Publish) -> Result<Vec<Result<Published, Error>>, Error> {
        let published = match may_publish(&self.rooms.node, &self.caller, &publish) {
            Ok(()) => self.rooms.queues.publish(publish).await,
            Err(error) => Err(error),
        };
        self.caller.all_done(Verb::Publish, published)
    }

    /// Whoever binds takes what is published to the exchange, and brings it to the destination.
    pub(super) fn may_bind(&self, verb: Verb, bound: &Bound) -> Result<(), Error> {
        self.caller.check(verb, &bound.source)?;
        let (kind, name) = match &bound.to {
            To::Queue(name) => (Kind::Queue, name),
            To::Topic(name) => (Kind::Topic, name),
            To::Exchange(name) => (Kind::Exchange, name),
        };
        self.caller.permit_to(verb, Right::Write, kind, name)
    }

    /// Publishes in the order of its calls, many of which may be under way.
    pub fn publisher(&self) -> Publisher {
        Publisher {
            publisher: self.rooms.queues.publisher(),
            caller: self.caller.clone(),
            node: Arc::clone(&self.rooms.node),
        }
    }
}

/// Publishes for one client in the order of its calls: see [`exchanges::Publisher`].
pub struct Publisher {
    publisher: exchanges::Publisher,
    caller: Caller,
    node: Arc<Node>,
}

impl Publisher {
    /// Publishes messages: as [`Session::publish`]. The call has its place when this returns.
    pub fn publish(
        &self,
        publish: Publish,
    ) -> impl Future<Output = Many<Published>> + Send + use<> {
        let checked = may_publish(&self.node, &self.caller, &publish);
        let begun = checked.map(|()| self.publisher.publish(publish));
        let caller = self.caller.clone();
        async move {
            let published = match begun {
                Ok(begun) => begun.await,
                Err(error) => Err(error),
            };
            caller.all_done(Verb::Publish, published)
        }
    }
}

/// The default exchange leads to each queue by its name: it is as if one sent to them.
fn may_publish(node: &Node, caller: &Caller, publish: &Publish) -> Result<(), Error> {
    caller.begin()?;
    let host = host::of_default_exchange(&publish.exchange);
    if host.is_none() && !publish.exchange.is_empty() {
        caller.permit(Verb::Publish, &publish.exchange)?;
    } else if !caller.client.may_do_everything()
        && !host.as_ref().is_some_and(|host| caller.client.may_use_default_exchange(host))
    {
        let keys = |one: &Publication| {
            let further = one.cc.iter().chain(&one.bcc).cloned();
            further.chain([one.routing_key.clone()]).collect::<Vec<_>>()
        };
        for key in publish.messages.iter().flat_map(keys) {
            let queue = host.as_ref().map_or(key.as_str().into(), |host| host::native(host, &key));
            let is_stream = host.is_some()
                && node.catalog.look(|catalog| {
                    catalog.topic_named(&queue).is_some_and(|it| it.queue.is_none())
                });
            let kind = if is_stream { Kind::Topic } else { Kind::Queue };
            caller.permit_to(Verb::Publish, Right::Write, kind, &queue)?;
        }
    }
    headers::check_all(
        caller.protocol,
        publish.messages.iter().map(|publication| &publication.message),
    )
}
