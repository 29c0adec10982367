//! Exchanges, bindings, and what is published.

use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_queues::exchanges::{
    self, Bound, CreateExchange, Description, Ends, Exchange, Listed, Publication, Publish,
    Published, To,
};
use kontiki_shards::Error;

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
    /// No such exchange or queue, what can't be, a loop, a limit, or the catalog can't be asked.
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
        let published = match may_publish(&self.caller, &publish) {
            Ok(()) => self.rooms.queues.publish(publish).await,
            Err(error) => Err(error),
        };
        self.caller.all_done(Verb::Publish, published)
    }

    /// Whoever binds takes what is published to the exchange, and brings it to the destination.
    fn may_bind(&self, verb: Verb, bound: &Bound) -> Result<(), Error> {
        self.caller.check(verb, &bound.source)?;
        let (kind, name) = match &bound.to {
            To::Queue(name) => (Kind::Queue, name),
            To::Exchange(name) => (Kind::Exchange, name),
        };
        self.caller.permit_to(verb, Right::Write, kind, name)
    }

    /// Publishes in the order of its calls, many of which may be under way.
    pub fn publisher(&self) -> Publisher {
        Publisher { publisher: self.rooms.queues.publisher(), caller: self.caller.clone() }
    }
}

/// Publishes for one client in the order of its calls: see [`exchanges::Publisher`].
pub struct Publisher {
    publisher: exchanges::Publisher,
    caller: Caller,
}

impl Publisher {
    /// Publishes messages: as [`Session::publish`]. The call has its place when this returns.
    pub fn publish(
        &self,
        publish: Publish,
    ) -> impl Future<Output = Many<Published>> + Send + use<> {
        let checked = may_publish(&self.caller, &publish);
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
fn may_publish(caller: &Caller, publish: &Publish) -> Result<(), Error> {
    caller.begin()?;
    if !publish.exchange.is_empty() {
        caller.permit(Verb::Publish, &publish.exchange)?;
    } else if !caller.client.may_do_everything() {
        let keys = |one: &Publication| {
            let further = one.cc.iter().chain(&one.bcc).cloned();
            further.chain([one.routing_key.clone()]).collect::<Vec<_>>()
        };
        for queue in publish.messages.iter().flat_map(keys) {
            caller.permit_to(Verb::Publish, Right::Write, Kind::Queue, &queue)?;
        }
    }
    headers::check_all(
        caller.protocol,
        publish.messages.iter().map(|publication| &publication.message),
    )
}
