//! Names by which the catalog recognizes SNS subscriptions, which outlive their queues.

/// Prefix of the exchange that represents an SNS topic; the topic name follows.
pub const EXCHANGE_PREFIX: &str = "sns.";
/// Binding key of a subscription with raw message delivery.
pub const RAW: &str = "raw";
/// Binding key of a subscription without raw message delivery.
pub const NOTIFICATION: &str = "notification";
/// The label that holds a queue's policy. Only the SQS gateway can evaluate it.
pub const POLICY_LABEL: &str = "sqs.Policy";
/// The label that marks a subscription that only its queue's policy permitted.
pub const NEEDS_POLICY_LABEL: &str = "sns.needs-policy";
