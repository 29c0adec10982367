//! Exchanges, bindings, and what is published.

use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_queues::exchanges::{
    self, AlterExchange, Bound, CreateExchange, Description, Ends, Exchange, Listed, Publish,
    Published, To,
};
use kontiki_shards::{Error, Node};
use kontiki_state::catalog::host;

use crate::counts::Verb;
use crate::headers;
use crate::session::audit::Call;
use crate::session::caller::{Caller, Many};
use crate::session::{Destination, Session};

impl Session {
    /// Creates an exchange. False: it was there already.
    ///
    /// # Errors
    /// What can't be, another one of that name, a limit, or the catalog can't be asked.
    pub async fn create_exchange(&self, create: CreateExchange) -> Result<bool, Error> {
        let alternate = create.alternate.clone();
        self.declare_exchange(create, alternate.as_deref()).await
    }

    /// The same where a policy, whose routes were checked when it was set, may have given the
    /// alternate exchange. `requested` is the one that the client itself has named.
    ///
    /// # Errors
    /// As [`Session::create_exchange`].
    pub async fn declare_exchange(
        &self,
        create: CreateExchange,
        requested: Option<&str>,
    ) -> Result<bool, Error> {
        let (verb, source) = (Verb::CreateExchange, (Kind::Exchange, create.name.as_str()));
        let detail = || format!("kind={} {}", create.kind, alternate(create.alternate.as_deref()));
        let call = self.caller.may_with(verb, &create.name, detail)?;
        let call =
            call.admit(self.may_route(verb, source, requested.map(Destination::exchange)))?;
        let call = call.admit(self.may_label(create.labels.keys().map(String::as_str)))?;
        let done = Box::pin(self.rooms.queues.create_exchange(create)).await;
        call.done(done)
    }

    /// Replaces the alternate exchange and the labels of an exchange.
    ///
    /// # Errors
    /// No such exchange, a value that can't be, or the catalog can't be asked.
    pub async fn alter_exchange(&self, alter: AlterExchange) -> Result<(), Error> {
        let (verb, named) = (Verb::AlterExchange, alter.alternate.as_deref());
        let call = self.caller.may_with(verb, &alter.name, || alternate(named))?;
        let source = (Kind::Exchange, alter.name.as_str());
        let call = call.admit(self.may_route(verb, source, named.map(Destination::exchange)))?;
        let done = self.rooms.queues.alter_exchange(alter).await;
        call.done(done)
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
        let call = self.caller.may(Verb::DeleteExchange, name)?;
        let done = self.rooms.queues.delete_exchange(name, if_unused).await;
        call.done(done)
    }

    /// An exchange, and how many bindings it has.
    ///
    /// # Errors
    /// No such exchange, or the catalog can't be asked.
    pub async fn describe_exchange(&self, name: &str) -> Result<Description, Error> {
        let call = self.caller.may(Verb::DescribeExchange, name)?;
        let done = self.rooms.queues.describe_exchange(name).await;
        call.done(done)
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
        let call = self.caller.may(Verb::ListExchanges, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Exchange]);
        let done = self.rooms.queues.list_exchanges(prefix, after, limit, &seen);
        call.done(done)
    }

    /// Binds; when it returns, it counts on every node. False: it was bound already.
    ///
    /// # Errors
    /// No such exchange or queue, what can't be, a limit, or the catalog can't be asked.
    pub async fn bind(&self, bound: Bound) -> Result<bool, Error> {
        let call = self.may_bind(Verb::Bind, &bound)?;
        call.done(self.rooms.queues.bind(bound).await)
    }

    /// Takes a binding back. False: there was none.
    ///
    /// # Errors
    /// No such exchange or queue, or the catalog can't be asked.
    pub async fn unbind(&self, bound: Bound) -> Result<bool, Error> {
        let call = self.may_bind(Verb::Unbind, &bound)?;
        call.done(self.rooms.queues.unbind(bound).await)
    }

    /// Bindings by number, a page; and whether more follow.
    ///
    /// # Errors
    /// No such exchange or queue, a limit out of bounds, or no catalog yet.
    pub fn list_bindings(&self, ends: &Ends) -> Result<(Vec<Listed>, bool), Error> {
        let call = self.caller.may(Verb::ListBindings, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Exchange]);
        let done = self.rooms.queues.list_bindings(ends, &seen);
        call.done(done)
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
    pub(super) fn may_bind(&self, verb: Verb, bound: &Bound) -> Result<Call<'_>, Error> {
        let (kind, name, destination) = match &bound.to {
            To::Queue(name) => (Kind::Queue, name, Destination::Queue(name)),
            To::Topic(name) => (Kind::Topic, name, Destination::Topic(name)),
            To::Exchange(name) => (Kind::Exchange, name, Destination::exchange(name)),
        };
        let detail = || format!("{kind}={name:?} key={:?}", bound.key);
        let call = self.caller.may_with(verb, &bound.source, detail)?;
        call.admit(self.may_route(verb, (Kind::Exchange, &bound.source), Some(destination)))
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

/// An alternate exchange in the audit log.
fn alternate(name: Option<&str>) -> String {
    format!("alternate={:?}", name.unwrap_or_default())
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
    caller.client.require_current_rights()?;
    let host = host::of_default_exchange(&publish.exchange);
    if host.is_none() && !publish.exchange.is_empty() {
        caller.permit(Verb::Publish, &publish.exchange)?;
    } else if !caller.client.may_do_everything()
        && !host.as_ref().is_some_and(|host| caller.client.may_use_default_exchange(host))
    {
        for one in &publish.messages {
            let mut keys = one.cc.iter().chain(&one.bcc).chain([&one.routing_key]);
            keys.try_for_each(|key| caller.may_publish_by_key(node, host.as_deref(), key))?;
        }
    }
    headers::check_all(
        caller.protocol,
        publish.messages.iter().map(|publication| &publication.message),
    )
}
