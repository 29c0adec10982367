//! Conversion between subscriptions and bindings.

use std::collections::BTreeMap;

use kontiki_broker::exchanges::{
    Argument, BindingSpec, BindingTarget, FilterText, Language, PatternSyntax,
};

use super::{NOTIFICATION, PREFIX, RAW, parse_bool, unsupported};
use crate::call::RequestContext;
use crate::fault::Fault;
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
        BindingSpec {
            source: self.exchange.clone(),
            to: BindingTarget::Queue(self.queue.clone()),
            key: if self.is_raw { RAW } else { NOTIFICATION }.to_owned(),
            syntax: PatternSyntax::Amqp,
            arguments: digest.into_iter().chain(on_body).collect(),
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
            ("FilterPolicyScope", "MessageAttributes") => self.filters_on_body = false,
            ("FilterPolicyScope", "MessageBody") => self.filters_on_body = true,
            ("FilterPolicyScope", _) => {
                return Err(Fault::invalid_value(
                    name,
                    value,
                    "Must be MessageAttributes or MessageBody",
                ));
            }
            _ => unsupported(call, name, "RawMessageDelivery, FilterPolicy and FilterPolicyScope")?,
        }
        Ok(())
    }

    /// Returns the id at the end of the subscription's ARN. It depends only on the topic and the
    /// queue.
    pub(super) fn id(&self) -> String {
        names::uuid(self.exchange.as_bytes(), self.queue.as_bytes()).to_string()
    }

    /// Returns the fields that `ListSubscriptions` includes.
    pub(super) fn summary(&self, options: &Options) -> Vec<(&'static str, String)> {
        let topic = options.arn("sns", &self.exchange[PREFIX.len()..]);
        vec![
            ("SubscriptionArn", format!("{topic}:{}", self.id())),
            ("TopicArn", topic),
            ("Owner", options.account.clone()),
            ("Protocol", "sqs".to_owned()),
            ("Endpoint", options.arn("sqs", &self.queue)),
        ]
    }

    pub(super) fn attributes(&self, options: &Options) -> Vec<(&'static str, String)> {
        let mut all = self.summary(options);
        all.push(("PendingConfirmation", "false".to_owned()));
        all.push(("RawMessageDelivery", self.is_raw.to_string()));
        if let Some(policy) = &self.policy {
            let scope = if self.filters_on_body { "MessageBody" } else { "MessageAttributes" };
            all.extend([("FilterPolicy", policy.clone()), ("FilterPolicyScope", scope.to_owned())]);
        }
        all
    }
}
