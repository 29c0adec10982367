//! Exchanges, bindings and publishing.

use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_queues::exchanges::{
    self, AlterExchange, BindingInfo, BindingQuery, BindingSpec, BindingTarget, CreateExchange,
    Description, Exchange, Labels, Publication, Publish, PublishOutcome, Subscriber, sns,
};
use kontiki_shards::{Node, boxed};
use kontiki_state::catalog::host;

use crate::counters::Verb;
use crate::headers;
use crate::session::audit::Call;
use crate::session::caller::{Caller, ItemResults, first_failure};
use crate::session::redaction::{HIDDEN, refuse_placeholder};
use crate::session::routes::DECLARATION_LABEL;
use crate::session::{Destination, Protocol, Session, spans};

impl Session {
    /// Creates an exchange. Returns false if it already existed.
    ///
    /// # Errors
    /// Invalid arguments, a conflicting exchange, an exceeded limit, or an unavailable catalog.
    #[boxed]
    pub async fn create_exchange(&self, create: CreateExchange) -> Result<bool, Error> {
        let alternate = create.alternate.clone();
        self.declare_exchange(create, alternate.as_deref()).await
    }

    /// Creates an exchange. `requested` is the alternate exchange that the client itself named, for
    /// which it needs permission. An alternate exchange that comes from a policy was authorized
    /// when the policy was set.
    #[boxed]
    pub async fn declare_exchange(
        &self,
        create: CreateExchange,
        requested: Option<&str>,
    ) -> Result<bool, Error> {
        let _turn = self.turn().await;
        let (verb, source) = (Verb::CreateExchange, (Kind::Exchange, create.name.as_str()));
        let detail = || format!("kind={} {}", create.kind, alternate(create.alternate.as_deref()));
        let call = self.caller.start_with(verb, &create.name, detail)?;
        let call =
            call.ensure(self.check_route(verb, source, requested.map(Destination::exchange)))?;
        let call = call.ensure(self.check_labels(create.labels.keys().map(String::as_str)))?;
        let call = call.ensure(self.check_exchange_encryption(&create.name, &create.labels))?;
        let call = call.ensure(refuse_placeholder("alternate", requested))?;
        let result = self.services.queues.create_exchange(create).await;
        call.finish(result)
    }

    /// Replaces the alternate exchange and the labels of an exchange.
    #[boxed]
    pub async fn alter_exchange(&self, mut alter: AlterExchange) -> Result<(), Error> {
        let _turn = self.turn().await;
        let (verb, named) = (Verb::AlterExchange, alter.alternate.as_deref());
        let call = self.caller.start_with(verb, &alter.name, || alternate(named))?;
        let source = (Kind::Exchange, alter.name.as_str());
        let is_kept = named == Some(HIDDEN);
        let named = named.filter(|_| !is_kept);
        let call = call.ensure(self.check_route(verb, source, named.map(Destination::exchange)))?;
        let call = call.ensure(self.check_exchange_encryption(&alter.name, &alter.labels))?;
        if is_kept {
            match self.services.queues.describe_exchange(&alter.name).await {
                Ok(found) => alter.alternate.clone_from(&found.exchange.alternate),
                Err(error) => return call.finish(Err(error)),
            }
        }
        let result = self.services.queues.alter_exchange(alter).await;
        call.finish(result)
    }

    /// Sets and removes single labels of an exchange, if it has the `expected` values (empty for an
    /// absent label).
    ///
    /// # Errors
    /// The exchange does not exist, a label is not as expected (a conflict), the labels are too
    /// large, or the catalog is unavailable.
    #[boxed]
    pub async fn label_exchange(
        &self,
        name: &str,
        set: Labels,
        remove: Vec<String>,
        expected: Option<Labels>,
    ) -> Result<(), Error> {
        let _turn = self.turn().await;
        let detail = || format!("set={:?} remove={remove:?}", set.keys());
        let call = self.caller.start_with(Verb::AlterExchange, name, detail)?;
        let call = call.ensure(self.check_labels(set.keys().map(String::as_str)))?;
        let call = call.ensure(self.check_exchange_encryption(name, &set))?;
        let result = self.services.queues.label_exchange(name, set, remove, expected).await;
        call.finish(result)
    }

    /// Looks up an exchange in this node's copy of the catalog. Not counted as a request.
    pub fn exchange_info(&self, name: &str) -> Result<Arc<Exchange>, Error> {
        self.caller.authorize_verb(Verb::DescribeExchange, name)?;
        self.services.queues.exchange_info(name)
    }

    /// Deletes an exchange. Returns the number of bindings deleted with it.
    ///
    /// # Errors
    /// The exchange does not exist or is in use, or the catalog is unavailable.
    #[boxed]
    pub async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<u64, Error> {
        let _turn = self.turn().await;
        let call = self.caller.start(Verb::DeleteExchange, name)?;
        let result = self.services.queues.delete_exchange(name, if_unused).await;
        call.finish(result)
    }

    /// Returns an exchange and its number of bindings.
    #[boxed]
    pub async fn describe_exchange(&self, name: &str) -> Result<Description, Error> {
        let call = self.caller.start(Verb::DescribeExchange, name)?;
        let mut found = call.finish(self.services.queues.describe_exchange(name).await)?;
        self.caller.redact_exchange(&mut found.exchange);
        Ok(found)
    }

    /// Returns a page of exchanges sorted by name, and whether more follow.
    pub fn list_exchanges(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<(Vec<Arc<Exchange>>, bool), Error> {
        let call = self.caller.start(Verb::ListExchanges, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Exchange]);
        let result = self.services.queues.list_exchanges(prefix, after, limit, &visible);
        let (mut page, more) = call.finish(result)?;
        page.iter_mut().for_each(|exchange| self.caller.redact_exchange(exchange));
        Ok((page, more))
    }

    /// Creates a binding, in effect on every node on return. Returns false if it already existed.
    ///
    /// # Errors
    /// An unknown exchange or queue, invalid arguments, a limit, or an unavailable catalog.
    #[boxed]
    pub async fn bind(&self, binding: BindingSpec) -> Result<bool, Error> {
        let _turn = self.turn().await;
        let call = self.start_bind(Verb::Bind, &binding)?;
        // Any protocol can set the argument that names an SNS subscription's dead-letter queue.
        let dead_letter = sns::dead_letter_queue(&binding.arguments).map(Destination::Queue);
        let source = (Kind::Exchange, binding.source.as_str());
        let call = call.ensure(self.check_route(Verb::Bind, source, dead_letter))?;
        call.finish(self.services.queues.bind(binding).await)
    }

    /// Deletes a binding, which may be given in its redacted form. Returns false if it did not
    /// exist.
    ///
    /// # Errors
    /// The exchange or queue does not exist, several bindings have this redacted form, or the
    /// catalog is unavailable.
    #[boxed]
    pub async fn unbind(&self, binding: BindingSpec) -> Result<bool, Error> {
        self.unbind_with_id(binding, None).await
    }

    /// Like [`Session::unbind`]. `id` selects one of the bindings with the same redacted form.
    #[boxed]
    pub async fn unbind_with_id(
        &self,
        mut binding: BindingSpec,
        id: Option<u64>,
    ) -> Result<bool, Error> {
        let _turn = self.turn().await;
        let call = self.start_bind(Verb::Unbind, &binding)?;
        let call = call.ensure(self.restore_arguments(&mut binding, id))?;
        call.finish(self.services.queues.unbind(binding).await)
    }

    /// Replaces redacted arguments with those of the stored binding, if there is one.
    fn restore_arguments(&self, shown: &mut BindingSpec, id: Option<u64>) -> Result<(), Error> {
        if sns::dead_letter_queue(&shown.arguments) != Some(HIDDEN) {
            return Ok(());
        }
        // Stored arguments are sorted.
        shown.arguments.sort_unstable();
        let is_match = |it: &BindingSpec| {
            (&it.to, &it.key, &it.syntax) == (&shown.to, &shown.key, &shown.syntax)
                && self.caller.redacted_binding(&it.arguments).as_ref() == Some(&shown.arguments)
        };
        let after = id.unwrap_or(0).saturating_sub(1);
        let query = BindingQuery { source: Some(shown.source.clone()), to: None, after, limit: 1 };
        let (mut found, more) = self.services.queues.list_bindings(&query, is_match)?;
        if more && id.is_none() {
            let expected = "the actual name, because several bindings differ only in it";
            return Err(Error::invalid(sns::DEAD_LETTER_ARGUMENT, HIDDEN, expected));
        }
        if let Some(stored) = found.pop().filter(|it| id.is_none_or(|id| id == it.id)) {
            shown.arguments = stored.spec.arguments;
        }
        Ok(())
    }

    /// Returns a page of bindings sorted by number, and whether more follow.
    pub fn list_bindings(&self, filter: &BindingQuery) -> Result<(Vec<BindingInfo>, bool), Error> {
        let call = self.caller.start(Verb::ListBindings, "")?;
        let is_visible = |binding: &BindingSpec| {
            let (kind, name, _) = destination_of(binding);
            // A queue's policy can also grant access, and only the SQS gateway can evaluate it.
            let is_left_to_gateway = self.caller.protocol == Protocol::Sqs
                && !self.client().is_denied(Right::Describe, kind, name);
            self.caller.may_see(Kind::Exchange, &binding.source)
                && (is_left_to_gateway || self.caller.may_see(kind, name))
        };
        let result = self.services.queues.list_bindings(filter, is_visible);
        let (mut page, more) = call.finish(result)?;
        for binding in &mut page {
            if let Some(shown) = self.caller.redacted_binding(&binding.spec.arguments) {
                binding.spec.arguments = shown;
                binding.spec.labels.remove(DECLARATION_LABEL);
            }
        }
        Ok((page, more))
    }

    /// Publishes messages. Returns a result for each once all its target queues have it on disk.
    ///
    /// # Errors
    /// An unknown exchange, a refused header or an exceeded limit. No message is stored then.
    pub async fn publish(
        &self,
        publish: Publish,
    ) -> Result<Vec<Result<PublishOutcome, Error>>, Error> {
        self.publish_to_subscribers(publish, &[]).await
    }

    /// Publishes to an SNS topic. `subscribers` are those of [`Session::subscribers`] that are
    /// blocked or have a dead-letter queue.
    pub async fn publish_to_subscribers(
        &self,
        mut publish: Publish,
        subscribers: &[Subscriber],
    ) -> Result<Vec<Result<PublishOutcome, Error>>, Error> {
        let span = spans::publish(self.caller.protocol, &publish.exchange, &publish.messages);
        let mut published = match check_publish(&self.services.node, &self.caller, &mut publish) {
            Ok(()) => self.services.queues.publish_to_subscribers(publish, subscribers).await,
            Err(error) => Err(error),
        };
        span.finish(first_failure(&published));
        self.caller.redact_errors(&self.services.node, &mut published);
        self.caller.finish_all(Verb::Publish, published)
    }

    /// Starts a bind or unbind call. The client needs read permission on the source exchange and
    /// write permission on the destination.
    pub(super) fn start_bind(&self, verb: Verb, binding: &BindingSpec) -> Result<Call<'_>, Error> {
        let (kind, name, destination) = destination_of(binding);
        let detail = || format!("{kind}={name:?} key={:?}", binding.key);
        let call = self.caller.start_with(verb, &binding.source, detail)?;
        let call = if matches!(verb, Verb::Unbind) {
            call.ensure(self.check_unbind(&binding.source, kind, name))?
        } else {
            let dead_letter = sns::dead_letter_queue(&binding.arguments);
            call.ensure(refuse_placeholder(sns::DEAD_LETTER_ARGUMENT, dead_letter))?
        };
        call.ensure(self.check_route(verb, (Kind::Exchange, &binding.source), Some(destination)))
    }

    /// Returns a publisher whose messages are stored in the order of its calls, even if many calls
    /// are in flight.
    pub fn publisher(&self) -> Publisher {
        Publisher {
            publisher: self.services.queues.publisher(),
            caller: self.caller.clone(),
            node: Arc::clone(&self.services.node),
        }
    }
}

fn destination_of(binding: &BindingSpec) -> (Kind, &str, Destination<'_>) {
    match &binding.to {
        BindingTarget::Queue(name) => (Kind::Queue, name, Destination::Queue(name)),
        BindingTarget::Topic(name) => (Kind::Topic, name, Destination::Topic(name)),
        BindingTarget::Exchange(name) => (Kind::Exchange, name, Destination::exchange(name)),
    }
}

/// Formats an alternate exchange for the audit log.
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
    /// Makes all calls part of `attempt`: see [`exchanges::Publisher::for_attempt`].
    #[must_use]
    pub fn for_attempt(self, attempt: Arc<exchanges::PublishAttempt>) -> Self {
        Self { publisher: self.publisher.for_attempt(attempt), ..self }
    }

    /// See [`exchanges::Publisher::has_room`].
    pub fn has_room(&self) -> bool {
        self.publisher.has_room()
    }

    /// Like [`Session::publish`], but messages are stored in the order of the calls, regardless of
    /// the order in which the futures are polled.
    pub fn publish(
        &self,
        mut publish: Publish,
    ) -> impl Future<Output = ItemResults<PublishOutcome>> + Send + use<> {
        let span = spans::publish(self.caller.protocol, &publish.exchange, &publish.messages);
        let checked = check_publish(&self.node, &self.caller, &mut publish);
        let checked = checked.inspect_err(|error| self.publisher.record_refusal(&publish, error));
        let pending = checked.map(|()| self.publisher.publish(publish));
        let (caller, node) = (self.caller.clone(), Arc::clone(&self.node));
        async move {
            let mut published = match pending {
                Ok(pending) => pending.await,
                Err(error) => Err(error),
            };
            span.finish(first_failure(&published));
            caller.redact_errors(&node, &mut published);
            caller.finish_all(Verb::Publish, published)
        }
    }
}

fn check_publish(node: &Node, caller: &Caller, publish: &mut Publish) -> Result<(), Error> {
    caller.admit()?;
    check_publications(node, caller, &publish.exchange, &mut publish.messages)
}

/// Checks that the caller may publish these messages, and sanitizes their headers. For a default
/// exchange, permission to send to each target queue is sufficient.
pub(super) fn check_publications(
    node: &Node,
    caller: &Caller,
    exchange: &str,
    messages: &mut [Publication],
) -> Result<(), Error> {
    caller.client.require_current_rights()?;
    let host = host::of_default_exchange(exchange);
    if host.is_none() && !exchange.is_empty() {
        caller.authorize_verb(Verb::Publish, exchange)?;
    } else {
        caller.check_routing_keys(node, host.as_deref(), messages)?;
    }
    headers::sanitize_all(caller.protocol, messages.iter_mut().map(|one| &mut one.message))
}
