//! The refusals of users, roles and rules. Their codes are numbers of variants as well.

use minicbor::{Decode, Encode};

use super::Rejection;
use crate::level::FeatureLevel;

/// Why a user, role or rule is not as somebody wanted it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum AccessRefusal {
    /// There is none of that name.
    #[error("{what} {name:?} does not exist: create it, or correct the name")]
    #[n(280)]
    Unknown {
        /// User, role, rule or access key.
        #[n(0)]
        what: String,
        /// What was asked for.
        #[n(1)]
        name: String,
    },
    /// The name is taken.
    #[error("{what} {name:?} exists: change it, delete it first, or choose another name")]
    #[n(281)]
    Exists {
        /// User, role or access key.
        #[n(0)]
        what: String,
        /// Its name.
        #[n(1)]
        name: String,
    },
    /// There are as many as there may be.
    #[error("there are {max} {what}, as many as there may be: delete some")]
    #[n(282)]
    Limit {
        /// Of what.
        #[n(0)]
        what: String,
        /// How many there may be.
        #[n(1)]
        max: u32,
    },
    /// A role that somebody has.
    #[error("role {role:?} can't be deleted, it is used by {by}")]
    #[n(283)]
    InUse {
        /// The role.
        #[n(0)]
        role: String,
        /// Who has it, and what to do.
        #[n(1)]
        by: String,
    },
    /// Not all nodes know of users yet.
    #[error(
        "users, roles and rules need feature level {needed}, and the cluster is at {current}: run \
         this release on every node, then `kontiki cluster raise-feature-level`"
    )]
    #[n(284)]
    Level {
        /// The level in force.
        #[n(0)]
        current: FeatureLevel,
        /// The level from which on there are users.
        #[n(1)]
        needed: FeatureLevel,
    },
}

impl AccessRefusal {
    /// The code: stable, append-only, the number of the variant.
    pub(super) fn code(&self) -> u16 {
        match self {
            Self::Unknown { .. } => 280,
            Self::Exists { .. } => 281,
            Self::Limit { .. } => 282,
            Self::InUse { .. } => 283,
            Self::Level { .. } => 284,
        }
    }
}

impl From<AccessRefusal> for Rejection {
    fn from(refusal: AccessRefusal) -> Self {
        Self::Access(refusal)
    }
}
