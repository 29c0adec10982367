//! The nodes' encryption at rest, and what SQS queues and SNS topics report about it.

use std::collections::BTreeMap;

use crate::catalog::{Catalog, NodeState, Topic};

const KEY_ID_LABEL: &str = "storage.key_id";
const KEY_FILE_LABEL: &str = "storage.has_key_file";
const VOLUME_LABEL: &str = "storage.volume_encrypted";

/// How a node's data is encrypted at rest. It is stored in the node's labels, which older releases
/// also keep, unlike a new field of the node's registration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeEncryption {
    /// The id of the master key, if the data directory is encrypted.
    pub key_id: Option<String>,
    /// Whether the node has a key file. A directory that was created without one stays unencrypted.
    pub has_key_file: bool,
    /// Whether the operator has declared that the data volume is encrypted.
    pub has_encrypted_volume: bool,
}

impl NodeEncryption {
    /// Reads a node's labels.
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Self {
        let is_set = |label: &str| labels.get(label).is_some_and(|it| it == "true");
        Self {
            key_id: labels.get(KEY_ID_LABEL).cloned(),
            has_key_file: is_set(KEY_FILE_LABEL),
            has_encrypted_volume: is_set(VOLUME_LABEL),
        }
    }

    /// Writes a node's labels. The configured labels cannot claim a key.
    pub fn write_labels(self, labels: &mut BTreeMap<String, String>) {
        labels.remove(KEY_ID_LABEL);
        labels.extend(self.key_id.map(|id| (KEY_ID_LABEL.to_owned(), id)));
        for (label, is_set) in
            [(KEY_FILE_LABEL, self.has_key_file), (VOLUME_LABEL, self.has_encrypted_volume)]
        {
            labels.extend(is_set.then(|| (label.to_owned(), true.to_string())));
        }
    }

    /// Whether the node or its volume encrypts the data.
    pub fn is_encrypted(&self) -> bool {
        self.key_id.is_some() || self.has_encrypted_volume
    }
}

impl Catalog {
    /// Whether the data of every member is encrypted at rest.
    pub fn is_encrypted_at_rest(&self) -> bool {
        let mut members = self.nodes().filter(|node| node.state != NodeState::Removed);
        members.all(|node| NodeEncryption::from_labels(&node.spec.labels).is_encrypted())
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
