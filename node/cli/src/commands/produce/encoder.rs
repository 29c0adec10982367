//! Encodes JSON input with registered schemas, in the schema registry's wire format.

use std::collections::BTreeSet;

use clap::{ArgGroup, Args};
use kontiki_client::{Admin, NewRecord, v1};
use kontiki_formats::frame::{KEY_HEADER, VALUE_HEADER};
use kontiki_formats::limits::DEPENDENCIES_MAX;
use kontiki_formats::{Dependency, Format, Schema, Violation};
use serde_json::Value;

use crate::commands::schema::input::subject_version;
use crate::commands::{CommandError, output};

/// The flags of `kontiki produce` that select schemas.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("value_schema").multiple(true).conflicts_with("file")))]
pub(super) struct EncodeArgs {
    /// Encode JSON values as Avro, Protobuf or JSON with a schema id, using the latest version of
    /// the topic's schema_subject, or else of TOPIC-value
    #[arg(long, group = "value_schema")]
    encode: bool,
    /// Like --encode, with this subject's latest or given version
    #[arg(long, group = "value_schema", value_name = "SUBJECT[:VERSION]")]
    #[arg(value_parser = subject_version)]
    schema: Option<(String, u32)>,
    /// Protobuf message of the values [default: the schema's first]
    #[arg(long, value_name = "NAME", requires = "value_schema", conflicts_with = "file")]
    message_type: Option<String>,
    /// Encode keys with this subject; a string needs no quotes
    #[arg(long, value_name = "SUBJECT[:VERSION]", conflicts_with = "file")]
    #[arg(value_parser = subject_version)]
    pub(super) key_schema: Option<(String, u32)>,
    /// Protobuf message of the keys [default: the schema's first]
    #[arg(long, value_name = "NAME", requires = "key_schema", conflicts_with = "file")]
    key_message_type: Option<String>,
}

/// Encodes the parts of a record for which a schema was selected.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    key: Option<WriterSchema>,
    value: Option<WriterSchema>,
}

impl Encoder {
    pub(super) async fn load(
        admin: &Admin,
        topic: &str,
        args: &EncodeArgs,
    ) -> Result<Self, CommandError> {
        let mut encoder = Self::default();
        let mut value_schema = args.schema.clone();
        if args.encode && value_schema.is_none() {
            value_schema = Some((subject_of(admin, topic).await?, 0));
        }
        if let Some((subject, version)) = &value_schema {
            let message = args.message_type.clone();
            encoder.value = Some(WriterSchema::load(admin, subject, *version, message).await?);
        }
        if let Some((subject, version)) = &args.key_schema {
            let message = args.key_message_type.clone();
            encoder.key = Some(WriterSchema::load(admin, subject, *version, message).await?);
        }
        Ok(encoder)
    }

    pub(super) fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    /// Encodes a record. Null keys and values stay null. A header with a schema id, as a copied
    /// record may have, is removed, because readers would prefer it to the new id.
    pub(super) fn encode(&self, mut record: NewRecord) -> Result<NewRecord, CommandError> {
        if let Some((schema, key)) = self.key.as_ref().zip(record.key.as_mut()) {
            let encoded = schema.encode(key).or_else(|violation| {
                let quoted = str::from_utf8(key).ok().map(|text| Value::from(text).to_string());
                quoted.and_then(|text| schema.encode(text.as_bytes()).ok()).ok_or(violation)
            });
            *key = encoded.map_err(|violation| schema.mismatch("key", &violation))?.into();
            record.headers.retain(|header| header.name != KEY_HEADER);
        }
        if let Some((schema, value)) = self.value.as_ref().zip(record.value.as_mut()) {
            let encoded = schema.encode(value);
            *value = encoded.map_err(|violation| schema.mismatch("value", &violation))?.into();
            record.headers.retain(|header| header.name != VALUE_HEADER);
        }
        Ok(record)
    }
}

#[derive(Debug)]
struct WriterSchema {
    schema: Schema,
    id: u32,
    message: Option<String>,
    /// The version and subject, for errors.
    name: String,
}

impl WriterSchema {
    async fn load(
        admin: &Admin,
        subject: &str,
        version: u32,
        message: Option<String>,
    ) -> Result<Self, CommandError> {
        let (version, definition) = fetch(admin, subject, version, false).await?;
        let name = format!("version {} of subject {subject:?}", version.version);
        let unusable = |why: &str| CommandError::usage(format!("cannot encode with {name}: {why}"));
        if definition.rule_set.contains("\"ENCRYPT") {
            return Err(unusable("it has encryption rules, which need Confluent's serializers"));
        }
        if !definition.rule_set.is_empty() {
            output::notice(&format!("warning: the rules of {name} are not applied"));
        }
        let formats = [
            (v1::SchemaFormat::Avro, Format::Avro),
            (v1::SchemaFormat::Json, Format::Json),
            (v1::SchemaFormat::Protobuf, Format::Protobuf),
        ];
        let known = formats.into_iter().find(|(wire, _)| *wire == definition.format());
        let (_, format) = known.ok_or_else(|| unusable("unknown format; upgrade this program"))?;
        let mut texts = Vec::new();
        add_references(admin, definition.references, &mut BTreeSet::new(), &mut texts).await?;
        let dependencies =
            Vec::from_iter(texts.iter().map(|(name, text)| Dependency { name, text }));
        let schema = Schema::parse(format, &definition.text, &dependencies);
        let schema = schema.map_err(|error| unusable(&error.0))?;
        Ok(Self { schema, id: version.id, message, name })
    }

    fn encode(&self, json: &[u8]) -> Result<Vec<u8>, Violation> {
        self.schema.encode(self.id, json, self.message.as_deref())
    }

    fn mismatch(&self, part: &str, violation: &Violation) -> CommandError {
        CommandError::usage(format!("the {part} does not match {}: {violation}", self.name))
    }
}

async fn subject_of(admin: &Admin, topic: &str) -> Result<String, CommandError> {
    let request = v1::DescribeTopicRequest { topic: topic.to_owned() };
    let required = admin.describe_topic(request).await?.settings.remove("schema_subject");
    Ok(required.filter(|subject| !subject.is_empty()).unwrap_or_else(|| format!("{topic}-value")))
}

async fn fetch(
    admin: &Admin,
    subject: &str,
    version: u32,
    with_deleted: bool,
) -> Result<(v1::SchemaVersion, v1::Schema), CommandError> {
    let mut request = v1::GetSchemaVersionRequest::default();
    (request.subject, request.version) = (subject.to_owned(), version);
    request.deleted = with_deleted;
    let found = admin.get_schema_version(request).await?;
    Ok((found.version.unwrap_or_default(), found.schema.unwrap_or_default()))
}

/// Adds the names and texts of references, each after those that it needs. As in the registry, the
/// first use of a name counts. It stops just beyond the limit, which the parser then reports.
async fn add_references(
    admin: &Admin,
    references: Vec<v1::SchemaReference>,
    names: &mut BTreeSet<String>,
    texts: &mut Vec<(String, String)>,
) -> Result<(), CommandError> {
    for v1::SchemaReference { name, subject, version, .. } in references {
        if names.len() <= DEPENDENCIES_MAX && names.insert(name.clone()) {
            let (_, schema) = fetch(admin, &subject, version, true).await?;
            Box::pin(add_references(admin, schema.references, names, texts)).await?;
            texts.push((name, schema.text));
        }
    }
    Ok(())
}
