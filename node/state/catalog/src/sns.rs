//! Names by which the catalog recognizes SNS subscriptions, which outlive their queues.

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
