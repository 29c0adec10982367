//! Finds the schema of a topic or queue, and encodes JSON with it.

use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_formats::Format;
use kontiki_shards::boxed;

use crate::Schemas;

/// A part of a message that can have a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value, or body.
    Value,
}

/// The schema with which new keys or values of a destination are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DestinationSchema {
    /// The destination's `schema_subject`, or else the subject that serializers use by default.
    pub subject: String,
    /// The subject's latest version.
    pub version: u32,
    /// The schema's id.
    pub id: u32,
    /// The schema's language.
    pub format: Format,
    /// Whether the destination validates values against the subject.
    pub is_required: bool,
    guid: [u8; 16],
}

impl Schemas {
    /// Returns the schema of a topic or queue in this node's copy of the catalog, if it has one.
    pub fn of_destination(&self, name: &str, part: Part) -> Option<DestinationSchema> {
        let required = self
            .node
            .catalog
            .read(|catalog| Some(catalog.topic_named(name)?.schema_subject().map(str::to_owned)))?;
        let (subject, is_required) = match (part, required) {
            (Part::Key, _) => (format!("{name}-key"), false),
            (Part::Value, None) => (format!("{name}-value"), false),
            (Part::Value, Some(subject)) => (subject, true),
        };
        let view = self.subject_view(&subject)?;
        let latest = view.versions.iter().rfind(|it| !it.is_deleted)?;
        let (version, id, guid) = (latest.version, latest.id, latest.guid);
        Some(DestinationSchema {
            subject,
            version,
            id,
            format: latest.definition.format,
            is_required,
            guid,
        })
    }

    /// Encodes JSON text in Confluent's wire format. `message` names a Protobuf message.
    ///
    /// # Errors
    /// The text does not match the schema, the schema was deleted, or the node is busy.
    #[boxed]
    pub async fn encode(
        self: &Arc<Self>,
        schema: DestinationSchema,
        json: Vec<u8>,
        message: Option<String>,
    ) -> Result<Vec<u8>, Error> {
        let DestinationSchema { subject, version, id, guid, .. } = schema;
        let encode = move |schemas: &Self| {
            schemas.compiled(guid)?.encode(id, &json, message.as_deref()).map_err(|violation| {
                let detail = format!("{violation} (subject {subject:?}, version {version})");
                Error::new(Kind::Invalid, Code::SCHEMA_VIOLATION, detail)
            })
        };
        self.on_worker(self.node.default_deadline(), encode).await
    }
}
