//! Creates and deletes exchanges and bindings, and publishes a message.

use std::time::Duration;

use kontiki_broker::access::{Kind, Right};
use kontiki_broker::exchanges::{
    Argument, BindingQuery, BindingSpec, CreateExchange, ExchangeKind, FilterText, Labels,
    Language, PatternSyntax, Publication, Publish,
};
use kontiki_broker::queues::NewMessage;
use kontiki_broker::{Error, Session};
use serde::Deserialize;
use serde_json::json;

use super::path::pairs;
use super::rows::Target;
use crate::encoding::{Encoding, NewContent, Parts};
use crate::request::ViewRequest;

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of message ids that the response to a publish lists.
const IDS_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum NewKind {
    Direct,
    Topic,
    Fanout,
    Headers,
    ConsistentHash,
    ModulusHash,
    Random,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewExchange {
    name: String,
    kind: NewKind,
    hash_header: Option<String>,
    alternate: Option<String>,
    #[serde(default)]
    internal: bool,
    #[serde(default)]
    auto_delete: bool,
    #[serde(default)]
    delayed: bool,
}

pub(super) async fn create(request: &ViewRequest<'_>) -> Result<String, Error> {
    let NewExchange { name, kind, hash_header, alternate, internal, auto_delete, delayed } =
        request.input()?;
    let kind = match (kind, hash_header) {
        (NewKind::ConsistentHash, header) => ExchangeKind::ConsistentHash { header },
        (_, Some(_)) => {
            return Err(Error::invalid("hash_header", "set", "it only with consistent-hash"));
        }
        (NewKind::Direct, None) => ExchangeKind::Direct,
        (NewKind::Topic, None) => ExchangeKind::Topic,
        (NewKind::Fanout, None) => ExchangeKind::Fanout,
        (NewKind::Headers, None) => ExchangeKind::Headers,
        (NewKind::ModulusHash, None) => ExchangeKind::ModulusHash,
        (NewKind::Random, None) => ExchangeKind::Random,
    };
    let labels = Labels::new();
    let create = CreateExchange { name, kind, alternate, internal, auto_delete, delayed, labels };
    let created = request.session.create_exchange(create).await?;
    Ok(json!({ "created": created }).to_string())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Deletion {
    name: String,
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Deletion { name } = request.input()?;
    let unbound = request.session.delete_exchange(&name, false).await?;
    Ok(json!({ "unbound": unbound }).to_string())
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FilterKind {
    #[default]
    Cel,
    PolicyOnHeaders,
    PolicyOnBody,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewBinding {
    source: String,
    to: Target,
    #[serde(default)]
    key: String,
    #[serde(default)]
    is_nats: bool,
    /// One `name=value` per line.
    #[serde(default)]
    arguments: String,
    filter: Option<String>,
    #[serde(default)]
    filter_kind: FilterKind,
}

pub(super) async fn bind(request: &ViewRequest<'_>) -> Result<String, Error> {
    let NewBinding { source, to, key, is_nats, arguments, filter, filter_kind } =
        request.input()?;
    let language = match filter_kind {
        FilterKind::Cel => Language::Cel,
        FilterKind::PolicyOnHeaders => Language::PolicyOnHeaders,
        FilterKind::PolicyOnBody => Language::PolicyOnBody,
    };
    let argument = |(name, value): (String, String)| Argument { name, value: Some(value.into()) };
    let binding = BindingSpec {
        source,
        to: to.into(),
        key,
        syntax: if is_nats { PatternSyntax::Nats } else { PatternSyntax::Amqp },
        arguments: pairs("an argument", &arguments)?.into_iter().map(argument).collect(),
        filter: filter.map(|text| FilterText { language, text }),
        labels: Labels::new(),
    };
    let created = request.session.bind(binding).await?;
    Ok(json!({ "created": created }).to_string())
}

/// A page has only a shortened text of a binding's arguments, so it names the binding by its id.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Unbinding {
    source: String,
    id: String,
}

pub(super) async fn unbind(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Unbinding { source, id } = request.input()?;
    let id: u64 = id.parse().map_err(|_| Error::invalid("id", "not a number", "a binding's id"))?;
    // Otherwise a binding that the user may not see would be reported as already removed.
    request.session.exchange_info(&source)?;
    let query = BindingQuery { after: id.saturating_sub(1), limit: 1, ..BindingQuery::default() };
    let (found, _) = request.session.list_bindings(&query)?;
    let removed = match found.into_iter().find(|it| it.id == id && it.spec.source == source) {
        Some(binding) => request.session.unbind_with_id(binding.spec, Some(id)).await?,
        None => false,
    };
    Ok(json!({ "removed": removed }).to_string())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewPublication {
    name: String,
    #[serde(default)]
    routing_key: String,
    message: NewContent,
}

fn publication(routing_key: &str, Parts { key, value, headers }: Parts) -> Publication {
    let message =
        NewMessage { key, body: value.unwrap_or_default(), headers, ..NewMessage::default() };
    let routing_key = routing_key.to_owned();
    Publication { routing_key, message, requires_queues: true, ..Publication::default() }
}

/// Encodes a message with the schema of the destinations that its typed form is routed to.
async fn encode(
    session: &Session,
    exchange: &str,
    routing_key: &str,
    message: NewContent,
) -> Result<Parts, Error> {
    let typed = message.clone().into_parts()?;
    if message.encoding == Encoding::None
        || !session.client().allowed(Right::Describe, Kind::Exchange, exchange)
    {
        return message.encode(session, &[]).await;
    }
    let preview = |parts| session.preview_route(exchange, publication(routing_key, parts));
    let (path, mut destinations) = (preview(typed.clone()).await?, Vec::new());
    for step in &path.steps {
        if let Target::Queue(name) | Target::Topic(name) = step.to.clone().into() {
            destinations.push(name);
        }
    }
    let encoded = message.encode(session, &destinations).await?;
    if encoded == typed {
        return Ok(encoded);
    }
    let actual = preview(encoded.clone()).await?;
    let problem = if actual.has_hidden || actual.is_truncated || path.has_hidden {
        "partly unknown"
    } else if actual.steps != path.steps {
        "changed by the filter of a binding"
    } else {
        return Ok(encoded);
    };
    let expected = "that of the typed one: send to one destination, or choose the encoding None";
    Err(Error::invalid("the route of the encoded message", problem, expected))
}

pub(super) async fn publish(request: &ViewRequest<'_>) -> Result<String, Error> {
    let NewPublication { name, routing_key, message } = request.input()?;
    let parts = Box::pin(encode(request.session, &name, &routing_key, message)).await?;
    let messages = vec![publication(&routing_key, parts)];
    let publish = Publish { exchange: name.clone(), messages, timeout: PUBLISH_TIMEOUT };
    let mut results = Box::pin(request.session.publish(publish)).await?;
    let copies = results.pop().transpose()?.unwrap_or_default().copies;
    request.session.audit_change("publish", "exchange", &name);
    let ids: Vec<&str> = copies.iter().take(IDS_MAX).map(|it| it.message_id.as_str()).collect();
    Ok(json!({ "copies": copies.len(), "ids": ids }).to_string())
}
