//! Rejections for the schema registry. Clients see the registry's own error codes instead of these
//! numbers, because a node reports the same faults without proposing a command.

use minicbor::{Decode, Encode};

use super::Rejection;

/// The reason why a request to the schema registry was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum SchemaRejection {
    /// The state on which the command was based has changed.
    #[error("subject {0:?}, its settings or its references were changed concurrently: retry")]
    #[n(320)]
    Changed(#[n(0)] String),
    /// The subject has no versions.
    #[error("subject {0:?} does not exist: check the name, or register a schema")]
    #[n(321)]
    UnknownSubject(#[n(0)] String),
    /// The subject lacks the version.
    #[error("subject {0:?} has no version {1}: list its versions")]
    #[n(322)]
    UnknownVersion(#[n(0)] String, #[n(1)] u32),
    /// A schema or converter is invalid, or too large.
    #[error("{0}")]
    #[n(323)]
    Invalid(#[n(0)] String),
    /// A schema, topic or queue depends on the version.
    #[error("{0}")]
    #[n(324)]
    InUse(#[n(0)] String),
    /// The mode forbids the change, or an id, version or label is taken.
    #[error("{0}")]
    #[n(325)]
    NotPermitted(#[n(0)] String),
    /// A version to delete permanently is not soft-deleted.
    #[error("version {1} of subject {0:?} is not soft-deleted: soft-delete it first")]
    #[n(326)]
    NotSoftDeleted(#[n(0)] String, #[n(1)] u32),
    /// The subject or version, as described by the text, is already soft-deleted.
    #[error("{0} is already soft-deleted: delete it permanently to remove it")]
    #[n(327)]
    SoftDeleted(#[n(0)] String),
    /// A limit, as described by the text, is reached.
    #[error("the schema registry has reached its limit of {0}")]
    #[n(328)]
    Full(#[n(0)] String),
    /// The subject has no converter from the first label to the second.
    #[error("subject {0:?} has no converter from {1:?} to {2:?}: list its converters")]
    #[n(329)]
    UnknownConverter(#[n(0)] String, #[n(1)] String, #[n(2)] String),
}

impl SchemaRejection {
    /// Returns the variant number.
    pub(super) fn code(&self) -> u16 {
        match self {
            Self::Changed(_) => 320,
            Self::UnknownSubject(_) => 321,
            Self::UnknownVersion(..) => 322,
            Self::Invalid(_) => 323,
            Self::InUse(_) => 324,
            Self::NotPermitted(_) => 325,
            Self::NotSoftDeleted(..) => 326,
            Self::SoftDeleted(_) => 327,
            Self::Full(_) => 328,
            Self::UnknownConverter(..) => 329,
        }
    }
}

impl From<SchemaRejection> for Rejection {
    fn from(rejection: SchemaRejection) -> Self {
        Self::Schema(rejection)
    }
}
