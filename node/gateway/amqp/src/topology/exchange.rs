//! Implements `exchange.declare` and `exchange.delete`.

use std::sync::Arc;

use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::exchanges::{BUILT_IN_EXCHANGES, CreateExchange, Exchange, ExchangeKind};
use kontiki_broker::{Kind, boxed, host};
use serde_json::{Value, json};

use super::host::check_name;
use super::queue::{DECLARATION_LABEL, PAGE_SIZE};
use super::validation::{ArgumentType, check_same_argument, check_same_property, invalid};
use super::{AmqpError, Arguments, Policies, VirtualHost};

const ALTERNATE: &str = "alternate-exchange";
const DELAYED: &str = "x-delayed-message";
const DELAYED_TYPE: &str = "x-delayed-type";
const HASH_HEADER: &str = "hash-header";
const HASH_PROPERTY: &str = "hash-property";

const KINDS: [(&str, ExchangeKind); 8] = [
    ("direct", ExchangeKind::Direct),
    ("fanout", ExchangeKind::Fanout),
    ("headers", ExchangeKind::Headers),
    ("topic", ExchangeKind::Topic),
    ("x-consistent-hash", ExchangeKind::ConsistentHash { header: None }),
    ("x-modulus-hash", ExchangeKind::ModulusHash),
    ("x-random", ExchangeKind::Random),
    ("x-local-random", ExchangeKind::Random),
];

/// The fields of `exchange.declare`; also used to describe an existing exchange.
#[derive(Debug, Clone, Default)]
pub struct DeclareExchange {
    /// The exchange name.
    pub name: String,
    /// The exchange type, such as `direct`.
    pub kind: String,
    /// Whether to only check that the exchange exists.
    pub passive: bool,
    /// The AMQP `durable` flag. It only has to match on redeclaration: every exchange is persisted.
    pub durable: bool,
    /// Whether the exchange is deleted with its last binding.
    pub auto_delete: bool,
    /// Whether clients are barred from publishing directly to the exchange.
    pub internal: bool,
    /// The exchange arguments.
    pub arguments: Arguments,
}

impl DeclareExchange {
    /// Returns the names of all supported exchange types.
    pub fn kinds() -> impl Iterator<Item = &'static str> {
        KINDS.into_iter().map(|(name, _)| name).chain([DELAYED])
    }

    /// Whether this is the default exchange or an `amq.*` exchange, which exist in every virtual
    /// host.
    pub fn is_built_in(&self) -> bool {
        self.name.is_empty() || self.name.starts_with("amq.")
    }

    /// Returns an exchange's stored declaration, or derives one if it was created through another
    /// protocol.
    pub(super) fn from_native(exchange: &Exchange) -> Self {
        let label =
            exchange.labels.get(DECLARATION_LABEL).and_then(|json| serde_json::from_str(json).ok());
        let label: Value = label.unwrap_or_else(|| label_of_native(exchange));
        Self {
            name: host::local(&exchange.name).to_owned(),
            kind: label["type"].as_str().unwrap_or_default().to_owned(),
            passive: false,
            durable: label["durable"] == true,
            auto_delete: exchange.auto_delete,
            internal: exchange.internal,
            arguments: label["arguments"].as_object().cloned().unwrap_or_default(),
        }
    }

    fn string_argument(&self, argument: &str) -> Option<&str> {
        self.arguments.get(argument)?.as_str()
    }

    fn native_kind(&self, resource: &str) -> Result<ExchangeKind, AmqpError> {
        let named = |name: &str| KINDS.into_iter().find(|(known, _)| *known == name);
        let (_, mut kind) = if self.kind == DELAYED {
            let reason = "Invalid argument, 'x-delayed-type' must be an existing exchange type";
            self.string_argument(DELAYED_TYPE)
                .and_then(named)
                .ok_or_else(|| AmqpError::precondition(reason))?
        } else {
            let reason = format!("unknown exchange type '{}'", self.kind);
            named(&self.kind).ok_or_else(|| AmqpError::precondition(reason))?
        };
        for name in [ALTERNATE, HASH_HEADER] {
            let checked =
                self.arguments.get(name).map_or(Ok(()), |value| ArgumentType::Name.check(value));
            checked.map_err(|why| invalid(name, resource, &why))?;
        }
        if let ExchangeKind::ConsistentHash { header } = &mut kind {
            *header = self.hashed_header().map_err(|why| invalid(HASH_PROPERTY, resource, &why))?;
        }
        Ok(kind)
    }

    /// Returns the stored header by which a consistent hash exchange routes, if any.
    fn hashed_header(&self) -> Result<Option<String>, String> {
        let header = self.string_argument(HASH_HEADER);
        let Some(property) = self.arguments.get(HASH_PROPERTY) else {
            return Ok(header.map(str::to_owned));
        };
        if header.is_some() {
            return Err(format!("cannot be combined with {HASH_HEADER}"));
        }
        ArgumentType::OneOf(&["correlation_id", "message_id", "timestamp"]).check(property)?;
        Ok(property.as_str().map(|name| format!("kontiki.amqp.{}", name.replace('_', "-"))))
    }

    fn check_equivalent(
        &self,
        host: &VirtualHost,
        exchange: &Exchange,
        resource: &str,
    ) -> Result<(), AmqpError> {
        let current = Self::from_native(exchange);
        check_same_property("type", resource, &*self.kind, &*current.kind)?;
        if exchange.labels.contains_key(DECLARATION_LABEL) || current.is_built_in() {
            check_same_property("durable", resource, self.durable, current.durable)?;
        }
        check_same_property("auto_delete", resource, self.auto_delete, current.auto_delete)?;
        check_same_property("internal", resource, self.internal, current.internal)?;
        check_same_argument(host, ALTERNATE, resource, &self.arguments, &current.arguments)
    }
}

fn label_of_native(exchange: &Exchange) -> Value {
    let variant = std::mem::discriminant(&exchange.kind);
    let found = KINDS.into_iter().find(|(_, kind)| std::mem::discriminant(kind) == variant);
    let mut label = json!({ "type": found.map(|(name, _)| name), "durable": true });
    // Report the alternate exchange as a declaration argument, except for built-in exchanges:
    // theirs always comes from a policy.
    if let Some(alternate) = &exchange.alternate
        && Exchange::built_in(&exchange.name).is_none()
    {
        label["arguments"][ALTERNATE] = host::local(alternate).into();
    }
    if let ExchangeKind::ConsistentHash { header: Some(header) } = &exchange.kind {
        label["arguments"][HASH_HEADER] = header.as_str().into();
    }
    if exchange.delayed {
        label["arguments"][DELAYED_TYPE] = std::mem::replace(&mut label["type"], DELAYED.into());
    }
    label
}

pub(super) fn check_not_default(exchange: &str) -> Result<(), AmqpError> {
    let reason = "operation not permitted on the default exchange";
    if exchange.is_empty() {
        Err(AmqpError::new(AmqpError::ACCESS_REFUSED, reason))
    } else {
        Ok(())
    }
}

impl VirtualHost {
    /// Creates an exchange, or checks that the existing one is equivalent.
    ///
    /// # Errors
    /// Reply code 403, 404 or 406, as in RabbitMQ.
    #[boxed]
    pub async fn declare_exchange(&self, mut request: DeclareExchange) -> Result<(), AmqpError> {
        request.name.retain(|c| c != '\n' && c != '\r');
        let (name, resource) =
            (&request.name, self.describe_resource(ResourceKind::Exchange, &request.name));
        check_not_default(name)?;
        self.session.catalog_barrier().await?;
        if request.passive {
            self.native_exchange(name)?;
            self.session.await_catalog_sync().await;
            return Ok(());
        }
        let kind = request.native_kind(&resource)?;
        self.authorize("create_exchange", Right::Create, ResourceKind::Exchange, name)?;
        if let Ok(exchange) = self.native_exchange(name) {
            self.session.await_catalog_sync().await;
            return request.check_equivalent(self, &exchange, &resource);
        }
        check_name(ResourceKind::Exchange, name)?;
        if let Some(alternate) = request.string_argument(ALTERNATE) {
            self.authorize("create_exchange", Right::Read, ResourceKind::Exchange, name)?;
            self.authorize("create_exchange", Right::Write, ResourceKind::Exchange, alternate)?;
        }
        let label = json!({
            "type": request.kind,
            "durable": request.durable,
            "arguments": request.arguments,
        });
        let create = CreateExchange {
            name: self.native(name),
            kind,
            alternate: self.alternate(&request, &self.policies()),
            internal: request.internal,
            auto_delete: request.auto_delete,
            delayed: request.kind == DELAYED,
            labels: [(DECLARATION_LABEL.to_owned(), label.to_string())].into(),
        };
        let requested = request.string_argument(ALTERNATE).map(|alternate| self.native(alternate));
        match self.session.declare_exchange(create, requested.as_deref()).await {
            Ok(true) => Ok(()),
            Err(error) if error.kind != Kind::Exists => Err(self.exchange_error(name, error)),
            // Another client has just created the exchange, so check that its declaration matches
            // this one.
            Ok(false) | Err(_) => {
                self.session.catalog_barrier().await?;
                request.check_equivalent(self, &*self.native_exchange(name)?, &resource)
            }
        }
    }

    /// Deletes an exchange with its bindings, if it exists.
    ///
    /// # Errors
    /// Reply code 403 or 406, as in RabbitMQ.
    #[boxed]
    pub async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<(), AmqpError> {
        check_not_default(name)?;
        let resource = self.describe_resource(ResourceKind::Exchange, name);
        if name.starts_with("amq.") {
            let reason = format!("deletion of system {resource} not allowed");
            return Err(AmqpError::new(AmqpError::ACCESS_REFUSED, reason));
        }
        match self.session.delete_exchange(&self.native(name), if_unused).await {
            Err(error) if error.kind == Kind::Conflict => {
                Err(AmqpError::precondition(format!("{resource} in use")))
            }
            Err(error) if error.kind != Kind::NotFound => Err(self.exchange_error(name, error)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Checks that the client may publish to an exchange. Always passes for the default exchange,
    /// whose permissions are checked for each message.
    ///
    /// # Errors
    /// Reply code 403 or 404, as in RabbitMQ.
    pub fn check_publish(&self, exchange: &str) -> Result<(), AmqpError> {
        if exchange.is_empty() {
            return Ok(());
        }
        self.authorize("publish", Right::Write, ResourceKind::Exchange, exchange)?;
        if self.native_exchange(exchange)?.internal {
            Err(self.internal_exchange_error(exchange))
        } else {
            Ok(())
        }
    }

    /// Looks up an exchange by name.
    pub fn exchange(&self, name: &str) -> Result<DeclareExchange, AmqpError> {
        if name.is_empty() {
            let kind = "direct".to_owned();
            return Ok(DeclareExchange { kind, durable: true, ..DeclareExchange::default() });
        }
        self.native_exchange(name).map(|exchange| DeclareExchange::from_native(&exchange))
    }

    /// Lists the names of the exchanges visible to the client, in order.
    pub fn exchange_names(&self) -> Result<Vec<String>, AmqpError> {
        let named = self.native_exchanges()?.into_iter().map(|it| host::local(&it.name).to_owned());
        Ok([String::new()].into_iter().chain(named).collect())
    }

    pub(super) fn native_exchange(&self, name: &str) -> Result<Arc<Exchange>, AmqpError> {
        let found = self.session.exchange_info(&host::native(self.name(), name));
        found.map_err(|error| self.exchange_error(name, error))
    }

    pub(super) fn native_exchanges(&self) -> Result<Vec<Arc<Exchange>>, AmqpError> {
        let mut all: Vec<Arc<Exchange>> = Vec::new();
        loop {
            let after = all.last().map_or("", |last| &last.name);
            let (page, more) = self.session.list_exchanges(&self.prefix(), after, PAGE_SIZE)?;
            all.extend(page);
            if !more {
                break;
            }
        }
        all.retain(|exchange| self.contains(&exchange.name));
        for (name, _) in BUILT_IN_EXCHANGES {
            if self.session.client().allowed(
                Right::Describe,
                ResourceKind::Exchange,
                &self.native(name),
            ) {
                all.extend(self.native_exchange(name));
            }
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all.dedup_by(|one, other| one.name == other.name);
        Ok(all)
    }

    /// Returns an exchange's alternate exchange, by its name inside the broker. The
    /// `alternate-exchange` argument overrides a policy.
    pub(super) fn alternate(
        &self,
        exchange: &DeclareExchange,
        policies: &Policies,
    ) -> Option<String> {
        let policy = policies.of_exchange(&exchange.name).definition;
        let name =
            exchange.string_argument(ALTERNATE).or_else(|| policy.get(ALTERNATE)?.as_str())?;
        (name != exchange.name).then(|| self.native(name))
    }
}
