//! The command that changes the schema registry.

use minicbor::{Decode, Encode};

use super::config::Config;
use super::rows::{Converter, Definition};
use crate::catalog::cluster::CatalogVersion;

/// A change of one subject. It is rejected if the subject, the settings of its context or of the
/// registry, or a subject that a new schema refers to has changed after `seen`. A duplicate of an
/// applied command is therefore rejected too.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SchemaCommand {
    /// The subject's name. For [`Change::Configure`], the empty name stands for the registry.
    #[n(0)]
    pub subject: String,
    /// The catalog version on which the proposer based its checks.
    #[n(1)]
    pub seen: CatalogVersion,
    /// The change.
    #[n(2)]
    pub change: Change,
}

/// See [`SchemaCommand`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Change {
    /// Adds a version, or labels the unlabelled version that has the schema.
    #[n(0)]
    Register(#[n(0)] NewVersion),
    /// Deletes versions.
    #[n(1)]
    Delete {
        /// Whether to remove soft-deleted versions, instead of soft-deleting live ones.
        #[n(0)]
        is_permanent: bool,
        /// The version; `None` for all.
        #[n(1)]
        selector: Option<Selector>,
    },
    /// Replaces the settings.
    #[n(2)]
    Configure {
        /// The complete new settings.
        #[n(0)]
        config: Config,
        /// Whether to enter the import mode although live versions exist.
        #[n(1)]
        force: bool,
        /// The value to raise the id counter to. Only for the registry, in the import mode.
        #[n(2)]
        last_id: Option<u32>,
    },
    /// Adds or replaces a converter. The proposer must check that its patch is valid.
    #[n(3)]
    SetConverter(#[n(0)] Converter),
    /// Deletes a converter.
    #[n(4)]
    DeleteConverter {
        /// The label of the version that it reads.
        #[n(0)]
        from: String,
        /// The label of the version that it produces.
        #[n(1)]
        to: String,
    },
}

/// See [`Change::Register`]. The proposer must check that the schema is valid and compatible.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NewVersion {
    /// The schema's identity.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub guid: [u8; 16],
    /// The schema.
    #[n(1)]
    pub definition: Definition,
    /// The version's label; empty for none.
    #[n(2)]
    pub label: String,
    /// The id to import.
    #[n(3)]
    pub id: Option<u32>,
    /// The version number to import.
    #[n(4)]
    pub number: Option<u32>,
}

/// Selects one version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Selector {
    /// The live version with the highest number.
    #[n(0)]
    Latest,
    /// The version with this number.
    #[n(1)]
    Number(#[n(0)] u32),
}
