//! Why a channel or a connection is closed: a reply code and a text in RabbitMQ's form.

use std::fmt::Display;

use kontiki_broker::{Code, Error, Kind};

/// A reply text is a short string.
const TEXT_BYTES_MAX: usize = 255;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// The reply code.
    pub code: u16,
    /// The name of the code, " - " and the reason; at most 255 bytes.
    pub text: String,
}

macro_rules! codes {
    ($($name:ident = $code:literal,)*) => {
        impl Refusal {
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

impl Refusal {
    /// A refusal for this reason, which is cut where it is too long.
    pub fn new(code: u16, reason: impl Display) -> Self {
        let mut text = format!("{} - {reason}", name(code));
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX - 3));
            text.push_str("...");
        }
        Self { code, text }
    }

    pub(super) fn precondition(reason: impl Display) -> Self {
        Self::new(Self::PRECONDITION_FAILED, reason)
    }

    /// Whether it closes the connection, and not only a channel.
    #[must_use]
    pub fn is_hard(&self) -> bool {
        self.code == Self::CONNECTION_FORCED || self.code >= Self::FRAME_ERROR
    }

    /// The text without the name of the code.
    #[must_use]
    pub fn reason(&self) -> &str {
        self.text.split_once(" - ").map_or(&self.text, |(_, reason)| reason)
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let code = match error.kind {
            Kind::NotFound if error.code == Code::RETURNED => Self::NO_ROUTE,
            Kind::NotFound => Self::NOT_FOUND,
            Kind::Denied => Self::ACCESS_REFUSED,
            Kind::Conflict if error.code == Code::QUEUE_EXCLUSIVE => Self::RESOURCE_LOCKED,
            Kind::Invalid | Kind::Exists | Kind::Conflict | Kind::Fenced => {
                Self::PRECONDITION_FAILED
            }
            // A limit of the cluster, such as its number of queues: a new connection doesn't help.
            Kind::Throttled if error.code.is_of_a_state_machine() => Self::PRECONDITION_FAILED,
            Kind::Throttled => Self::RESOURCE_ERROR,
            // After this code, clients reconnect and declare again.
            Kind::NotLeader | Kind::Unavailable | Kind::Unknown => Self::CONNECTION_FORCED,
            Kind::Internal => Self::INTERNAL_ERROR,
        };
        Self::new(code, error.detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let refusal = Refusal::new(Refusal::NOT_FOUND, format!("a{}", "é".repeat(200)));
        assert_eq!(refusal.text, format!("NOT_FOUND - a{}...", "é".repeat(119)));
    }

    #[test]
    fn an_outage_closes_the_connection_and_a_mistake_only_the_channel() {
        assert!(Refusal::from(Error::not_ready()).is_hard());
        assert!(!Refusal::from(Error::invalid("a", 1, "2")).is_hard());
    }
}
