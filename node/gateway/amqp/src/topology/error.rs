//! AMQP errors: a reply code and a reply text in RabbitMQ's format.

use std::fmt::Display;

use kontiki_broker::violation::without_index;
use kontiki_broker::{Code, Error, Kind};

/// Maximum length of a reply text, which is an AMQP short string.
const TEXT_BYTES_MAX: usize = 255;

/// An error that closes a channel or a connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct AmqpError {
    /// The reply code.
    pub code: u16,
    /// The reply text, `CODE_NAME - reason`; at most 255 bytes.
    pub text: String,
    /// The exclusive queue of another connection that has caused the error.
    pub(crate) locked_queue: Option<String>,
}

macro_rules! codes {
    ($($name:ident = $code:literal,)*) => {
        impl AmqpError {
            $(
                #[doc = concat!("Reply code ", $code, ".")]
                pub const $name: u16 = $code;
            )*
        }

        fn name(code: u16) -> &'static str {
            match code {
                $($code => stringify!($name),)*
                _ => "ERROR",
            }
        }
    };
}

codes! {
    CONTENT_TOO_LARGE = 311,
    NO_ROUTE = 312,
    CONNECTION_FORCED = 320,
    ACCESS_REFUSED = 403,
    NOT_FOUND = 404,
    RESOURCE_LOCKED = 405,
    PRECONDITION_FAILED = 406,
    FRAME_ERROR = 501,
    SYNTAX_ERROR = 502,
    COMMAND_INVALID = 503,
    CHANNEL_ERROR = 504,
    UNEXPECTED_FRAME = 505,
    RESOURCE_ERROR = 506,
    NOT_ALLOWED = 530,
    NOT_IMPLEMENTED = 540,
    INTERNAL_ERROR = 541,
}

impl AmqpError {
    /// Creates an error. A reply text longer than 255 bytes is truncated.
    pub fn new(code: u16, reason: impl Display) -> Self {
        let mut text = format!("{} - {reason}", name(code));
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX - 3));
            text.push_str("...");
        }
        Self { code, text, locked_queue: None }
    }

    pub(super) fn precondition(reason: impl Display) -> Self {
        Self::new(Self::PRECONDITION_FAILED, reason)
    }

    /// Whether the error closes the whole connection, not only a channel.
    pub fn is_connection_error(&self) -> bool {
        self.code == Self::CONNECTION_FORCED || self.code >= Self::FRAME_ERROR
    }

    /// Returns the reply text without the code name.
    pub fn reason(&self) -> &str {
        self.text.split_once(" - ").map_or(&self.text, |(_, reason)| reason)
    }
}

impl From<Error> for AmqpError {
    fn from(error: Error) -> Self {
        let code = match error.kind {
            Kind::NotFound if error.code == Code::RETURNED => Self::NO_ROUTE,
            Kind::NotFound => Self::NOT_FOUND,
            Kind::Denied => Self::ACCESS_REFUSED,
            Kind::Conflict if error.code == Code::QUEUE_EXCLUSIVE => Self::RESOURCE_LOCKED,
            Kind::Invalid | Kind::Exists | Kind::Conflict | Kind::Fenced => {
                Self::PRECONDITION_FAILED
            }
            // A cluster-wide limit was reached, such as the number of queues. Reconnecting would
            // not help, so close only the channel.
            Kind::Throttled if error.code.is_state_machine_code() => Self::PRECONDITION_FAILED,
            Kind::Throttled => Self::RESOURCE_ERROR,
            // Clients respond to `CONNECTION_FORCED` by reconnecting and redeclaring.
            Kind::NotLeader | Kind::Unavailable | Kind::Unknown => Self::CONNECTION_FORCED,
            Kind::Internal => Self::INTERNAL_ERROR,
        };
        Self::new(code, without_index(error).detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_truncated_at_a_character_boundary() {
        let error = AmqpError::new(AmqpError::NOT_FOUND, format!("a{}", "é".repeat(200)));
        assert_eq!(error.text, format!("NOT_FOUND - a{}...", "é".repeat(119)));
    }

    #[test]
    fn outage_closes_the_connection_and_invalid_request_only_the_channel() {
        assert!(AmqpError::from(Error::not_ready()).is_connection_error());
        assert!(!AmqpError::from(Error::invalid("a", 1, "2")).is_connection_error());
    }
}
