//! Labels of a queue: free-form metadata, such as tags, policies and declared arguments. Only
//! clients and gateways read them, except for the AMQP declaration in `declaration`.

use super::QueueSettings;
use crate::name::check_long_name;
use crate::rejection::Rejection;

/// Maximum number of labels per queue.
const LABELS_MAX: usize = 256;
/// Maximum total size of a queue's label keys and values, in bytes.
const BYTES_MAX: usize = 64 << 10;

impl QueueSettings {
    /// Returns the total size of all label keys and values, in bytes.
    pub fn label_bytes(&self) -> usize {
        self.labels.iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    pub(super) fn validate_labels(&self) -> Result<(), Rejection> {
        if self.labels.len() > LABELS_MAX {
            let expected = format!("at most {LABELS_MAX}");
            return Err(Rejection::invalid("number of labels", self.labels.len(), &expected));
        }
        if self.label_bytes() > BYTES_MAX {
            let expected = format!("at most {BYTES_MAX} bytes");
            return Err(Rejection::invalid("total label size", self.label_bytes(), &expected));
        }
        self.labels.keys().try_for_each(|key| check_long_name("label key", key))
    }
}
