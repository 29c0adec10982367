//! Binding endpoints. Lists include the implicit binding of each queue to the default exchange.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kontiki_amqp::topology::{Arguments, Binding, Destination, Queue, QueueType, VirtualHost};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::call::RequestContext;
use crate::exchanges;
use crate::fields::{self, merged};
use crate::response::{ApiError, ApiResponse, Result};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// A source exchange and a destination. Several bindings can connect the same pair.
pub(crate) struct BindingEndpoints {
    source: String,
    destination: Destination,
}

impl BindingEndpoints {
    pub(crate) fn new(source: &str, kind: &str, destination: &str) -> Result<Self> {
        let destination = match kind {
            "q" | "queue" => Destination::Queue(destination.to_owned()),
            "e" | "exchange" => Destination::Exchange(exchanges::name(destination).to_owned()),
            _ => return Err(ApiError::bad_request("destination_type: expected queue or exchange")),
        };
        Ok(Self { source: exchanges::name(source).to_owned(), destination })
    }

    pub(crate) fn list(&self, host: &VirtualHost) -> Result<Vec<Value>> {
        matching(host, Some(&self.source), Some(&self.destination))
    }

    pub(crate) fn get(&self, host: &VirtualHost, key: &str) -> Result<Value> {
        Ok(to_json(host, &self.find(host, key)?))
    }

    pub(crate) async fn bind(self, host: &VirtualHost, body: &Value) -> Result {
        let Self { source, destination } = self;
        let key = fields::text_or(body, "routing_key", "")?.to_owned();
        let binding =
            Binding { source, destination, key, arguments: fields::object(body, "arguments")? };
        let (Destination::Queue(name) | Destination::Exchange(name)) = &binding.destination;
        let path = format!("{}/{}", escaped(name), escaped(&properties_key(&binding)));
        host.bind(binding).await?;
        Ok(ApiResponse::CreatedAt(path))
    }

    pub(crate) async fn unbind(&self, host: &VirtualHost, key: &str) -> Result<()> {
        Ok(host.unbind(self.find(host, key)?).await?)
    }

    /// Finds a binding by its RabbitMQ `properties_key`. A binding without arguments is also found
    /// by its plain routing key, which some tools send.
    fn find(&self, host: &VirtualHost, key: &str) -> Result<Binding> {
        let all = between(host, Some(&self.source), Some(&self.destination))?;
        let plain = || all.iter().find(|one| one.key == key && one.arguments.is_empty());
        all.iter()
            .find(|one| properties_key(one) == key)
            .or_else(plain)
            .cloned()
            .ok_or_else(ApiError::not_found)
    }
}

pub(crate) fn list(call: &RequestContext, host: Option<&str>) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for host in call.readable_hosts(host)? {
        all.extend(matching(&host, None, None)?);
    }
    Ok(all)
}

pub(crate) fn of_queue(host: &VirtualHost, name: &str) -> Result<Vec<Value>> {
    let queue = Destination::Queue(host.inspect_queue(name)?.name);
    matching(host, None, Some(&queue))
}

pub(crate) fn of_exchange(host: &VirtualHost, name: &str, as_source: bool) -> Result<Vec<Value>> {
    let name = host.exchange(exchanges::name(name))?.name;
    if as_source {
        matching(host, Some(&name), None)
    } else {
        matching(host, None, Some(&Destination::Exchange(name)))
    }
}

pub(crate) fn definition(host: &VirtualHost, binding: &Binding) -> Value {
    let (kind, destination) = match &binding.destination {
        Destination::Queue(name) => ("queue", name),
        Destination::Exchange(name) => ("exchange", name),
    };
    json!({
        "vhost": host.name(), "source": binding.source, "destination": destination,
        "destination_type": kind, "routing_key": binding.key, "arguments": binding.arguments,
    })
}

/// Returns the bindings with this source and destination; `None` matches any.
fn between(
    host: &VirtualHost,
    source: Option<&str>,
    destination: Option<&Destination>,
) -> Result<Vec<Binding>> {
    let queues = match (source.unwrap_or_default(), destination) {
        ("", None) => host.queues()?,
        ("", Some(Destination::Queue(name))) => {
            // Like the queue list, omit topics that were not declared as streams.
            let is_listed = |queue: &Queue| queue.kind != QueueType::Stream || queue.is_declared();
            host.inspect_queue(name).into_iter().filter(is_listed).collect()
        }
        _ => Vec::new(),
    };
    let implicit = queues.into_iter().map(|queue| Binding {
        source: String::new(),
        destination: Destination::Queue(queue.name.clone()),
        key: queue.name,
        arguments: Arguments::new(),
    });
    Ok(implicit.chain(host.bindings_between(source, destination)?).collect())
}

fn matching(
    host: &VirtualHost,
    source: Option<&str>,
    destination: Option<&Destination>,
) -> Result<Vec<Value>> {
    Ok(between(host, source, destination)?.iter().map(|one| to_json(host, one)).collect())
}

fn to_json(host: &VirtualHost, binding: &Binding) -> Value {
    merged(definition(host, binding), json!({ "properties_key": properties_key(binding) }))
}

/// Returns the key that distinguishes a binding from others with the same source and destination.
fn properties_key(binding: &Binding) -> String {
    let key = escaped(&binding.key);
    if binding.arguments.is_empty() {
        return if key.is_empty() { "~".to_owned() } else { key };
    }
    let hash = digest(&SHA256, json!(binding.arguments).to_string().as_bytes());
    format!("{key}~{}", URL_SAFE_NO_PAD.encode(&hash.as_ref()[..9]))
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
