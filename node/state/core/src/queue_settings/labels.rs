//! Labels of a queue: tags, policies and declared arguments, which only clients and gateways read.

use std::collections::BTreeMap;

use super::QueueSettings;
use crate::name::check_long_name;
use crate::rejection::Rejection;

/// Labels of one queue.
const LABELS_MAX: usize = 256;
/// Their keys and values together.
const BYTES_MAX: usize = 64 << 10;

impl QueueSettings {
    /// Bytes of the keys and values of all labels.
    pub fn label_bytes(&self) -> usize {
        self.labels.iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    /// The settings as a shard gets them: it writes them again with every batch.
    #[must_use]
    pub fn without_labels(self) -> Self {
        Self { labels: BTreeMap::new(), ..self }
    }

    pub(super) fn validate_labels(&self) -> Result<(), Rejection> {
        if self.labels.len() > LABELS_MAX {
            let expected = format!("at most {LABELS_MAX}");
            return Err(Rejection::invalid("the number of labels", self.labels.len(), &expected));
        }
        if self.label_bytes() > BYTES_MAX {
            let expected = format!("at most {BYTES_MAX} bytes");
            return Err(Rejection::invalid(
                "the size of the labels",
                self.label_bytes(),
                &expected,
            ));
        }
        self.labels.keys().try_for_each(|key| check_long_name("the key of a label", key))
    }
}
