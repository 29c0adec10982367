//! The lookup of a topic, and its authorization by cluster rules and topic policy.

use std::borrow::Cow;
use std::sync::Arc;

use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::access::policy::{AccessRequest, Action, Effect, Sns};
use kontiki_broker::exchanges::{Exchange, Labels};
use kontiki_broker::queues::DeduplicationNamespace;
use kontiki_broker::{Kind, Session};

use super::PREFIX;
use crate::call::RequestContext;
use crate::fault::{Code, Fault};
use crate::gateway::Gateway;
use crate::message::FifoRules;
use crate::names::{self, FIFO_SUFFIX};

const CONTENT_BASED: &str = "sns.ContentBasedDeduplication";
const THROUGHPUT_SCOPE: &str = "sns.FifoThroughputScope";
/// Actions that an administrator may perform even if the topic's policy denies them, so that a bad
/// policy can be fixed.
const POLICY_REPAIR_ACTIONS: [Sns; 3] =
    [Sns::GetTopicAttributes, Sns::SetTopicAttributes, Sns::RemovePermission];

/// A topic on which the caller is authorized to perform the request's action.
pub(super) struct AuthorizedTopic<'a> {
    pub arn: String,
    pub exchange: Arc<Exchange>,
    /// The caller's broker session, extended with any permission that the topic's policy grants.
    pub session: Cow<'a, Session>,
}

impl<'a> AuthorizedTopic<'a> {
    /// Looks up and authorizes the topic named by `TopicArn` or `TargetArn`.
    pub(super) fn from_request(call: &RequestContext<'a>) -> Result<Self, Fault> {
        let arn = call.input.text("TopicArn")?.or(call.input.text("TargetArn")?);
        Self::from_arn(call, arn.ok_or_else(|| Fault::missing("TopicArn"))?)
    }

    pub(super) fn from_arn(call: &RequestContext<'a>, arn: &str) -> Result<Self, Fault> {
        let Gateway { broker, listener, catalog, options, .. } = call.gateway;
        let name = options.name_in_arn("sns", arn);
        let name = name.map_err(|reason| Fault::invalid_value("TopicArn", arn, reason))?;
        let (exchange, kind) = (format!("{PREFIX}{name}"), ResourceKind::Exchange);
        let (client, permission) = (call.session.client(), call.action.right());
        let found = catalog.exchange_info(&exchange);
        let is_repair = client.may_do_everything()
            && POLICY_REPAIR_ACTIONS.map(Action::Sns).contains(&call.action);
        let session = match found.as_ref().ok().and_then(|found| policy_effect(call, found)) {
            Some(Effect::Deny) if !is_repair => {
                let (user, action) = (client.principal().name(), call.action.name());
                call.session.audit_denial(action, kind.name(), &exchange);
                return Err(Code::AccessDenied.with(format!(
                    "{user} is not authorized to perform sns:{action} on {name}: the topic's \
                     policy denies it."
                )));
            }
            Some(Effect::Allow) if !client.allowed(permission, kind, &exchange) => {
                let client = client.with_right(permission, kind, &exchange);
                Cow::Owned(broker.session(listener.clone(), client))
            }
            Some(Effect::Allow | Effect::Deny) | None => Cow::Borrowed(call.session),
        };
        call.authorize(&session, permission, kind, &exchange)?;
        match found {
            Err(error) if error.kind == Kind::NotFound => {
                Err(Code::ResourceNotFoundException.with("Topic does not exist"))
            }
            found => Ok(Self { arn: options.arn("sns", name), exchange: found?, session }),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.exchange.name[PREFIX.len()..]
    }

    /// Returns the request's context with the permissions that the topic's policy grants.
    pub(super) fn context<'b>(&'b self, call: &RequestContext<'b>) -> RequestContext<'b> {
        RequestContext { session: &self.session, ..*call }
    }

    /// Sets and removes labels of the topic's exchange.
    pub(super) async fn relabel(&self, set: Labels, remove: Vec<String>) -> Result<(), Fault> {
        Ok(self.session.label_exchange(&self.exchange.name, set, remove, None).await?)
    }

    /// Returns a value that keeps this topic's deduplication IDs apart from those of other topics,
    /// including earlier ones with the same name. With `FifoThroughputScope=MessageGroup`, each
    /// `group` has its own. The scope of a subscribed queue does not apply.
    pub(super) fn deduplication_namespace(&self, group: &str) -> Option<DeduplicationNamespace> {
        if !self.arn.ends_with(FIFO_SUFFIX) {
            return None;
        }
        let Exchange { name, created_ms, labels, .. } = &*self.exchange;
        let mut namespace = names::uuid(&created_ms.to_be_bytes(), name.as_bytes());
        let is_per_group = labels.get(THROUGHPUT_SCOPE).is_some_and(|it| it == "MessageGroup");
        if is_per_group {
            namespace = names::uuid(namespace.as_bytes(), group.as_bytes());
        }
        Some(DeduplicationNamespace { id: namespace.into_bytes(), spans_groups: !is_per_group })
    }

    pub(super) fn fifo_rules(&self) -> FifoRules {
        let is_content_based =
            self.exchange.labels.get(CONTENT_BASED).is_some_and(|it| it == "true");
        FifoRules { resource: "topic", is_fifo: self.arn.ends_with(FIFO_SUFFIX), is_content_based }
    }
}

/// Evaluates a topic's policy for the request. Returns `None` if no statement applies.
fn policy_effect(call: &RequestContext<'_>, exchange: &Arc<Exchange>) -> Option<Effect> {
    let options = call.options();
    let policy = call.gateway.policies.of_topic(exchange, options)?;
    let is_subscribe = call.action == Action::Sns(Sns::Subscribe);
    let endpoint = call.input.text("Endpoint").ok().flatten().filter(|_| is_subscribe);
    let queue = endpoint.and_then(|arn| options.name_in_arn("sqs", arn).ok());
    let endpoint = queue.map(|name| options.arn("sqs", name));
    policy.evaluate(&AccessRequest {
        endpoint: endpoint.as_deref(),
        ..call.access_request(call.action)
    })
}
