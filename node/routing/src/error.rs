//! Routing errors. Each message names the object, the limit and the remedy.

use crate::limits::WEIGHT_MAX;

/// An error from changing the routing table or routing a message. A failed operation leaves the
/// table unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The exchange does not exist (AMQP: 404).
    #[error("exchange {name:?} does not exist: declare it first")]
    UnknownExchange {
        /// Name of the missing exchange.
        name: String,
    },
    /// The operation is not allowed on the default exchange (AMQP: 403).
    #[error(
        "the default exchange \"\" routes by queue name and cannot be declared, deleted, bound, \
         used in routing or set as an alternate exchange: use a named exchange"
    )]
    DefaultExchange,
    /// The exchange already exists with different properties (AMQP: 406).
    #[error(
        "exchange {name:?} already exists with {field} {current}, not {wanted}: declare it with \
         the same properties, or delete it first"
    )]
    Inequivalent {
        /// Name of the exchange.
        name: String,
        /// The property that differs.
        field: &'static str,
        /// The property's current value.
        current: String,
        /// The property's value in the new declaration.
        wanted: String,
    },
    /// A name, key or value exceeds its length limit.
    #[error("{what} {start:?}... of {bytes} bytes exceeds the limit of {limit} bytes")]
    TooLong {
        /// Description of the value, such as `routing key`.
        what: &'static str,
        /// The start of the overlong value or, for a binding argument, the argument's name.
        start: String,
        /// Length of the value in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// A pattern with too many words.
    #[error(
        "pattern {pattern:?} of {words} words exceeds the limit of {limit} words: use # to match \
         several words"
    )]
    TooManyWords {
        /// The pattern.
        pattern: String,
        /// Number of words in the pattern.
        words: usize,
        /// Maximum number of words.
        limit: usize,
    },
    /// A binding pattern has a syntax error.
    #[error("invalid pattern {pattern:?}: {problem}")]
    BadPattern {
        /// The pattern.
        pattern: String,
        /// Description of the error and how to fix it.
        problem: &'static str,
    },
    /// A binding argument is invalid.
    #[error("invalid argument {argument:?} in a binding of exchange {exchange:?}: {problem}")]
    BadArgument {
        /// Name of the binding's source exchange.
        exchange: String,
        /// Name of the argument.
        argument: String,
        /// Description of the error and how to fix it.
        problem: &'static str,
    },
    /// The binding key for a consistent-hash exchange is not a valid weight.
    #[error(
        "invalid binding key {key:?} for consistent-hash exchange {exchange:?}: the key is the \
         weight and must be an integer from 1 to {WEIGHT_MAX}"
    )]
    BadWeight {
        /// Name of the binding's source exchange.
        exchange: String,
        /// The invalid binding key.
        key: String,
    },
    /// The limit on exchanges, bindings or arguments of one binding is exceeded.
    #[error("{what}: the limit is {limit}; {advice}")]
    TooMany {
        /// Description of the operation or object that exceeds the limit.
        what: String,
        /// The maximum count.
        limit: usize,
        /// The suggested remedy.
        advice: &'static str,
    },
}

/// Number of leading characters that a length error quotes.
const QUOTED_PREFIX_CHARS: usize = 24;

impl Error {
    /// Fails with [`Error::TooLong`] if `text` is longer than `limit` bytes.
    pub(crate) fn check_length(what: &'static str, text: &str, limit: usize) -> Result<(), Self> {
        if text.len() <= limit {
            return Ok(());
        }
        let start = text.chars().take(QUOTED_PREFIX_CHARS).collect();
        Err(Self::TooLong { what, start, bytes: text.len(), limit })
    }
}
