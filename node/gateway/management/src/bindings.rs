//! Binding endpoints. Lists include the implicit binding of each queue to the default exchange.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kontiki_amqp::topology::{Arguments, Binding, Destination, Queue, QueueType, VirtualHost};
use kontiki_broker::Error;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::fields::{self, merged};
use crate::listing::Listing;
use crate::response::{ApiError, ApiResponse, Result};
use crate::{exchanges, queues};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

type Page<T> = std::result::Result<Vec<T>, Error>;

/// A source exchange and a destination. Several bindings can connect the same pair.
pub(crate) struct BindingEndpoints {
    pub(crate) source: String,
    pub(crate) destination: Destination,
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

    pub(crate) fn get(&self, host: &VirtualHost, key: &str) -> Result<Value> {
        Ok(to_json(host, &self.find(host, key)?))
    }

    pub(crate) async fn bind(self, host: &VirtualHost, body: &Value) -> Result {
        let Self { source, destination } = self;
        let key = fields::text_or(body, "routing_key", "")?.to_owned();
        let arguments = fields::object(body, "arguments")?;
        let binding =
            Binding { source, destination, key, arguments, binary_values: BTreeMap::new() };
        let (Destination::Queue(name) | Destination::Exchange(name)) = &binding.destination;
        let path = format!("{}/{}", escaped(name), escaped(&properties_key(&binding)));
        host.bind(binding).await?;
        Ok(ApiResponse::CreatedAt(path))
    }

    pub(crate) async fn unbind(&self, host: &VirtualHost, key: &str) -> Result<()> {
        Ok(host.unbind(self.find(host, key)?).await?)
    }

    /// Finds a binding by its RabbitMQ `properties_key`. A binding without arguments is also found
    /// by its plain routing key, which some tools send. Earlier releases wrote `%20` for `+`.
    fn find(&self, host: &VirtualHost, key: &str) -> Result<Binding> {
        let (wanted, mut plain) = (key.replace("%20", "+"), None);
        for page in bindings_to(host, Some(&self.source), &self.destination) {
            for one in page? {
                if properties_key(&one) == wanted {
                    return Ok(one);
                } else if one.key == key && one.arguments.is_empty() {
                    plain = Some(one);
                }
            }
        }
        plain.ok_or_else(ApiError::not_found)
    }
}

/// Lists the bindings with this source and destination; `None` matches any.
pub(crate) async fn list(
    hosts: &[VirtualHost],
    source: Option<&str>,
    destination: Option<&Destination>,
    mut list: Listing<'_>,
) -> Result<()> {
    // Bindings have no names, and the virtual hosts are already in order.
    list.is_sorted &= !list.keeps_order();
    for host in hosts {
        if let Some(destination) = destination {
            add_pages(host, None, bindings_to(host, source, destination), &mut list).await?;
            continue;
        }
        if source.unwrap_or_default().is_empty() {
            let count = queues::count(host)?;
            add_pages(host, count, host.queue_names().map(implicit), &mut list).await?;
        }
        for (name, count) in host.session().binding_counts(host.name())? {
            let count = host.session().client().may_do_everything().then_some(count);
            if source.is_none_or(|source| source == name) && !list.skips(count, 0) {
                add_pages(host, count, host.bindings_between(Some(&name), None), &mut list).await?;
            }
        }
    }
    list.finish().await
}

/// Offers bindings to a list. If their `count` is known, it reads only as far as necessary.
async fn add_pages(
    host: &VirtualHost,
    count: Option<usize>,
    mut pages: impl Iterator<Item = Page<Binding>> + Send,
    list: &mut Listing<'_>,
) -> Result<()> {
    let mut read = 0;
    while !list.skips(count, read) {
        let Some(page) = pages.next() else { break };
        for binding in page? {
            read += 1;
            if list.admits("").await? {
                list.push(to_json(host, &binding)).await?;
            }
        }
    }
    Ok(())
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

/// Returns the bindings to a destination, from `source` or from any exchange.
fn bindings_to(
    host: &VirtualHost,
    source: Option<&str>,
    destination: &Destination,
) -> impl Iterator<Item = Page<Binding>> + Send + use<> {
    let mut names = Vec::new();
    if let ("", Destination::Queue(name)) = (source.unwrap_or_default(), destination) {
        // Like the queue list, omit topics that were not declared as streams.
        let is_listed = |queue: &Queue| queue.kind != QueueType::Stream || queue.is_declared();
        names.extend(host.inspect_queue(name).ok().filter(is_listed).map(|queue| queue.name));
    }
    std::iter::once(implicit(Ok(names))).chain(host.bindings_between(source, Some(destination)))
}

/// Returns the bindings of queues to the default exchange.
fn implicit(queues: Page<String>) -> Page<Binding> {
    let binding = |key: String| Binding {
        source: String::new(),
        destination: Destination::Queue(key.clone()),
        key,
        arguments: Arguments::new(),
        binary_values: BTreeMap::new(),
    };
    Ok(queues?.into_iter().map(binding).collect())
}

fn to_json(host: &VirtualHost, binding: &Binding) -> Value {
    merged(definition(host, binding), json!({ "properties_key": properties_key(binding) }))
}

/// Returns the key that distinguishes a binding from others with the same source and destination.
fn properties_key(binding: &Binding) -> String {
    let key = escaped(&binding.key).replace("%20", "+");
    if binding.arguments.is_empty() {
        return if key.is_empty() { "~".to_owned() } else { key };
    }
    let hash = digest(&SHA256, json!(binding.arguments).to_string().as_bytes());
    format!("{key}~{}", URL_SAFE_NO_PAD.encode(&hash.as_ref()[..9]))
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
