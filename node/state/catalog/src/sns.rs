//! The names by which the catalog recognizes SNS subscriptions, which outlive their queues.

/// The exchange of a topic has this before the topic's name.
pub const EXCHANGE_PREFIX: &str = "sns.";
/// The key of a subscription with raw delivery.
pub const RAW: &str = "raw";
/// The key of a subscription without it.
pub const NOTIFICATION: &str = "notification";
/// The label that holds a queue's policy. Only the SQS gateway can evaluate it.
pub const POLICY_LABEL: &str = "sqs.Policy";
/// The label of a subscription that only its queue's policy permitted.
pub const NEEDS_POLICY_LABEL: &str = "sns.needs-policy";
