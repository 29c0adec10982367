//! `GetQueueAttributes`: a queue's settings and message counts as SQS attributes.
//!
//! Attributes are derived from the queue's settings, so they reflect changes made over any
//! protocol. Other attributes are stored in the queue's metadata, as labels named `sqs.NAME`.

use std::collections::BTreeMap;

use kontiki_broker::queues::{Deduplication, QueueInfo, Scope};

use super::{MESSAGE_BYTES_MAX, WAIT_S_MAX, dead_letters};
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault, truncated};
use crate::options::{Options, UnknownAttributes};
use crate::wire::{Member, Writer};

pub(super) const MEMBER: Member = Member::new("Attributes", "Attribute");
pub(super) const NAMES: Member = Member::new("AttributeNames", "AttributeName");
pub(super) const RETENTION_S_MAX: u32 = 1_209_600;
const KEY_REUSE: &str = "KmsDataKeyReusePeriodSeconds";
const KEY_REUSE_DEFAULT: &str = "300";
const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];

/// Converts a visibility timeout to a lease duration, which must be at least 1 ms.
pub(super) fn lease_ms(visibility_s: u32) -> i64 {
    (i64::from(visibility_s) * 1_000).max(1)
}

/// Returns the queue's `ReceiveMessageWaitTimeSeconds`.
pub(super) fn wait_s(queue: &QueueInfo) -> u32 {
    numeric_label(queue, "sqs.ReceiveMessageWaitTimeSeconds").unwrap_or(0).min(WAIT_S_MAX)
}

/// Returns the queue's `MaximumMessageSize`.
pub(super) fn message_bytes_max(queue: &QueueInfo) -> usize {
    let configured = numeric_label(queue, "sqs.MaximumMessageSize").unwrap_or(MESSAGE_BYTES_MAX);
    configured.min(queue.message_bytes_max) as usize
}

fn numeric_label(queue: &QueueInfo, label: &str) -> Option<u32> {
    queue.settings.labels.get(label)?.parse().ok()
}

/// Returns all attributes except the message counts; `None` for those that are not set.
/// `sse_default` is the default of `SqsManagedSseEnabled`.
pub(super) fn from_queue(
    queue: &QueueInfo,
    options: &Options,
    sse_default: bool,
) -> BTreeMap<&'static str, Option<String>> {
    let settings = &queue.settings;
    let label = |name: &str| settings.labels.get(&format!("sqs.{name}")).cloned();
    let from_label = |name, default: Option<String>| (name, label(name).or(default));
    let seconds = |ms: i64| Some((ms / 1_000).to_string());
    let fifo = |is: bool, yes: &str, no: &str| {
        settings.fifo.then(|| if is { yes.to_owned() } else { no.to_owned() })
    };
    // SQS has no value for unlimited retention, so report the longest retention that SQS allows.
    let retention_ms = Some(settings.retention_ms).filter(|ms| *ms >= 0);
    let retention_ms = retention_ms.unwrap_or(i64::from(RETENTION_S_MAX) * 1_000);
    let has_key = label("KmsMasterKeyId").is_some();
    let by_content = settings.deduplication == Deduplication::Content;
    let [ids_by_group, rate_by_group] =
        [settings.deduplication_scope, settings.send_rate_scope].map(|it| it == Scope::Group);
    BTreeMap::from([
        ("QueueArn", Some(options.arn("sqs", &queue.name))),
        ("CreatedTimestamp", seconds(queue.created_ms)),
        from_label("LastModifiedTimestamp", seconds(queue.created_ms)),
        ("VisibilityTimeout", seconds(settings.lease_ms)),
        ("DelaySeconds", seconds(settings.delay_ms)),
        ("MessageRetentionPeriod", seconds(retention_ms)),
        ("MaximumMessageSize", Some(message_bytes_max(queue).to_string())),
        ("ReceiveMessageWaitTimeSeconds", Some(wait_s(queue).to_string())),
        (
            "RedrivePolicy",
            dead_letters::policy_of(settings, options).or_else(|| label("RedrivePolicy")),
        ),
        from_label("RedriveAllowPolicy", None),
        from_label("Policy", None),
        from_label("KmsMasterKeyId", None),
        from_label(KEY_REUSE, Some(KEY_REUSE_DEFAULT.to_owned())),
        from_label("SqsManagedSseEnabled", Some((sse_default && !has_key).to_string())),
        ("FifoQueue", settings.fifo.then(|| "true".to_owned())),
        ("ContentBasedDeduplication", fifo(by_content, "true", "false")),
        ("DeduplicationScope", fifo(ids_by_group, "messageGroup", "queue")),
        ("FifoThroughputLimit", fifo(rate_by_group, "perMessageGroupId", "perQueue")),
    ])
}

/// Rejects or ignores an unknown attribute, according to `sqs.unknown_attributes`.
pub(super) fn check_unknown(name: &str, options: &Options) -> Result<(), Fault> {
    match options.unknown_attributes {
        UnknownAttributes::Ignore => Ok(()),
        UnknownAttributes::Refuse => Err(unknown(name)),
    }
}

pub(super) fn unknown(name: &str) -> Fault {
    Code::InvalidAttributeName.with(format!("Unknown Attribute {}.", truncated(name)))
}

pub(super) async fn get(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
    out: &mut Writer,
) -> Result<(), Fault> {
    let names = call.input.texts(NAMES)?;
    let mut all = from_queue(&queue.info, call.options(), call.session.is_encrypted_at_rest());
    for name in &names {
        if *name != "All" && !all.contains_key(name) && !COUNTS.contains(name) {
            check_unknown(name, call.options())?;
        }
    }
    // SQS reports the default period only together with a key.
    if all["KmsMasterKeyId"].is_none() && all[KEY_REUSE].as_deref() == Some(KEY_REUSE_DEFAULT) {
        all.remove(KEY_REUSE);
    }
    for name in ["RedrivePolicy", "RedriveAllowPolicy"] {
        if let Some(Some(text)) = all.get_mut(name)
            && let Some(shown) = queue.session.redacted_redrive_policy(text)
        {
            *text = shown;
        }
    }
    let is_requested = |name| names.contains(&"All") || names.contains(&name);
    // Only the message counts require a request to the queue's leader.
    if COUNTS.into_iter().any(is_requested) {
        let now = queue.session.describe_queue(&queue.info.name).await?;
        let counts = [now.counts.available, now.counts.leased, now.counts.scheduled]
            .map(|it| Some(it.to_string()));
        all.extend(COUNTS.into_iter().zip(counts));
    }
    let requested = all.into_iter().filter(|(name, _)| is_requested(name));
    out.text_map(MEMBER, requested.filter_map(|(name, value)| Some((name, value?))));
    Ok(())
}
