//! Compares the encryption that SQS queues and SNS topics report with what the nodes declare.

use crate::catalog::{Catalog, NodeState, Topic};

/// The label of a node whose data directory is on an encrypted volume. Unlike a new field of the
/// node's registration, a label is also stored by older releases.
pub const VOLUME_ENCRYPTED_LABEL: &str = "storage.volume_encrypted";

impl Catalog {
    /// Whether every member declares that its data is encrypted at rest.
    pub fn is_encrypted_at_rest(&self) -> bool {
        let mut members = self.nodes().filter(|node| node.state != NodeState::Removed);
        members
            .all(|node| node.spec.labels.get(VOLUME_ENCRYPTED_LABEL).is_some_and(|it| it == "true"))
    }

    /// Returns the number of SQS queues and SNS topics that wrongly report encryption.
    pub fn untrue_encryption_claims(&self) -> usize {
        if self.is_encrypted_at_rest() {
            return 0;
        }
        let topics =
            self.routes.exchanges().filter(|it| it.labels.contains_key("sns.KmsMasterKeyId"));
        self.queues_claiming_encryption as usize + topics.count()
    }
}

impl Topic {
    /// Whether this is a queue on which an SQS client has enabled encryption.
    pub(super) fn claims_encryption(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| {
            queue.labels.contains_key("sqs.KmsMasterKeyId")
                || queue.labels.get("sqs.SqsManagedSseEnabled").is_some_and(|it| it == "true")
        })
    }
}
