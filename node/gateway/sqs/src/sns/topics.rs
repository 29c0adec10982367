//! The SNS topic actions. Topic attributes are stored as labels of the exchange.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_broker::access::Kind as Thing;
use kontiki_broker::exchanges::{CreateExchange, Exchange, ExchangeKind};
use kontiki_broker::{FeatureLevel, Kind};

use super::{ATTRIBUTES, PAGE, PREFIX, flag, unsupported};
use crate::call::Call;
use crate::fault::{Code, Fault};
use crate::message::Order;
use crate::names::{self, FIFO};
use crate::wire::{Member, Writer};

/// Maximum topic name length: the exchange name limit minus the prefix.
const NAME_BYTES_MAX: usize = 255 - PREFIX.len();
const DISPLAY_NAME: &str = "sns.DisplayName";
const CONTENT_BASED: &str = "sns.ContentBasedDeduplication";

/// A topic on which the caller is authorized to perform the request's action.
pub(super) struct Topic {
    pub arn: String,
    pub exchange: Arc<Exchange>,
}

impl Topic {
    /// Looks up and authorizes the topic named by `TopicArn` or `TargetArn`.
    pub(super) fn of(call: &Call<'_>) -> Result<Self, Fault> {
        let arn = call.input.text("TopicArn")?.or(call.input.text("TargetArn")?);
        Self::named(call, arn.ok_or_else(|| Fault::missing("TopicArn"))?)
    }

    pub(super) fn named(call: &Call<'_>, arn: &str) -> Result<Self, Fault> {
        let name = call.options().name_in_arn("sns", arn);
        let name = name.map_err(|why| Fault::value("TopicArn", arn, why))?;
        let exchange = format!("{PREFIX}{name}");
        call.check(call.session, call.action.right(), Thing::Exchange, &exchange)?;
        match call.gateway.catalog.exchange_info(&exchange) {
            Err(error) if error.kind == Kind::NotFound => {
                Err(Code::ResourceNotFoundException.with("Topic does not exist"))
            }
            found => Ok(Self { arn: call.options().arn("sns", name), exchange: found? }),
        }
    }

    /// Returns the namespace that scopes deduplication IDs to this topic. A recreated topic of the
    /// same name gets a new namespace.
    pub(super) fn deduplication_namespace(&self, call: &Call<'_>) -> Option<[u8; 16]> {
        // Gated by feature level, so that a retry through another node is still deduplicated.
        let is_own = self.arn.ends_with(FIFO) && call.session.is_at(FeatureLevel::SNS_TOPICS);
        let Exchange { name, created_ms, .. } = &*self.exchange;
        is_own.then(|| names::uuid(&created_ms.to_be_bytes(), name.as_bytes()).into_bytes())
    }

    pub(super) fn order(&self) -> Order {
        let is_content_based =
            self.exchange.labels.get(CONTENT_BASED).is_some_and(|it| it == "true");
        Order { of: "topic", is_fifo: self.arn.ends_with(FIFO), is_content_based }
    }
}

pub(super) async fn create(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let name = call.input.required("Name")?;
    let given = call.input.text_map(ATTRIBUTES)?;
    let fifo = flag("FifoTopic", given.get("FifoTopic").unwrap_or(&"false"))?;
    if !names::is_name(name, fifo, NAME_BYTES_MAX) {
        let reason = format!(
            "Must be 1 to {NAME_BYTES_MAX} letters, digits, hyphens and underscores, and end with \
             .fifo if and only if FifoTopic is true"
        );
        return Err(Fault::value("Name", name, reason));
    }
    let labels = labels(call, &given, fifo)?;
    let arn = call.options().arn("sns", name);
    call.session.catalog_barrier().await?;
    match Topic::named(call, &arn) {
        Ok(Topic { exchange, .. }) => {
            let known = |label: &str| exchange.labels.get(label).map_or("", String::as_str);
            if labels.iter().any(|(label, value)| known(label) != value) {
                return Err(Fault::invalid("Topic already exists with different attributes."));
            }
            call.session.catalog_everywhere().await;
        }
        Err(fault) if fault.code == Code::ResourceNotFoundException => {
            let plain = CreateExchange::new(format!("{PREFIX}{name}"), ExchangeKind::Direct);
            call.session.create_exchange(CreateExchange { labels, ..plain }).await?;
        }
        Err(fault) => return Err(fault),
    }
    out.text("TopicArn", &arn);
    Ok(())
}

/// Converts topic attributes and tags to labels. An empty label is equivalent to none.
fn labels(
    call: &Call<'_>,
    attributes: &BTreeMap<&str, &str>,
    fifo: bool,
) -> Result<BTreeMap<String, String>, Fault> {
    let mut labels = BTreeMap::new();
    let mut keep = |label: &str, value: &str| drop(labels.insert(label.into(), value.into()));
    for (&name, &value) in attributes {
        match name {
            "FifoTopic" => {}
            "DisplayName" => keep(DISPLAY_NAME, value),
            "ContentBasedDeduplication" if fifo => {
                keep(CONTENT_BASED, if flag(name, value)? { "true" } else { "" });
            }
            _ => unsupported(
                call,
                name,
                "DisplayName, FifoTopic, and ContentBasedDeduplication for FIFO topics",
            )?,
        }
    }
    let tags = Member::query("Tags.member").with_entry("Key", "Value");
    for (key, value) in call.input.text_map(tags)? {
        keep(&format!("sns.tag.{key}"), value);
    }
    Ok(labels)
}

/// Deletes a topic. Succeeds if it does not exist.
pub(super) async fn delete(call: &Call<'_>) -> Result<(), Fault> {
    let deleted = async {
        let topic = Topic::of(call)?;
        Ok::<_, Fault>(call.session.delete_exchange(&topic.exchange.name, false).await?)
    };
    match deleted.await {
        Err(fault) if fault.code != Code::ResourceNotFoundException => Err(fault),
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(super) async fn get(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let topic = Topic::of(call)?;
    let bindings = call.session.describe_exchange(&topic.exchange.name).await?.bindings_from;
    let (order, bindings) = (topic.order(), bindings.to_string());
    let mut all = vec![
        ("TopicArn", topic.arn.as_str()),
        ("Owner", &call.options().account),
        ("DisplayName", topic.exchange.labels.get(DISPLAY_NAME).map_or("", String::as_str)),
        ("SubscriptionsConfirmed", &bindings),
        ("SubscriptionsPending", "0"),
    ];
    if order.is_fifo {
        let by_content = if order.is_content_based { "true" } else { "false" };
        all.extend([("FifoTopic", "true"), ("ContentBasedDeduplication", by_content)]);
    }
    out.text_map(ATTRIBUTES, all);
    Ok(())
}

pub(super) fn list(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let after = call.input.text("NextToken")?.unwrap_or_default();
    let (exchanges, more) = call.session.list_exchanges(PREFIX, after, PAGE)?;
    out.list(Member::query("Topics.member"), &exchanges, |out, exchange| {
        out.text("TopicArn", &call.options().arn("sns", &exchange.name[PREFIX.len()..]));
    });
    if let Some(last) = exchanges.last().filter(|_| more) {
        out.text("NextToken", &last.name);
    }
    Ok(())
}
