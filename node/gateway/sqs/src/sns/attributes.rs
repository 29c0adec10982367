//! The attributes of a topic. The attribute `NAME` is stored in the exchange's label `sns.NAME`.

use std::collections::BTreeMap;

use kontiki_broker::access::policy::{Service, TOPIC_LABEL};
use serde_json::{Value, json};

use super::topic::AuthorizedTopic;
use super::{parse_bool, unsupported};
use crate::call::RequestContext;
use crate::fault::Fault;
use crate::names::FIFO_SUFFIX;
use crate::policy;
use crate::wire::json::parse_document;

const LABEL_PREFIX: &str = "sns.";
/// The protocols that have attributes for delivery status logging.
const FEEDBACK_PROTOCOLS: [&str; 5] = ["Application", "Firehose", "HTTP", "Lambda", "SQS"];
const DEFAULT_POLICY_ACTIONS: [&str; 8] = [
    "SNS:GetTopicAttributes",
    "SNS:SetTopicAttributes",
    "SNS:AddPermission",
    "SNS:RemovePermission",
    "SNS:DeleteTopic",
    "SNS:Subscribe",
    "SNS:ListSubscriptionsByTopic",
    "SNS:Publish",
];
const SUPPORTED: &str = "DisplayName, Policy, DeliveryPolicy, KmsMasterKeyId, SignatureVersion, \
    TracingConfig, those for delivery feedback, and for FIFO topics ContentBasedDeduplication and \
    FifoThroughputScope";

/// Validates an attribute of the topic named `topic`. Returns its label and the text to store,
/// which is empty if the attribute is unset; `None` if the attribute is ignored.
pub(super) fn to_label(
    call: &RequestContext<'_>,
    topic: &str,
    name: &str,
    value: &str,
) -> Result<Option<(String, String)>, Fault> {
    let invalid = |reason: String| Fault::invalid_value(name, value, reason);
    // Normalize whitespace and key order, so that equal documents compare equal as text.
    let compact = || parse_document(value).map(|it| Value::Object(it).to_string()).map_err(invalid);
    let choice = |first: &str, second: &str| match ["", first, second].contains(&value) {
        true => Ok(value.to_owned()),
        false => Err(invalid(format!("Must be {first} or {second}"))),
    };
    let is_fifo = topic.ends_with(FIFO_SUFFIX);
    let feedback = FEEDBACK_PROTOCOLS.into_iter().find_map(|protocol| name.strip_prefix(protocol));
    let text = match (name, feedback) {
        ("DisplayName" | "KmsMasterKeyId", _)
        | (_, Some("SuccessFeedbackRoleArn" | "FailureFeedbackRoleArn")) => value.to_owned(),
        (_, Some("SuccessFeedbackSampleRate")) => match value.parse::<u8>() {
            Ok(percent @ 0..=100) => percent.to_string(),
            _ if value.is_empty() => String::new(),
            Ok(_) | Err(_) => return Err(invalid("Must be an integer from 0 to 100".to_owned())),
        },
        ("SignatureVersion", _) => choice("1", "2")?,
        ("TracingConfig", _) => choice("PassThrough", "Active")?,
        ("FifoThroughputScope", _) if is_fifo => choice("Topic", "MessageGroup")?,
        ("ContentBasedDeduplication", _) if is_fifo => {
            if parse_bool(name, value)? { "true" } else { "" }.to_owned()
        }
        ("Policy" | "DeliveryPolicy", _) if value.is_empty() => String::new(),
        ("DeliveryPolicy", _) => compact()?,
        ("Policy", _) => {
            let text = compact()?;
            policy::parse(Service::Sns, &text, topic, call.options()).map_err(invalid)?;
            text
        }
        // There is no archive, so it can only be turned off.
        ("ArchivePolicy", _) if ["", "{}"].contains(&value) => return Ok(None),
        _ => return unsupported(call, name, SUPPORTED).map(|()| None),
    };
    Ok(Some((format!("{LABEL_PREFIX}{name}"), text)))
}

/// Validates and stores one attribute.
pub(super) async fn set(
    call: &RequestContext<'_>,
    topic: &AuthorizedTopic<'_>,
    name: &str,
    value: &str,
) -> Result<(), Fault> {
    match to_label(call, topic.name(), name, value)? {
        None => Ok(()),
        Some((label, text)) if text.is_empty() => topic.relabel(BTreeMap::new(), vec![label]).await,
        Some(entry) => topic.relabel(BTreeMap::from([entry]), Vec::new()).await,
    }
}

/// Returns a topic's policy, or else the default policy of SNS, which grants nothing here.
pub(super) fn policy_of(topic: &AuthorizedTopic<'_>, account: &str) -> String {
    topic.exchange.labels.get(TOPIC_LABEL).cloned().unwrap_or_else(|| {
        let statement = json!({
            "Sid": "__default_statement_ID",
            "Effect": "Allow",
            "Principal": {"AWS": "*"},
            "Action": DEFAULT_POLICY_ACTIONS,
            "Resource": topic.arn,
            "Condition": {"StringEquals": {"AWS:SourceOwner": account}},
        });
        json!({"Version": "2008-10-17", "Id": "__default_policy_ID", "Statement": [statement]})
            .to_string()
    })
}

/// Returns the attributes of a topic, except for the numbers of its subscriptions.
pub(super) fn of_topic<'a>(
    topic: &'a AuthorizedTopic<'_>,
    account: &str,
) -> BTreeMap<&'a str, String> {
    let mut all = BTreeMap::from([("DisplayName", String::new())]);
    for (label, value) in &topic.exchange.labels {
        // The other labels with the prefix, such as tags, have a second period.
        if let Some(name) = label.strip_prefix(LABEL_PREFIX).filter(|name| !name.contains('.')) {
            all.insert(name, value.clone());
        }
    }
    all.insert("TopicArn", topic.arn.clone());
    all.insert("Owner", account.to_owned());
    all.insert("Policy", policy_of(topic, account));
    let fifo_rules = topic.fifo_rules();
    if fifo_rules.is_fifo {
        all.insert("FifoTopic", true.to_string());
        all.insert("ContentBasedDeduplication", fifo_rules.is_content_based.to_string());
    }
    all
}
