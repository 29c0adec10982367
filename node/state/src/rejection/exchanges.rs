//! Rejections for exchanges and bindings. The variant numbers are the error codes.

use minicbor::{Decode, Encode};

use super::Rejection;

/// The reason why a command for an exchange or binding was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum ExchangeRejection {
    /// The exchange does not exist.
    #[error("exchange {name:?} does not exist: check the name, or create it")]
    #[n(260)]
    Unknown {
        /// The requested name.
        #[n(0)]
        name: String,
    },
    /// An exchange with this name exists with different properties.
    #[error(
        "exchange {name:?} already exists with {field} {current}, not {requested}: declare it with \
         the same properties, delete it first, or choose another name"
    )]
    #[n(261)]
    Exists {
        /// The exchange name.
        #[n(0)]
        name: String,
        /// The property that differs.
        #[n(1)]
        field: String,
        /// The value that the existing exchange has for the conflicting property.
        #[n(2)]
        current: String,
        /// The value that the request specifies for the conflicting property.
        #[n(3)]
        requested: String,
    },
    /// The name is reserved.
    #[error(
        "exchange {name:?} cannot be declared, deleted or bound: the default exchange (\"\") and \
         names that start with \"kontiki.\" or \"amq.\" are reserved; choose another name"
    )]
    #[n(262)]
    Reserved {
        /// The requested name.
        #[n(0)]
        name: String,
    },
    /// A delete with `if_unused` found that the exchange has bindings.
    #[error(
        "exchange {name:?} is in use: remove its bindings first, or delete it without the \
         if-unused option"
    )]
    #[n(263)]
    InUse {
        /// The exchange name.
        #[n(0)]
        name: String,
    },
    /// The binding would create a routing loop.
    #[error(
        "binding exchange {:?} to {:?} would create a loop ({}): remove one of these bindings \
         first",
        .path.first().map_or("", String::as_str),
        .path.get(1).map_or("", String::as_str),
        .path.join(" -> ")
    )]
    #[n(264)]
    Loop {
        /// The exchanges in the loop, from the source of the rejected binding through its
        /// destination back to the source.
        #[n(0)]
        path: Vec<String>,
    },
    /// The limit on exchanges or bindings is reached.
    #[error(
        "the cluster has {count} {resource} and {limit} is {max}: delete some, or raise the limit"
    )]
    #[n(265)]
    Limit {
        /// The resource type: exchanges or bindings.
        #[n(0)]
        resource: String,
        /// The name of the setting that limits the number of exchanges or bindings.
        #[n(1)]
        limit: String,
        /// The number of exchanges or bindings that the cluster has now.
        #[n(2)]
        count: u64,
        /// The configured maximum number of exchanges or bindings.
        #[n(3)]
        max: u32,
    },
    /// The binding exists with a different content filter.
    #[error(
        "exchange {source_name:?} already has this binding with a different filter: unbind it \
         first, or use another binding key"
    )]
    #[n(266)]
    FilterMismatch {
        /// The source exchange.
        #[n(0)]
        source_name: String,
    },
    /// A label does not have the value that a change expects.
    #[error("label {label:?} of exchange {name:?} has changed: read it again and retry")]
    #[n(270)]
    LabelChanged {
        /// The exchange name.
        #[n(0)]
        name: String,
        /// The name of the label.
        #[n(1)]
        label: String,
    },
}

impl ExchangeRejection {
    /// Returns the stable error code, which equals the variant number.
    pub(super) fn code(&self) -> u16 {
        match self {
            Self::Unknown { .. } => 260,
            Self::Exists { .. } => 261,
            Self::Reserved { .. } => 262,
            Self::InUse { .. } => 263,
            Self::Loop { .. } => 264,
            Self::Limit { .. } => 265,
            Self::FilterMismatch { .. } => 266,
            Self::LabelChanged { .. } => 270,
        }
    }
}

impl From<ExchangeRejection> for Rejection {
    fn from(rejection: ExchangeRejection) -> Self {
        Self::Exchange(rejection)
    }
}
