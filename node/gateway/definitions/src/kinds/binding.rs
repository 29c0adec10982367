//! Bindings, including SNS subscriptions.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use kontiki_broker::exchanges::{BindingSpec, BindingTarget, PatternSyntax};
use kontiki_broker::topology::Edge;
use kontiki_state::catalog::{
    self, Argument, Bind, BindingId, Catalog, Command, Destination, ExchangeKind, Route, sns,
};
use serde::{Deserialize, Serialize};

use super::filter::{self, FilterLanguage, Syntax};
use super::{find_topic, is_default, is_unmanaged, keep_declaration, undefined};
use crate::edit::{Edit, Object, Refusal, invalid};
use crate::texts::Texts;

const IDENTITY: &[&str] = &[
    "exchange",
    "queue",
    "topic",
    "to_exchange",
    "key",
    "syntax",
    "present",
    "arguments",
    "arguments_base64",
];

/// The definition of a binding.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    exchange: String,
    #[serde(default, skip_serializing_if = "is_default")]
    queue: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    topic: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    to_exchange: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    key: String,
    #[serde(default, skip_serializing_if = "is_default")]
    syntax: Option<Syntax>,
    #[serde(default, skip_serializing_if = "is_default")]
    filter: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    filter_language: FilterLanguage,
    /// The arguments without a value.
    #[serde(default, skip_serializing_if = "is_default")]
    present: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    arguments: Texts,
    #[serde(default, skip_serializing_if = "is_default")]
    arguments_base64: Texts,
    #[serde(default, skip_serializing_if = "is_default")]
    labels: Texts,
}

impl Binding {
    fn of(row: &catalog::Binding, catalog: &Catalog) -> Self {
        let mut binding = Self { labels: Texts(row.labels.clone()), ..Self::of_route(&row.route) };
        (binding.filter, binding.filter_language) = filter::exported(row.filter.as_ref());
        match row.route.destination.clone() {
            Destination::Queue(id) => match catalog.topic(id) {
                Some(to) if to.queue.is_none() => binding.topic = Some(to.name.clone()),
                to => binding.queue = to.map(|to| to.name.clone()),
            },
            Destination::Exchange(name) => binding.to_exchange = Some(name),
            Destination::Suspended(name) => {
                // The label allows another cluster to create the binding without its queue.
                if catalog.topic_named(&name).is_none() {
                    binding.labels.0.insert(sns::AWAITS_QUEUE_LABEL.to_owned(), true.to_string());
                }
                binding.queue = Some(name);
            }
        }
        binding
    }

    /// Returns the fields that identify a binding.
    pub(crate) fn of_edge(edge: &Edge) -> Self {
        let route = Self::of_route(&edge.binding.route);
        match edge.to.clone() {
            BindingTarget::Queue(name) => Self { queue: Some(name), ..route },
            BindingTarget::Topic(name) => Self { topic: Some(name), ..route },
            BindingTarget::Exchange(name) => Self { to_exchange: Some(name), ..route },
        }
    }

    /// Returns the fields of a route, except its destination.
    fn of_route(route: &Route) -> Self {
        let Route { source: exchange, key, syntax, arguments, .. } = route.clone();
        let syntax = (syntax == PatternSyntax::Nats).then_some(Syntax::Nats);
        let mut binding = Self { exchange, key, syntax, ..Self::default() };
        for Argument { name, value } in arguments {
            match value.map(String::from_utf8) {
                None => binding.present.extend([name]),
                Some(Ok(text)) => binding.arguments.0.extend([(name, text)]),
                Some(Err(error)) => {
                    binding.arguments_base64.0.insert(name, BASE64.encode(error.as_bytes()));
                }
            }
        }
        binding
    }

    /// Returns the bindings that an export has, or else the others.
    pub(crate) fn listed(catalog: &Catalog, is_exported: bool) -> Vec<Self> {
        let rows = catalog.routes().bindings_after(BindingId(0)).filter(|row| {
            let Destination::Queue(id) = row.route.destination else { return is_exported };
            catalog.topic(id).is_some_and(|to| is_unmanaged(to) != is_exported)
        });
        rows.map(|row| Self::of(row, catalog)).collect()
    }

    fn all_arguments(&self) -> Result<Vec<Argument>, Refusal> {
        let argument = |name: &String, value| Argument { name: name.clone(), value };
        let mut all: Vec<_> = self.present.iter().map(|name| argument(name, None)).collect();
        for (name, text) in &self.arguments.0 {
            all.push(argument(name, Some(text.clone().into_bytes())));
        }
        for (name, text) in &self.arguments_base64.0 {
            let bytes = BASE64.decode(text).map_err(|_| invalid(format!("{name} is not Base64")));
            all.push(argument(name, Some(bytes?)));
        }
        all.sort();
        Ok(all)
    }

    /// Returns the request and the route. A missing queue or topic is a suspended destination.
    fn resolve(&self, catalog: &Catalog) -> Result<(BindingSpec, Route), Refusal> {
        let find = |name: &String, is_queue| {
            let found = find_topic(catalog, name, is_queue)?.map(|to| Destination::Queue(to.topic));
            Ok::<_, Refusal>(found.unwrap_or_else(|| Destination::Suspended(name.clone())))
        };
        let (to, destination) = match (&self.queue, &self.topic, &self.to_exchange) {
            (Some(name), None, None) => (BindingTarget::Queue(name.clone()), find(name, true)?),
            (None, Some(name), None) => (BindingTarget::Topic(name.clone()), find(name, false)?),
            (None, None, Some(name)) => {
                (BindingTarget::Exchange(name.clone()), Destination::Exchange(name.clone()))
            }
            _ => return Err(invalid("it needs exactly one of queue, topic and to_exchange")),
        };
        let route = Route {
            source: self.exchange.clone(),
            destination,
            key: self.key.clone(),
            syntax: self.syntax.unwrap_or(Syntax::Amqp).stored(),
            arguments: self.all_arguments()?,
        };
        let Route { source, key, syntax, arguments, .. } = route.clone();
        let filter = filter::stored(self.filter.as_ref(), self.filter_language);
        let labels = self.labels.0.clone();
        Ok((BindingSpec { source, to, key, syntax, arguments, filter, labels }, route))
    }

    fn stored<'a>(&self, route: &Route, catalog: &'a Catalog) -> Option<&'a catalog::Binding> {
        let suspended = || {
            let destination = Destination::Suspended(self.queue.clone()?);
            catalog.routes().binding_of(&Route { destination, ..route.clone() })
        };
        catalog.routes().binding_of(route).or_else(suspended).map(AsRef::as_ref)
    }

    fn check_ends(&self, route: &Route, catalog: &Catalog) -> Result<(), Refusal> {
        let exchange = |key, name| catalog.exchange(name).ok_or_else(|| undefined(key, name));
        let source = exchange("exchange", &self.exchange)?;
        if route.syntax == PatternSyntax::Nats && source.kind != ExchangeKind::Topic {
            return Err(invalid("syntax applies only to a topic exchange: remove it"));
        }
        let awaits_queue = self.labels.0.contains_key(sns::AWAITS_QUEUE_LABEL)
            && self.exchange.starts_with(sns::EXCHANGE_PREFIX);
        match &route.destination {
            Destination::Exchange(name) => exchange("to_exchange", name).map(drop),
            Destination::Suspended(name) if self.topic.is_some() => Err(undefined("topic", name)),
            Destination::Suspended(name) if !awaits_queue => Err(undefined("queue", name)),
            Destination::Suspended(_) | Destination::Queue(_) => Ok(()),
        }
    }
}

fn unbind(edit: &mut Edit, spec: BindingSpec, route: Route) {
    edit.step(Command::Unbind { route }, async move |session| session.unbind(spec).await);
}

impl Object for Binding {
    fn all(catalog: &Catalog) -> Vec<Self> {
        let mut all = Self::listed(catalog, true);
        all.sort_by_cached_key(Self::identity);
        all
    }

    fn name(&self) -> String {
        let names = [&self.queue, &self.topic, &self.to_exchange];
        names.into_iter().find_map(Clone::clone).unwrap_or_default()
    }

    fn identity(&self) -> String {
        let kind = if self.to_exchange.is_some() { "exchange " } else { "" };
        let mut parts = vec![format!("{:?} to {kind}{:?}", self.exchange, self.name())];
        parts.extend((!self.key.is_empty()).then(|| format!("key {:?}", self.key)));
        parts.extend((self.syntax == Some(Syntax::Nats)).then(|| "syntax nats".to_owned()));
        for Argument { name, value } in self.all_arguments().unwrap_or_default() {
            let value = value.map(|bytes| format!("=\"{}\"", bytes.escape_ascii()));
            parts.push(format!("{name:?}{}", value.unwrap_or_default()));
        }
        parts.join(", ")
    }

    fn needs(&self) -> Vec<String> {
        // Pruning a built-in exchange only resets it.
        let exchanges = [&self.exchange].into_iter().chain(&self.to_exchange);
        let exchanges = exchanges.filter(|name| catalog::Exchange::built_in(name).is_none());
        let mut all: Vec<_> = exchanges.map(|name| format!("exchange {name}")).collect();
        all.extend(self.queue.iter().map(|name| format!("queue {name}")));
        all.extend(self.topic.iter().map(|name| format!("topic {name}")));
        all
    }

    fn is_replaceable(&self) -> bool {
        true
    }

    fn likenesses(&self) -> Vec<String> {
        let (from, to, key) = (&self.exchange, self.name(), &self.key);
        vec![format!("binding {from:?} to {to}"), format!("binding {from:?} key {key}")]
    }

    fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut spec, route) = self.resolve(catalog)?;
        self.check_ends(&route, catalog)?;
        let found = self.stored(&route, catalog);
        let old = found.map(|row| Self::of(row, catalog));
        if let Some(row) = found {
            keep_declaration(&row.labels, &mut spec.labels);
        }
        let new = Self { labels: Texts(spec.labels.clone()), ..self.clone() };
        let mut edit = Edit::between(old.as_ref(), &new, IDENTITY);
        if let Some((row, old)) = found.zip(old) {
            if row.filter == spec.filter && old.labels == new.labels {
                return Ok(edit);
            }
            // Binding again can replace labels, but can neither remove all nor change the filter.
            if row.filter != spec.filter || spec.labels.is_empty() {
                let loss = "messages that are published while it is replaced are not routed by it";
                edit.report.data_loss.push(loss.to_owned());
                unbind(&mut edit, spec.clone(), route.clone());
            }
        }
        let bind = Bind { route, filter: spec.filter.clone(), labels: new.labels.0 };
        edit.step(Command::Bind(bind), async move |session| session.bind(spec).await);
        Ok(edit)
    }

    fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        let (mut edit, (spec, route)) = (Edit::default(), self.resolve(catalog)?);
        if self.stored(&route, catalog).is_some() {
            edit.report.data_loss.push("its destination no longer gets these messages".to_owned());
            unbind(&mut edit, spec, route);
        }
        Ok(edit)
    }
}
