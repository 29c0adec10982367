//! Validation of the names of topics and queues, and of routing keys.

use crate::level::FeatureLevel;
use crate::queue_settings::QueueSettings;
use crate::rejection::{Rejection, TopicNameFault};

/// Maximum length of a topic name, in ASCII characters.
pub const NAME_LENGTH_MAX: usize = 249;

/// Validates a topic name: 1 to 249 characters from `[a-zA-Z0-9._-]`, and not `.` or `..`.
///
/// # Errors
/// [`Rejection::InvalidTopicName`] with the reason.
pub fn validate_name(name: &str) -> Result<(), Rejection> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let fault = if name.is_empty() {
        TopicNameFault::Empty
    } else if name.len() > NAME_LENGTH_MAX {
        TopicNameFault::TooLong
    } else if name == "." || name == ".." {
        TopicNameFault::Dots
    } else if !name.bytes().all(allowed) {
        TopicNameFault::Character
    } else {
        return Ok(());
    };
    // Truncate the name, so that the size of the error reply is bounded.
    let truncated: String = name.chars().take(NAME_LENGTH_MAX).collect();
    Err(Rejection::InvalidTopicName { name: truncated, fault })
}

/// Maximum length of a queue name, in bytes. Fits a 255-byte AMQP name plus its virtual host.
const LONG_NAME_BYTES_MAX: usize = 1_024;

/// Validates a free-form name.
///
/// # Errors
/// The name is empty, too long, or contains control characters.
pub fn check_long_name(field: &str, name: &str) -> Result<(), Rejection> {
    if (1..=LONG_NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    let truncated: String = name.chars().take(64).collect();
    let expected = format!("1 to {LONG_NAME_BYTES_MAX} bytes without control characters");
    Err(Rejection::invalid(field, format!("{truncated:?}"), &expected))
}

/// Validates a queue name.
///
/// # Errors
/// The name is empty, too long, or contains control characters.
pub fn validate_queue_name(name: &str) -> Result<(), Rejection> {
    check_long_name("queue name", name)
}

/// Validates the name of a new topic or queue, and checks that feature level `level` supports its
/// queue settings.
///
/// # Errors
/// The name is invalid, or a setting needs a higher feature level.
pub fn validate_new(
    name: &str,
    queue: Option<&QueueSettings>,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    match queue {
        Some(_) if level >= FeatureLevel::SQS_AMQP => validate_queue_name(name),
        // An AMQP stream in a virtual host is stored as a topic, but follows the naming rules for
        // queues.
        None if level >= FeatureLevel::SQS_AMQP && name.starts_with("vhost:") => {
            validate_queue_name(name)
        }
        Some(_) | None => validate_name(name),
    }?;
    queue.map_or(Ok(()), |queue| queue.check_level(level))
}

/// Maximum length of a binding key or argument name, in bytes (an AMQP short string).
pub const TEXT_BYTES_MAX: usize = 255;

/// Checks that a name or key has at most [`TEXT_BYTES_MAX`] bytes and no control characters.
pub fn check_text(field: &str, text: &str) -> Result<(), Rejection> {
    check_within(field, text, TEXT_BYTES_MAX)
}

/// Checks that a text has at most `bytes_max` bytes and no control characters.
pub fn check_within(field: &str, text: &str, bytes_max: usize) -> Result<(), Rejection> {
    if text.len() > bytes_max || text.chars().any(char::is_control) {
        let expected = format!("at most {bytes_max} bytes without control characters");
        return Err(Rejection::invalid(field, text, &expected));
    }
    Ok(())
}
