//! Reads schema files, and parses the arguments that describe them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use kontiki_client::v1;
use serde::{Deserialize, Serialize};

use crate::commands::CommandError;

/// The API's limit on the size of a schema.
const SCHEMA_BYTES_MAX: usize = 1 << 20;

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Format {
    /// Avro (.avsc)
    Avro,
    /// JSON Schema (.json)
    Json,
    /// Protocol Buffers (.proto)
    Protobuf,
}

/// A name in a schema, and the registered version that defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    /// 0 is the latest.
    pub(super) version: u32,
}

/// A schema's definition, as it appears in JSON output and in exports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Schema {
    pub(super) format: Format,
    pub(super) text: String,
    #[serde(default)]
    pub(super) references: Vec<Reference>,
    /// Confluent's `metadata`. It stays text, because each byte is part of the schema's identity.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) metadata: String,
    /// Confluent's `ruleSet`, as text for the same reason.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) rule_set: String,
}

/// A subject, and a schema in a file.
#[derive(Debug, Args)]
pub(super) struct SchemaArgs {
    /// Subject name; serializers use TOPIC-value and TOPIC-key
    pub(super) subject: String,
    /// Schema file, or - for standard input
    file: PathBuf,
    /// Language of the schema [default: from the file's extension]
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<Format>,
    /// Registered schema that defines an Avro type, the target of a $ref or a Protobuf import; by
    /// default the subject's latest version (repeatable)
    #[arg(long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    reference: Vec<Reference>,
}

impl SchemaArgs {
    pub(super) fn read(&self) -> Result<v1::Schema, CommandError> {
        let format = self.format.or_else(|| format_of(&self.file)).ok_or_else(|| {
            CommandError::usage(format!(
                "{} has no extension .avsc, .json or .proto: specify --format avro, json or \
                 protobuf",
                display(&self.file)
            ))
        })?;
        let text = read_text(&self.file, SCHEMA_BYTES_MAX)?;
        Ok(Schema::new(format, text, self.reference.clone()).into_wire())
    }
}

impl Schema {
    /// Returns a schema without metadata and rules.
    pub(super) fn new(format: Format, text: String, references: Vec<Reference>) -> Self {
        Self { format, text, references, metadata: String::new(), rule_set: String::new() }
    }

    pub(super) fn from_wire(schema: Option<v1::Schema>) -> Result<Self, CommandError> {
        let schema = schema.unwrap_or_default();
        let known = Format::value_variants().iter().find(|it| it.wire() == schema.format());
        let format = *known.ok_or_else(|| {
            CommandError::failed("the schema has an unknown format: upgrade this program")
        })?;
        let reference = |v1::SchemaReference { name, subject, version, .. }| Reference {
            name,
            subject,
            version,
        };
        let references = schema.references.into_iter().map(reference).collect();
        let (metadata, rule_set) = (schema.metadata, schema.rule_set);
        Ok(Self { format, text: schema.text, references, metadata, rule_set })
    }

    pub(super) fn into_wire(self) -> v1::Schema {
        let reference = |Reference { name, subject, version }| {
            let mut wire = v1::SchemaReference::default();
            (wire.name, wire.subject, wire.version) = (name, subject, version);
            wire
        };
        let mut wire = v1::Schema::default();
        wire.set_format(self.format.wire());
        (wire.text, wire.metadata, wire.rule_set) = (self.text, self.metadata, self.rule_set);
        wire.references = self.references.into_iter().map(reference).collect();
        wire
    }
}

impl Format {
    fn wire(self) -> v1::SchemaFormat {
        match self {
            Self::Avro => v1::SchemaFormat::Avro,
            Self::Json => v1::SchemaFormat::Json,
            Self::Protobuf => v1::SchemaFormat::Protobuf,
        }
    }
}

fn format_of(path: &Path) -> Option<Format> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" => Some(Format::Avro),
        "json" => Some(Format::Json),
        "proto" => Some(Format::Protobuf),
        _ => None,
    }
}

/// Parses a version's number, or `latest` as 0.
pub(super) fn version_number(text: &str) -> Result<u32, String> {
    let number = text.parse::<u32>().ok().filter(|number| *number > 0);
    number.or((text == "latest").then_some(0)).ok_or_else(|| {
        "expected latest or a number from 1, as listed by `kontiki schema versions`".to_owned()
    })
}

/// Parses `SUBJECT[:VERSION]`. The version 0 is the latest.
pub(in crate::commands) fn subject_version(text: &str) -> Result<(String, u32), String> {
    // A subject may contain colons.
    let is_version = |end: &str| end == "latest" || end.bytes().all(|byte| byte.is_ascii_digit());
    let (subject, version) = match text.rsplit_once(':').filter(|(_, end)| is_version(end)) {
        Some((subject, version)) => (subject, version_number(version)?),
        None => (text, 0),
    };
    if subject.is_empty() {
        return Err("the subject is empty".to_owned());
    }
    Ok((subject.to_owned(), version))
}

fn reference(text: &str) -> Result<Reference, String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, target) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let (subject, version) = subject_version(target)?;
    Ok(Reference { name: name.to_owned(), subject, version })
}

/// Returns the name of an input for messages.
pub(in crate::commands) fn display(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Reads a text file, or standard input for `-`. The text has at most `bytes_max` bytes in UTF-8.
pub(in crate::commands) fn read_text(
    path: &Path,
    bytes_max: usize,
) -> Result<String, CommandError> {
    let text = if path == Path::new("-") {
        decode(io::stdin().lock(), bytes_max)
    } else {
        let file = File::open(path).map_err(|error| error.to_string());
        file.and_then(|file| decode(file, bytes_max))
    };
    text.map_err(|reason| CommandError::usage(reason).context(display(path)))
}

fn decode(source: impl Read, bytes_max: usize) -> Result<String, String> {
    // UTF-16 has at most twice the size of UTF-8, plus the byte-order mark.
    let input_max = 2 * bytes_max + 2;
    let mut bytes = Vec::new();
    source.take(input_max as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    let text = (bytes.len() <= input_max).then(|| kontiki_text::decode(&bytes)).transpose()?;
    match text {
        Some(text) if text.trim().is_empty() => Err("the input is empty".to_owned()),
        Some(text) if text.len() <= bytes_max => Ok(text.into_owned()),
        _ => Err(format!("the input exceeds the limit of {bytes_max} bytes: split it")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_applies_to_the_decoded_text_and_ends_the_read() {
        for file in [&b"ab"[..], b"\xef\xbb\xbfab", b"\xff\xfea\0b\0", b"\xfe\xff\0a\0b"] {
            assert_eq!(decode(file, 2).as_deref(), Ok("ab"), "{file:?}");
        }
        assert!(decode(&b"abc"[..], 2).unwrap_err().contains("limit of 2 bytes"));
        assert!(decode(io::repeat(0xff), 2).unwrap_err().contains("limit of 2 bytes"));
        assert!(decode(&b"\r\n"[..], 2).unwrap_err().contains("empty"));
        assert!(decode(&b"\xfc"[..], 2).unwrap_err().contains("not UTF-8"));
    }

    #[test]
    fn a_reference_has_a_name_a_subject_and_optionally_a_version() {
        for (text, name, subject, version) in [
            ("a.B=b", "a.B", "b", 0),
            ("urn:b=b:3", "urn:b", "b", 3),
            ("b=team:b", "b", "team:b", 0),
            ("b=b:7:latest", "b", "b:7", 0),
        ] {
            let (name, subject) = (name.to_owned(), subject.to_owned());
            assert_eq!(reference(text), Ok(Reference { name, subject, version }));
        }
        for text in ["b", "=b", "b=", "b=:1", "b=b:", "b=b:0", "b=b:99999999999"] {
            assert!(reference(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_extension_selects_the_format() {
        let formats = ["a.AVSC", "a.schema.json", "a.proto", "a.txt", "-"]
            .map(|name| format_of(Path::new(name)));
        let known = [Format::Avro, Format::Json, Format::Protobuf].map(Some);
        assert_eq!((&formats[..3], &formats[3..]), (&known[..], &[None, None][..]));
    }
}
