//! The SNS actions for fan-out to SQS queues.
//!
//! The topic `NAME` is the direct exchange `sns.NAME`. A subscription is a binding: its filter is
//! the filter policy, and its key selects raw or JSON-wrapped delivery.
//!
//! | module | contents |
//! |---|---|
//! | `topic`, `topics` | the lookup and authorization of a topic; the topic actions |
//! | `attributes`, `tags`, `permissions` | the labels of a topic |
//! | `subscription`, `subscriptions` | conversion to bindings; the subscription actions |
//! | `publish`, `delivery` | publishing; the queue policies that it must respect |

mod attributes;
mod delivery;
mod permissions;
mod publish;
mod subscription;
mod subscriptions;
mod tags;
mod topic;
mod topics;

use kontiki_broker::access::policy::Sns;
use kontiki_broker::exchanges::sns::{EXCHANGE_PREFIX as PREFIX, NOTIFICATION, RAW};

use crate::call::RequestContext;
use crate::fault::{Fault, truncated};
use crate::options::UnknownAttributes;
use crate::wire::{Member, Writer};

/// Maximum number of topics or subscriptions per response.
const PAGE: u32 = 100;
const ATTRIBUTES: Member = Member::query("Attributes.entry").with_entry("key", "value");

pub(crate) async fn dispatch(
    action: Sns,
    call: &RequestContext<'_>,
    out: &mut Writer,
) -> Result<(), Fault> {
    match action {
        Sns::Publish => Box::pin(publish::publish_one(call, out)).await,
        Sns::PublishBatch => Box::pin(publish::publish_batch(call, out)).await,
        Sns::CreateTopic => Box::pin(topics::create(call, out)).await,
        Sns::DeleteTopic => Box::pin(topics::delete(call)).await,
        Sns::GetTopicAttributes => Box::pin(topics::get(call, out)).await,
        Sns::SetTopicAttributes => Box::pin(topics::set(call)).await,
        Sns::AddPermission => Box::pin(permissions::add(call)).await,
        Sns::RemovePermission => Box::pin(permissions::remove(call)).await,
        Sns::TagResource => Box::pin(tags::add(call)).await,
        Sns::UntagResource => Box::pin(tags::remove(call)).await,
        Sns::ListTagsForResource => tags::list(call, out),
        Sns::ListTopics => topics::list(call, out),
        Sns::Subscribe => Box::pin(subscriptions::subscribe(call, out)).await,
        Sns::Unsubscribe => Box::pin(subscriptions::unsubscribe(call)).await,
        Sns::GetSubscriptionAttributes => subscriptions::get(call, out),
        Sns::SetSubscriptionAttributes => Box::pin(subscriptions::set(call)).await,
        Sns::ListSubscriptions => subscriptions::list(call, None, out),
        Sns::ListSubscriptionsByTopic => {
            subscriptions::list(call, Some(&topic::AuthorizedTopic::from_request(call)?), out)
        }
    }
}

fn parse_bool(name: &str, value: &str) -> Result<bool, Fault> {
    value
        .to_lowercase()
        .parse()
        .map_err(|_| Fault::invalid_value(name, value, "Must be true or false"))
}

/// Whether `sqs.unknown_attributes` is `ignore`. Earlier releases then stored topics and
/// subscriptions without some of their attributes, and repeating those requests must still succeed.
fn ignores_unknown(call: &RequestContext<'_>) -> bool {
    call.options().unknown_attributes == UnknownAttributes::Ignore
}

/// Rejects or ignores an unsupported attribute, according to `sqs.unknown_attributes`.
fn unsupported(call: &RequestContext<'_>, name: &str, supported: &str) -> Result<(), Fault> {
    // A policy is never ignored, because callers rely on it for security.
    let is_policy = ["Policy", "DataProtectionPolicy"].contains(&name);
    if ignores_unknown(call) && !is_policy {
        return Ok(());
    }
    let name = truncated(name);
    Err(Fault::invalid(format!(
        "The attribute {name} is not supported. Supported attributes: {supported}."
    )))
}
