//! Names by which the catalog recognizes SNS subscriptions, which outlive their queues.

use crate::catalog::exchange::Argument;

/// Prefix of the exchange that represents an SNS topic; the topic name follows.
pub const EXCHANGE_PREFIX: &str = "sns.";
/// Binding key of a subscription with raw message delivery.
pub const RAW: &str = "raw";
/// The binding key that marks an SNS subscription whose messages are wrapped in SNS's JSON envelope
/// (raw message delivery is off).
pub const NOTIFICATION: &str = "notification";
/// The key under which a queue's SQS policy is stored in its metadata. Only the SQS gateway can
/// evaluate the policy.
pub const POLICY_LABEL: &str = "sqs.Policy";
/// The metadata key that marks an SNS subscription whose permission to send comes only from the
/// queue's SQS policy, not from the cluster's access rules.
pub const NEEDS_POLICY_LABEL: &str = "sns.needs-policy";
/// The binding argument that names the queue for a subscription's undeliverable messages.
pub const DEAD_LETTER_ARGUMENT: &str = "sns.dead-letter";
/// The binding label that allows a subscription to be created before its queue.
pub const AWAITS_QUEUE_LABEL: &str = "sns.awaits-queue";

/// Returns the dead-letter queue that the arguments of a subscription's binding name, if any.
pub fn dead_letter_queue(arguments: &[Argument]) -> Option<&str> {
    let argument = arguments.iter().find(|argument| argument.name == DEAD_LETTER_ARGUMENT)?;
    str::from_utf8(argument.value.as_deref()?).ok()
}
