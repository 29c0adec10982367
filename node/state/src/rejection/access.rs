//! Rejections for users, roles and rules. The variant numbers are the error codes.

use minicbor::{Decode, Encode};

use super::Rejection;
use crate::level::{FeatureLevel, LevelTooLow};

/// The reason why a command for a user, role or rule was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum AccessRejection {
    /// The resource does not exist.
    #[error("{resource} {name:?} does not exist: check the name, or create it")]
    #[n(280)]
    Unknown {
        /// The resource type, such as user, role, rule or access key.
        #[n(0)]
        resource: String,
        /// The requested name.
        #[n(1)]
        name: String,
    },
    /// The name is already in use.
    #[error(
        "{resource} {name:?} already exists: choose another name, or alter or delete the existing \
         one"
    )]
    #[n(281)]
    Exists {
        /// The resource type: user, role or access key.
        #[n(0)]
        resource: String,
        /// The requested name.
        #[n(1)]
        name: String,
    },
    /// The limit for this resource type is reached.
    #[error("the limit of {max} {resource} is reached: delete some first")]
    #[n(282)]
    Limit {
        /// The resource type, in the plural.
        #[n(0)]
        resource: String,
        /// The maximum number of resources of this type.
        #[n(1)]
        max: u32,
    },
    /// The role is built in, or a user or rule refers to it.
    #[error("cannot delete role {role:?} because it is used by {used_by}")]
    #[n(283)]
    InUse {
        /// The name of the role that is still in use.
        #[n(0)]
        role: String,
        /// The user or rule that refers to the role, and the remedy.
        #[n(1)]
        used_by: String,
    },
    /// The feature level does not support users, roles and rules yet.
    #[error("{}", LevelTooLow {
        feature: "this change of access control or Kafka configs".to_owned(),
        needed: *needed,
        current: *current,
    })]
    #[n(284)]
    FeatureLevelTooLow {
        /// The cluster's current feature level.
        #[n(0)]
        current: FeatureLevel,
        /// The required feature level.
        #[n(1)]
        needed: FeatureLevel,
    },
}

impl AccessRejection {
    /// Returns the stable error code, which equals the variant number.
    pub(super) fn code(&self) -> u16 {
        match self {
            Self::Unknown { .. } => 280,
            Self::Exists { .. } => 281,
            Self::Limit { .. } => 282,
            Self::InUse { .. } => 283,
            Self::FeatureLevelTooLow { .. } => 284,
        }
    }
}

impl From<AccessRejection> for Rejection {
    fn from(rejection: AccessRejection) -> Self {
        Self::Access(rejection)
    }
}
