//! Conversion between subscriptions and bindings.

use std::collections::BTreeMap;

use kontiki_broker::HIDDEN;
use kontiki_broker::exchanges::sns::{DEAD_LETTER_ARGUMENT, dead_letter_queue};
use kontiki_broker::exchanges::{
    Argument, BindingSpec, BindingTarget, FilterText, Language, PatternSyntax,
};
use serde_json::json;

use super::{NOTIFICATION, PREFIX, RAW, parse_bool, unsupported};
use crate::call::RequestContext;
use crate::fault::Fault;
use crate::message::notification::subscription_id;
use crate::names;
use crate::options::Options;
use crate::wire::json::parse_document;

/// The binding argument that records `FilterPolicyScope=MessageBody`, even without a filter policy.
const ON_BODY: &str = "sns.filter-on-body";
/// The binding argument that holds a digest of the filter policy. It makes the old and new bindings
/// distinct, so that both can exist while the policy is being changed.
const DIGEST: &str = "sns.filter";

/// A queue's subscription to a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub exchange: String,
    pub queue: String,
    pub is_raw: bool,
    pub filters_on_body: bool,
    pub policy: Option<String>,
    /// The queue that the `RedrivePolicy` names.
    pub dead_letter: Option<String>,
}

impl Subscription {
    /// Returns the subscription that a binding represents, if any.
    pub(super) fn from_binding(binding: &BindingSpec) -> Option<Self> {
        let BindingTarget::Queue(queue) = &binding.to else { return None };
        let is_subscription =
            binding.source.starts_with(PREFIX) && [RAW, NOTIFICATION].contains(&&*binding.key);
        is_subscription.then(|| Self {
            exchange: binding.source.clone(),
            queue: queue.clone(),
            is_raw: binding.key == RAW,
            filters_on_body: binding.arguments.iter().any(|argument| argument.name == ON_BODY),
            policy: binding.filter.as_ref().map(|filter| filter.text.clone()),
            dead_letter: dead_letter_queue(&binding.arguments).map(str::to_owned),
        })
    }

    pub(super) fn binding(&self) -> BindingSpec {
        let language =
            if self.filters_on_body { Language::PolicyOnBody } else { Language::PolicyOnHeaders };
        let digest = self.policy.as_ref().map(|text| Argument {
            name: DIGEST.to_owned(),
            value: Some(names::uuid(b"", text.as_bytes()).to_string().into_bytes()),
        });
        let on_body =
            self.filters_on_body.then(|| Argument { name: ON_BODY.to_owned(), value: None });
        let dead_letter = self.dead_letter.clone().map(|queue| Argument {
            name: DEAD_LETTER_ARGUMENT.to_owned(),
            value: Some(queue.into_bytes()),
        });
        BindingSpec {
            source: self.exchange.clone(),
            to: BindingTarget::Queue(self.queue.clone()),
            key: if self.is_raw { RAW } else { NOTIFICATION }.to_owned(),
            syntax: PatternSyntax::Amqp,
            // Sorted by name, as the catalog stores them.
            arguments: dead_letter.into_iter().chain(digest).chain(on_body).collect(),
            filter: self.policy.clone().map(|text| FilterText { language, text }),
            labels: BTreeMap::new(),
        }
    }

    pub(super) fn set(
        &mut self,
        call: &RequestContext<'_>,
        name: &str,
        value: &str,
    ) -> Result<(), Fault> {
        match (name, value) {
            ("RawMessageDelivery", _) => self.is_raw = parse_bool(name, value)?,
            ("FilterPolicy", "") => self.policy = None,
            ("FilterPolicy", _) => {
                let fields = parse_document(value)
                    .map_err(|reason| Fault::invalid_value(name, value, reason))?;
                self.policy = (!fields.is_empty()).then(|| value.to_owned());
            }
            ("FilterPolicyScope", "MessageAttributes" | "") => self.filters_on_body = false,
            ("FilterPolicyScope", "MessageBody") => self.filters_on_body = true,
            ("FilterPolicyScope", _) => {
                return Err(Fault::invalid_value(
                    name,
                    value,
                    "Must be MessageAttributes or MessageBody",
                ));
            }
            ("RedrivePolicy", "") => self.dead_letter = None,
            ("RedrivePolicy", _) => {
                let queue = self.read_redrive_policy(call, value);
                self.dead_letter = queue.map_err(|why| Fault::invalid_value(name, value, why))?;
            }
            _ => unsupported(
                call,
                name,
                "RawMessageDelivery, FilterPolicy, FilterPolicyScope and RedrivePolicy",
            )?,
        }
        Ok(())
    }

    /// Returns the dead-letter queue that a `RedrivePolicy` names; `None` if the policy is empty.
    fn read_redrive_policy(
        &self,
        call: &RequestContext<'_>,
        text: &str,
    ) -> Result<Option<String>, String> {
        let fields = parse_document(text)?;
        if fields.is_empty() {
            return Ok(None);
        }
        let arn = fields.get("deadLetterTargetArn").and_then(serde_json::Value::as_str);
        let name =
            call.options().name_in_arn("sqs", arn.ok_or("deadLetterTargetArn is missing")?)?;
        if name == HIDDEN {
            return Err(format!("Replace {HIDDEN} with the actual name of the queue"));
        }
        if name.ends_with(names::FIFO_SUFFIX) && !self.exchange.ends_with(names::FIFO_SUFFIX) {
            return Err("A standard topic cannot have a FIFO dead-letter queue".to_owned());
        }
        Ok(Some(name.to_owned()))
    }

    /// Returns the subscribed queue and the dead-letter queue, if any.
    pub(super) fn queues(&self) -> Vec<&str> {
        std::iter::once(self.queue.as_str()).chain(self.dead_letter.as_deref()).collect()
    }

    /// Returns the id at the end of the subscription's ARN.
    pub(super) fn id(&self) -> String {
        subscription_id(&self.exchange, &self.queue).to_string()
    }

    /// Returns the fields that `ListSubscriptions` includes.
    pub(super) fn summary(&self, options: &Options) -> Vec<(&'static str, String)> {
        let topic = self.topic_arn(options);
        vec![
            ("SubscriptionArn", format!("{topic}:{}", self.id())),
            ("TopicArn", topic),
            ("Owner", options.account.clone()),
            ("Protocol", "sqs".to_owned()),
            ("Endpoint", options.arn("sqs", &self.queue)),
        ]
    }

    pub(super) fn topic_arn(&self, options: &Options) -> String {
        options.arn("sns", &self.exchange[PREFIX.len()..])
    }

    pub(super) fn attributes(&self, options: &Options) -> Vec<(&'static str, String)> {
        let mut all = self.summary(options);
        all.push(("PendingConfirmation", "false".to_owned()));
        all.push(("ConfirmationWasAuthenticated", "true".to_owned()));
        if let Some(queue) = &self.dead_letter {
            let policy = json!({"deadLetterTargetArn": options.arn("sqs", queue)});
            all.push(("RedrivePolicy", policy.to_string()));
        }
        all.push(("RawMessageDelivery", self.is_raw.to_string()));
        if let Some(policy) = &self.policy {
            let scope = if self.filters_on_body { "MessageBody" } else { "MessageAttributes" };
            all.extend([("FilterPolicy", policy.clone()), ("FilterPolicyScope", scope.to_owned())]);
        }
        all
    }
}
