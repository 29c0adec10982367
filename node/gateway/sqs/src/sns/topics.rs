//! The SNS topic actions. A topic is an exchange, and its attributes are stored in the exchange's
//! labels (free-form metadata).

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::exchanges::{CreateExchange, Exchange, ExchangeKind};
use kontiki_broker::{FeatureLevel, Kind};

use super::{ATTRIBUTES, PAGE, PREFIX, parse_bool, unsupported};
use crate::call::RequestContext;
use crate::fault::{Code, Fault};
use crate::message::FifoRules;
use crate::names::{self, FIFO_SUFFIX};
use crate::wire::{Member, Writer};

/// Maximum length of an SNS topic name. The topic is stored as an exchange with a prefixed name,
/// which must fit in 255 bytes.
const NAME_BYTES_MAX: usize = 255 - PREFIX.len();
const DISPLAY_NAME: &str = "sns.DisplayName";
const CONTENT_BASED: &str = "sns.ContentBasedDeduplication";

/// A topic on which the caller is authorized to perform the request's action.
pub(super) struct AuthorizedTopic {
    pub arn: String,
    pub exchange: Arc<Exchange>,
}

impl AuthorizedTopic {
    /// Looks up and authorizes the topic named by `TopicArn` or `TargetArn`.
    pub(super) fn from_request(call: &RequestContext<'_>) -> Result<Self, Fault> {
        let arn = call.input.text("TopicArn")?.or(call.input.text("TargetArn")?);
        Self::from_arn(call, arn.ok_or_else(|| Fault::missing("TopicArn"))?)
    }

    pub(super) fn from_arn(call: &RequestContext<'_>, arn: &str) -> Result<Self, Fault> {
        let name = call.options().name_in_arn("sns", arn);
        let name = name.map_err(|reason| Fault::invalid_value("TopicArn", arn, reason))?;
        let exchange = format!("{PREFIX}{name}");
        call.authorize(call.session, call.action.right(), ResourceKind::Exchange, &exchange)?;
        match call.gateway.catalog.exchange_info(&exchange) {
            Err(error) if error.kind == Kind::NotFound => {
                Err(Code::ResourceNotFoundException.with("Topic does not exist"))
            }
            found => Ok(Self { arn: call.options().arn("sns", name), exchange: found? }),
        }
    }

    /// Returns a value that keeps this topic's deduplication IDs apart from those of other topics,
    /// including earlier ones with the same name.
    pub(super) fn deduplication_namespace(&self, call: &RequestContext<'_>) -> Option<[u8; 16]> {
        // Scope deduplication IDs to the topic only once all nodes support that. Otherwise an older
        // node would not recognize a retry as a duplicate.
        let has_namespace = self.arn.ends_with(FIFO_SUFFIX)
            && call.session.has_feature_level(FeatureLevel::SNS_TOPICS);
        let Exchange { name, created_ms, .. } = &*self.exchange;
        has_namespace.then(|| names::uuid(&created_ms.to_be_bytes(), name.as_bytes()).into_bytes())
    }

    pub(super) fn fifo_rules(&self) -> FifoRules {
        let is_content_based =
            self.exchange.labels.get(CONTENT_BASED).is_some_and(|it| it == "true");
        FifoRules { resource: "topic", is_fifo: self.arn.ends_with(FIFO_SUFFIX), is_content_based }
    }
}

pub(super) async fn create(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let name = call.input.required("Name")?;
    let attributes = call.input.text_map(ATTRIBUTES)?;
    let fifo = parse_bool("FifoTopic", attributes.get("FifoTopic").unwrap_or(&"false"))?;
    if !names::is_valid_name(name, fifo, NAME_BYTES_MAX) {
        let reason = format!(
            "Must be 1 to {NAME_BYTES_MAX} letters, digits, hyphens and underscores, and end with \
             .fifo if and only if FifoTopic is true"
        );
        return Err(Fault::invalid_value("Name", name, reason));
    }
    let labels = labels(call, &attributes, fifo)?;
    let arn = call.options().arn("sns", name);
    call.session.catalog_barrier().await?;
    match AuthorizedTopic::from_arn(call, &arn) {
        Ok(AuthorizedTopic { exchange, .. }) => {
            let existing = |label: &str| exchange.labels.get(label).map_or("", String::as_str);
            if labels.iter().any(|(label, value)| existing(label) != value) {
                return Err(Fault::invalid("Topic already exists with different attributes."));
            }
            call.session.await_catalog_sync().await;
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

/// Converts SNS topic attributes and tags to the labels (key-value metadata) of an exchange. An
/// empty value means unset.
fn labels(
    call: &RequestContext<'_>,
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
                keep(CONTENT_BASED, if parse_bool(name, value)? { "true" } else { "" });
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
pub(super) async fn delete(call: &RequestContext<'_>) -> Result<(), Fault> {
    let deleted = async {
        let topic = AuthorizedTopic::from_request(call)?;
        Ok::<_, Fault>(call.session.delete_exchange(&topic.exchange.name, false).await?)
    };
    match deleted.await {
        Err(fault) if fault.code != Code::ResourceNotFoundException => Err(fault),
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(super) async fn get(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let topic = AuthorizedTopic::from_request(call)?;
    let bindings = call.session.describe_exchange(&topic.exchange.name).await?.bindings_from;
    let (fifo_rules, bindings) = (topic.fifo_rules(), bindings.to_string());
    let mut all = vec![
        ("TopicArn", topic.arn.as_str()),
        ("Owner", &call.options().account),
        ("DisplayName", topic.exchange.labels.get(DISPLAY_NAME).map_or("", String::as_str)),
        ("SubscriptionsConfirmed", &bindings),
        ("SubscriptionsPending", "0"),
    ];
    if fifo_rules.is_fifo {
        let by_content = if fifo_rules.is_content_based { "true" } else { "false" };
        all.extend([("FifoTopic", "true"), ("ContentBasedDeduplication", by_content)]);
    }
    out.text_map(ATTRIBUTES, all);
    Ok(())
}

pub(super) fn list(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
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
