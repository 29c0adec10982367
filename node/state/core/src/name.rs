//! Validation of the names of topics and queues, and of routing keys.

use crate::level::FeatureLevel;
use crate::queue_settings::QueueSettings;
use crate::rejection::{Rejection, TopicNameFault};

/// Longest topic name, in characters (each of which is one byte).
pub const NAME_LENGTH_MAX: usize = 249;

/// Checks the form of a topic name: 1 to 249 of `[a-zA-Z0-9._-]`, but neither `.` nor `..`.
///
/// # Errors
/// [`Rejection::InvalidTopicName`] says what is wrong with it.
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
    // A name that is too long is not repeated as a whole: the refusal is a committed row.
    let shown: String = name.chars().take(NAME_LENGTH_MAX).collect();
    Err(Rejection::InvalidTopicName { name: shown, fault })
}

/// Longest name of a queue: AMQP's 255 bytes for it and for its virtual host fit.
const LONG_NAME_BYTES_MAX: usize = 1_024;

/// Checks a name that may be any text.
///
/// # Errors
/// It is empty, too long, or has control characters.
pub fn check_long_name(what: &str, name: &str) -> Result<(), Rejection> {
    if (1..=LONG_NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    let shown: String = name.chars().take(64).collect();
    let expected = format!("1 to {LONG_NAME_BYTES_MAX} bytes without control characters");
    Err(Rejection::invalid(what, format!("{shown:?}"), &expected))
}

/// Checks the name of a queue.
///
/// # Errors
/// What is wrong with it.
pub fn validate_queue_name(name: &str) -> Result<(), Rejection> {
    check_long_name("the name of a queue", name)
}

/// Checks the name of a new topic or queue, and that a cluster at `level` knows its settings.
///
/// # Errors
/// What is wrong with either.
pub fn validate_new(
    name: &str,
    queue: Option<&QueueSettings>,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    match queue {
        Some(_) if level >= FeatureLevel::SQS_AMQP => validate_queue_name(name),
        // A stream of a virtual host, which AMQP clients name as they name queues.
        None if level >= FeatureLevel::SQS_AMQP && name.starts_with("vhost:") => {
            validate_queue_name(name)
        }
        Some(_) | None => validate_name(name),
    }?;
    queue.map_or(Ok(()), |queue| queue.check_level(level))
}

/// Longest routing key of a binding and name of an argument, in bytes (AMQP: a short string).
pub const TEXT_BYTES_MAX: usize = 255;

/// Checks the length of a name or key, and that it can be shown.
pub fn check_text(what: &str, text: &str) -> Result<(), Rejection> {
    check_within(what, text, TEXT_BYTES_MAX)
}

/// Checks that a text has at most `bytes_max` bytes and no control characters.
pub fn check_within(what: &str, text: &str, bytes_max: usize) -> Result<(), Rejection> {
    if text.len() > bytes_max || text.chars().any(char::is_control) {
        let expected = format!("at most {bytes_max} bytes without control characters");
        return Err(Rejection::invalid(what, text, &expected));
    }
    Ok(())
}
