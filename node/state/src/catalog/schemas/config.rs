//! The settings of a subject, or of the registry.

use std::fmt;

use minicbor::{Decode, Encode};

use super::limits::{METADATA_BYTES_MAX, check_size};
use crate::catalog::FeatureLevel;
use crate::rejection::Rejection;

macro_rules! choices {
    ($(#[$meta:meta])* $type:ident {
        $($(#[doc = $doc:literal])* $variant:ident = $number:literal $name:literal,)*
    }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
        #[cbor(index_only)]
        pub enum $type {
            $($(#[doc = $doc])* #[n($number)] $variant,)*
        }

        impl $type {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name used in APIs and output.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns the variant with the given name, in upper or lower case.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.name().eq_ignore_ascii_case(name))
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

choices! {
    /// The relation that a new schema must have to the live versions of its subject.
    Compatibility {
        /// Any schema is accepted.
        None = 0 "NONE",
        /// It can read data written with the latest version. The default.
        Backward = 1 "BACKWARD",
        /// It can read data written with any version.
        BackwardTransitive = 2 "BACKWARD_TRANSITIVE",
        /// The latest version can read its data.
        Forward = 3 "FORWARD",
        /// All versions can read its data.
        ForwardTransitive = 4 "FORWARD_TRANSITIVE",
        /// Both directions, with the latest version.
        Full = 5 "FULL",
        /// Both directions, with all versions.
        FullTransitive = 6 "FULL_TRANSITIVE",
    }
}

choices! {
    /// The changes that a subject accepts.
    Mode {
        /// Schemas can be registered and deleted. The default.
        ReadWrite = 0 "READWRITE",
        /// Only the mode can be changed.
        ReadOnly = 1 "READONLY",
        /// Like `ReadOnly`. Set on the registry, it overrides the modes of all subjects.
        ReadOnlyOverride = 2 "READONLY_OVERRIDE",
        /// Schemas are registered with given ids and versions, and without a compatibility check.
        Import = 3 "IMPORT",
    }
}

/// The settings that are set on one level. `None` uses the registry's setting, or the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Config {
    /// The compatibility level.
    #[n(0)]
    pub compatibility: Option<Compatibility>,
    /// Whether schemas are always registered and looked up in their normal form.
    #[n(1)]
    pub normalize: Option<bool>,
    /// The mode.
    #[n(2)]
    pub mode: Option<Mode>,
    /// Confluent's settings for data contracts, such as `defaultRuleSet`, as a JSON object.
    #[n(3)]
    pub contract: Option<String>,
}

impl Config {
    /// Whether any setting other than the mode is set.
    pub fn has_settings(&self) -> bool {
        self.compatibility.is_some() || self.normalize.is_some() || self.contract.is_some()
    }

    /// Checks that a cluster at `level` can store the settings.
    ///
    /// # Errors
    /// The settings for data contracts are too large, or need a higher level.
    pub fn check(&self, level: FeatureLevel) -> Result<(), Rejection> {
        let Some(contract) = &self.contract else { return Ok(()) };
        level.require(FeatureLevel::DATA_CONTRACTS, "the settings of data contracts")?;
        check_size("the JSON of the settings for data contracts", contract, METADATA_BYTES_MAX)
    }

    /// Returns the bytes that the settings count toward the registry's limit.
    pub(crate) fn bytes(&self) -> usize {
        self.contract.as_ref().map_or(0, String::len)
    }
}

/// The settings of one level, and those that are in effect there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configs {
    /// The settings that are set on this level.
    pub own: Config,
    /// The compatibility level in effect.
    pub compatibility: Compatibility,
    /// Whether schemas are always registered and looked up in their normal form.
    pub normalize: bool,
    /// The mode in effect.
    pub mode: Mode,
    /// The registry's id counter: new schemas get higher ids.
    pub last_id: u32,
}

impl Configs {
    /// Combines the settings of one level with those that it inherits.
    pub fn new(own: Config, inherited: &Config, last_id: u32) -> Self {
        let compatibility = own.compatibility.or(inherited.compatibility);
        let overriding = inherited.mode.filter(|mode| *mode == Mode::ReadOnlyOverride);
        Self {
            compatibility: compatibility.unwrap_or(Compatibility::Backward),
            normalize: own.normalize.or(inherited.normalize).unwrap_or(false),
            mode: overriding.or(own.mode).or(inherited.mode).unwrap_or(Mode::ReadWrite),
            last_id,
            own,
        }
    }
}
