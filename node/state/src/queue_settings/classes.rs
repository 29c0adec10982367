//! Error classes: a consumer labels a failed delivery with a class, and the queue applies the retry
//! policy for that class.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::Backoff;
use crate::rejection::Rejection;

/// Maximum number of error classes with their own retry policy per queue.
pub const CLASSES_MAX: usize = 16;
/// Maximum length of an error class name, in bytes.
pub const CLASS_BYTES_MAX: usize = 64;

/// The retry policy for one error class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Retry {
    /// Redeliver the message after this backoff.
    #[n(0)]
    Backoff(#[n(0)] Backoff),
    /// Treat the message as rejected by the consumer.
    #[n(1)]
    Reject,
    /// Do not retry: treat the message as if it had used up its delivery attempts.
    #[n(2)]
    Never,
}

/// Whether `name` is a valid error class name: 1 to [`CLASS_BYTES_MAX`] characters from
/// `[a-zA-Z0-9._-]`.
pub fn is_class(name: &str) -> bool {
    let has_valid_length = (1..=CLASS_BYTES_MAX).contains(&name.len());
    has_valid_length
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

pub(super) fn validate(classes: &BTreeMap<String, Retry>) -> Result<(), Rejection> {
    if classes.len() > CLASSES_MAX {
        let expected = format!("at most {CLASSES_MAX}");
        return Err(Rejection::invalid("number of backoff classes", classes.len(), &expected));
    }
    for (name, retry) in classes {
        if !is_class(name) {
            let expected = format!("1 to {CLASS_BYTES_MAX} characters from [a-zA-Z0-9._-]");
            let quoted = format!("{name:?}");
            return Err(Rejection::invalid("backoff class name", quoted, &expected));
        }
        match retry {
            Retry::Backoff(backoff) => backoff.validate(&format!("backoff.class.{name}"))?,
            Retry::Reject | Retry::Never => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_classes_and_invalid_names_are_rejected() {
        let with_class = |name: &str| BTreeMap::from([(name.to_owned(), Retry::Reject)]);
        assert_eq!(validate(&with_class("http.5xx_a-b")), Ok(()));
        for invalid in ["", "a b", "a\"b", &"x".repeat(65)] {
            let message = validate(&with_class(invalid)).unwrap_err().to_string();
            assert!(message.contains("backoff class name"), "{message}");
        }
        let many = (0..17).map(|number| (number.to_string(), Retry::Never)).collect();
        let message = validate(&many).unwrap_err().to_string();
        assert!(
            message.contains("number of backoff classes is 17, expected at most 16"),
            "{message}"
        );
        let slow = Backoff { base_ms: -1, ..Backoff::default() };
        let message = validate(&BTreeMap::from([("slow".to_owned(), Retry::Backoff(slow))]));
        let message = message.unwrap_err().to_string();
        assert!(message.contains("backoff.class.slow.base_ms is -1"), "{message}");
    }
}
