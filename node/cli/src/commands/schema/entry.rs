//! The lines of an export. Each is a JSON object whose member `kind` names its variant.

use kontiki_client::v1;
use serde::{Deserialize, Serialize};

use super::converter::Converter;
use super::input::Schema;

/// One line of an export.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Entry {
    Version(Version),
    Converter(Converter),
    Config(Settings),
    /// The id counter, which covers the ids of permanently deleted schemas.
    Ids {
        last: u32,
    },
}

/// The settings of a subject, or for the empty name those of the registry. `None` is not set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    pub(super) subject: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) normalize: Option<bool>,
    /// The settings for data contracts, as a JSON object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) contract: Option<String>,
}

impl Settings {
    pub(super) fn is_empty(&self) -> bool {
        self.compatibility.is_none() && self.normalize.is_none() && self.contract.is_none()
    }

    /// Returns the request that sets these settings, and leaves the others unchanged.
    pub(super) fn into_request(self) -> v1::AlterSchemaConfigRequest {
        let mut request = v1::AlterSchemaConfigRequest::default();
        (request.subject, request.compatibility) = (self.subject, self.compatibility);
        request.normalize = self.normalize.as_ref().map(bool::to_string);
        request.contract = self.contract;
        request
    }
}

/// One version of a subject.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Version {
    pub(super) subject: String,
    pub(super) version: u32,
    pub(super) id: u32,
    #[serde(default)]
    pub(super) label: String,
    #[serde(default)]
    pub(super) deleted: bool,
    pub(super) schema: Schema,
}
