//! Binding and unbinding of queues, streams and exchanges.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::exchanges::{
    Argument, BindingQuery, BindingSpec, BindingTarget, PatternSyntax,
};
use kontiki_broker::host::{local, split};
use kontiki_broker::{Error, Kind, boxed};
use serde_json::Value;

use super::exchange::check_not_default;
use super::queue::{DECLARATION_LABEL, PAGE_SIZE};
use super::tables::text;
use super::{AmqpError, Arguments, QueueType, VirtualHost};

/// The destination of a binding.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// An exchange, by name.
    Exchange(String),
    /// A queue or stream, by name.
    Queue(String),
}

/// The fields of `queue.bind` and `exchange.bind`.
#[derive(Debug, Clone, PartialEq)]
pub struct Binding {
    /// The source exchange.
    pub source: String,
    /// The destination queue or exchange.
    pub destination: Destination,
    /// The routing key or pattern.
    pub key: String,
    /// The binding arguments.
    pub arguments: Arguments,
    /// The exact values of those `arguments` that are not UTF-8, by name.
    pub binary_values: BTreeMap<String, Vec<u8>>,
}

impl VirtualHost {
    /// Adds a binding, unless it exists.
    ///
    /// # Errors
    /// Reply code 403, 404, 405 or 406, as in RabbitMQ.
    #[boxed]
    pub async fn bind(&self, binding: Binding) -> Result<(), AmqpError> {
        let bound = self.resolve_binding("bind", binding).await?;
        self.session.bind(bound).await?;
        Ok(())
    }

    /// Removes a binding, if it exists.
    ///
    /// # Errors
    /// Reply code 403 or 405, as in RabbitMQ.
    #[boxed]
    pub async fn unbind(&self, binding: Binding) -> Result<(), AmqpError> {
        let unbound = match self.resolve_binding("unbind", binding).await {
            Ok(bound) => self.session.unbind(bound).await.map_err(AmqpError::from),
            Err(error) => Err(error),
        };
        match unbound {
            Err(error) if error.code != AmqpError::NOT_FOUND => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Lists the visible bindings with the given source or destination page by page, each page
    /// sorted. Omits those that AMQP cannot express: bindings with a filter, with a NATS pattern,
    /// or into another virtual host. A page fails if the node is not ready.
    pub fn bindings_between(
        &self,
        source: Option<&str>,
        destination: Option<&Destination>,
    ) -> impl Iterator<Item = Result<Vec<Binding>, Error>> + Send + use<> {
        let to = destination.map(|destination| match destination {
            Destination::Exchange(name) => BindingTarget::Exchange(self.native(name)),
            Destination::Queue(name) => match self.system.stream_topic(self.name(), name) {
                topic if self.system.stream_id(&topic).is_some() => BindingTarget::Topic(topic),
                _ => BindingTarget::Queue(self.native(name)),
            },
        });
        let source = source.map(|name| self.native(name));
        let mut next = Some(BindingQuery { source, to, after: 0, limit: PAGE_SIZE });
        let host = self.clone();
        std::iter::from_fn(move || {
            let query = next.take()?;
            let (page, more) = match host.session.list_bindings(&query) {
                Ok(listed) => listed,
                Err(error) => return (error.kind != Kind::NotFound).then_some(Err(error)),
            };
            next = page.last().filter(|_| more).map(|it| BindingQuery { after: it.id, ..query });
            let mut page =
                Vec::from_iter(page.into_iter().filter_map(|it| host.amqp_binding(it.spec)));
            page.sort_by(|a, b| {
                (&a.source, &a.destination, &a.key).cmp(&(&b.source, &b.destination, &b.key))
            });
            Some(Ok(page))
        })
    }

    async fn resolve_binding(
        &self,
        verb: &str,
        binding: Binding,
    ) -> Result<BindingSpec, AmqpError> {
        let Binding { source, destination, key, arguments, mut binary_values } = binding;
        check_not_default(&source)?;
        self.authorize(verb, Right::Read, ResourceKind::Exchange, &source)?;
        self.session.catalog_barrier().await?;
        let source = self.native_exchange(&source)?.name.clone();
        let to = match &destination {
            Destination::Queue(name) => {
                let queue = self.queue(name)?;
                self.authorize(verb, Right::Write, queue.kind.resource_kind(), name)?;
                match queue.kind {
                    QueueType::Classic | QueueType::Quorum => BindingTarget::Queue(queue.native),
                    QueueType::Stream => BindingTarget::Topic(queue.native),
                }
            }
            Destination::Exchange(name) => {
                check_not_default(name)?;
                self.authorize(verb, Right::Write, ResourceKind::Exchange, name)?;
                BindingTarget::Exchange(self.native_exchange(name)?.name.clone())
            }
        };
        // The broker stores argument values without types. If any is not a string, also keep a JSON
        // copy, so that an export has the original types.
        let is_typed = !arguments.values().all(Value::is_string);
        let label = is_typed
            .then(|| (DECLARATION_LABEL.to_owned(), Value::from(arguments.clone()).to_string()));
        let argument = |(name, value): (String, Value)| {
            let as_text = || (!value.is_null()).then(|| text(&value).into_bytes());
            Argument { value: binary_values.remove(&name).or_else(as_text), name }
        };
        let arguments = arguments.into_iter().map(argument).collect();
        let (syntax, labels) = (PatternSyntax::Amqp, label.into_iter().collect());
        Ok(BindingSpec { source, to, key, syntax, arguments, filter: None, labels })
    }

    fn amqp_binding(&self, bound: BindingSpec) -> Option<Binding> {
        let BindingSpec { source, to, key, syntax, arguments, filter, labels } = bound;
        if syntax != PatternSyntax::Amqp || filter.is_some() {
            return None;
        }
        let own = |native: &str| (split(native).0 == self.name()).then(|| local(native).to_owned());
        let source = own(&source)?;
        let destination = match &to {
            BindingTarget::Queue(name) | BindingTarget::Topic(name) => {
                Destination::Queue(own(name)?)
            }
            BindingTarget::Exchange(name) => Destination::Exchange(own(name)?),
        };
        let (mut plain, mut binary_values) = (Arguments::new(), BTreeMap::new());
        for Argument { name, value } in arguments {
            match value.map(String::from_utf8).transpose() {
                Ok(text) => {
                    plain.insert(name, text.into());
                }
                Err(error) => {
                    binary_values.insert(name, error.into_bytes());
                }
            }
        }
        let typed = labels.get(DECLARATION_LABEL).and_then(|json| serde_json::from_str(json).ok());
        let mut arguments: Arguments = typed.unwrap_or(plain);
        for (name, bytes) in &binary_values {
            // RabbitMQ's management API shows such a value with the same prefix.
            let shown = format!("Not UTF-8, base64 is: {}", STANDARD.encode(bytes));
            arguments.insert(name.clone(), shown.into());
        }
        Some(Binding { source, destination, key, arguments, binary_values })
    }
}
