//! The paths of the API.

use std::borrow::Cow;

use http::StatusCode;
use kontiki_broker::schemas::{SchemaKey, Selector};
use percent_encoding::percent_decode_str;
use uuid::Uuid;

use crate::context::without_default as subject;
use crate::error::{ApiError, Target};

/// The object at a path. A `&str` is a subject.
#[derive(Clone, Copy)]
pub(crate) enum Resource<'a> {
    Root,
    ClusterId,
    Contexts,
    Types,
    Schemas,
    Schema(SchemaKey),
    SchemaText(SchemaKey),
    SchemaSubjects(SchemaKey),
    SchemaVersions(SchemaKey),
    Subjects,
    Subject(&'a str),
    Metadata(&'a str),
    Converters(&'a str),
    Versions(&'a str),
    Version(&'a str, Selector),
    VersionText(&'a str, Selector),
    ReferencedBy(&'a str, Selector),
    Compatibility(&'a str, Option<Selector>),
    /// An empty subject means the registry, and a context alone that context, here and in `Mode`.
    Config(&'a str),
    Mode(&'a str),
}

/// Splits a path and decodes its segments.
pub(crate) fn segments(path: &str) -> Result<Vec<Cow<'_, str>>, ApiError> {
    let path = path.trim_matches('/');
    let decoded = path.split_terminator('/').map(|it| percent_decode_str(it).decode_utf8());
    decoded.collect::<Result<_, _>>().map_err(|_| ApiError::new(400, "path is not valid UTF-8"))
}

impl<'a> Resource<'a> {
    /// Parses the segments of a path. An unknown path must be 404: serializers first ask for
    /// `/associations`, and fail on any other status.
    pub(crate) fn parse(segments: &[&'a str]) -> Result<Self, ApiError> {
        if segments.contains(&"") {
            return Err(not_found());
        }
        Ok(match *segments {
            [] => Self::Root,
            ["v1", "metadata", "id"] => Self::ClusterId,
            ["contexts"] => Self::Contexts,
            ["schemas"] => Self::Schemas,
            ["schemas", "types"] => Self::Types,
            ["schemas", "guids", text] => Self::Schema(guid(text)?),
            ["schemas", "ids", text] => Self::Schema(id(text)?),
            ["schemas", "ids", text, "schema"] => Self::SchemaText(id(text)?),
            ["schemas", "ids", text, "subjects"] => Self::SchemaSubjects(id(text)?),
            ["schemas", "ids", text, "versions"] => Self::SchemaVersions(id(text)?),
            ["subjects"] => Self::Subjects,
            ["subjects", name] => Self::Subject(subject(name)),
            ["subjects", name, "metadata"] => Self::Metadata(subject(name)),
            ["subjects", name, "converters"] => Self::Converters(subject(name)),
            ["subjects", name, "versions"] => Self::Versions(subject(name)),
            ["subjects", name, "versions", text] => Self::Version(subject(name), version(text)?),
            ["subjects", name, "versions", text, "schema"] => {
                Self::VersionText(subject(name), version(text)?)
            }
            ["subjects", name, "versions", text, "referencedby"] => {
                Self::ReferencedBy(subject(name), version(text)?)
            }
            ["compatibility", "subjects", name, "versions"] => {
                Self::Compatibility(subject(name), None)
            }
            ["compatibility", "subjects", name, "versions", text] => {
                Self::Compatibility(subject(name), Some(version(text)?))
            }
            ["config"] => Self::Config(""),
            ["config", name] => Self::Config(subject(name)),
            ["mode"] => Self::Mode(""),
            ["mode", name] => Self::Mode(subject(name)),
            _ => return Err(not_found()),
        })
    }

    /// Returns the objects to name in an error.
    pub(crate) fn target(self) -> Target<'a> {
        match self {
            Self::Root
            | Self::ClusterId
            | Self::Contexts
            | Self::Types
            | Self::Schemas
            | Self::Subjects => Target::default(),
            Self::Schema(key)
            | Self::SchemaText(key)
            | Self::SchemaSubjects(key)
            | Self::SchemaVersions(key) => match key {
                SchemaKey::Id(id) => Target { id: Some(id), ..Target::default() },
                SchemaKey::Guid(_) => Target::default(),
            },
            Self::Subject(subject)
            | Self::Metadata(subject)
            | Self::Converters(subject)
            | Self::Versions(subject)
            | Self::Config(subject)
            | Self::Mode(subject) => Target { subject, ..Target::default() },
            Self::Version(subject, version)
            | Self::VersionText(subject, version)
            | Self::ReferencedBy(subject, version) => {
                Target { subject, version: Some(version), id: None }
            }
            Self::Compatibility(subject, version) => Target { subject, version, id: None },
        }
    }
}

fn version(text: &str) -> Result<Selector, ApiError> {
    match text.parse::<i32>() {
        Ok(number @ 1..) => Ok(Selector::Number(number.unsigned_abs())),
        Ok(-1) => Ok(Selector::Latest),
        Err(_) if text.eq_ignore_ascii_case("latest") => Ok(Selector::Latest),
        Ok(_) | Err(_) => Err(ApiError::invalid_version(text)),
    }
}

fn id(text: &str) -> Result<SchemaKey, ApiError> {
    let number: i64 = text.parse().map_err(|_| not_found())?;
    u32::try_from(number).map(SchemaKey::Id).map_err(|_| ApiError::schema_not_found())
}

fn guid(text: &str) -> Result<SchemaKey, ApiError> {
    let guid = Uuid::try_parse(text).map_err(|_| ApiError::schema_not_found())?;
    Ok(SchemaKey::Guid(guid.into_bytes()))
}

fn not_found() -> ApiError {
    ApiError::http(StatusCode::NOT_FOUND)
}
