//! Validates values against the subjects that topics and queues require.
//!
//! The schema of a value is the first of these that applies. Soft-deleted versions do not count.
//!
//! 1. The one that the header `__value_schema_id` or Confluent's frame names. The subject must have
//!    it.
//! 2. For a JSON subject with labels, the version whose label the value declares in its header
//!    `version`, or else in its member `version`. A value without either is read as
//!    [`DEFAULT_VERSION`], so the version with that label applies, if there is one. If only a
//!    soft-deleted version has that label, the value is refused. A latest version without a label
//!    cannot be declared, so such a value may match that one instead.
//! 3. The latest version that can be enforced.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use kontiki_base::validator::{
    BatchValidator, Decoder, EXEMPT_HEADER, HeaderRef, Mismatch, Validator,
};
use kontiki_base::{Code, Error, Kind, NameFilter};
use kontiki_formats::convert::DEFAULT_VERSION;
use kontiki_formats::frame::{self, HeaderId, VALUE_HEADER, VERSION_HEADER};
use kontiki_formats::{BatchBudget, Format, JsonValue, Schema, Violation};
use kontiki_state::catalog::schemas::Guid;

use crate::identity::{declared_label, identify};
use crate::scanning::ScanDecoder;
use crate::{SchemaKey, Schemas, SubjectView, Version};

/// Maximum number of characters of a declared label that an error shows.
const LABEL_CHARS_MAX: usize = 32;
const UNDECLARED_HINT: &str = "; the message declares no version: set \"version\" to its label";

impl Validator for Schemas {
    fn batch(self: Arc<Self>) -> Box<dyn BatchValidator> {
        let compiled =
            Compiled { schemas: self, by_guid: BTreeMap::new(), budget: BatchBudget::default() };
        Box::new(Batch { compiled, subjects: BTreeMap::new(), values: 0 })
    }

    fn decoder(self: Arc<Self>, source: &str, subjects: NameFilter) -> Box<dyn Decoder> {
        Box::new(ScanDecoder::new(&self, source, subjects))
    }
}

struct Batch {
    compiled: Compiled,
    subjects: BTreeMap<String, Subject>,
    /// The number of values so far.
    values: u64,
}

/// The schemas that a batch has used, so that it takes the lock of the node's cache once for each.
struct Compiled {
    schemas: Arc<Schemas>,
    by_guid: BTreeMap<Guid, Arc<Schema>>,
    budget: BatchBudget,
}

struct Subject {
    view: Arc<SubjectView>,
    /// The index of the latest live version in `view` that can be enforced, if any can.
    latest: usize,
    has_labels: bool,
    /// The number of the last value that was checked. Several destinations can share a subject.
    checked: u64,
}

/// A value, with the headers that select its schema.
struct Value<'a> {
    bytes: &'a [u8],
    schema_id: Option<&'a [u8]>,
    label: Option<&'a [u8]>,
    /// The payload, once a subject has parsed it.
    json: Option<JsonValue>,
}

/// The reason why a value is not accepted.
enum Failure {
    /// The value does not match this version of the subject, or names none.
    Invalid(Option<u32>, Violation),
    Unavailable(Error),
}

impl BatchValidator for Batch {
    fn check(
        &mut self,
        subjects: &mut dyn Iterator<Item = &str>,
        value: &[u8],
        headers: &mut dyn Iterator<Item = HeaderRef<'_>>,
    ) -> Result<Option<Mismatch>, Error> {
        let mut value = Value { bytes: value, schema_id: None, label: None, json: None };
        for (name, content) in headers {
            if name == VALUE_HEADER.as_bytes() {
                value.schema_id = content;
            } else if name == VERSION_HEADER.as_bytes() {
                value.label = content;
            } else if name == EXEMPT_HEADER.as_bytes() {
                return Ok(None);
            }
        }
        self.values += 1;
        for name in subjects {
            if !self.subjects.contains_key(name) {
                let found = Subject::find(&mut self.compiled, name);
                self.subjects.insert(name.to_owned(), found.ok_or_else(changed_error)?);
            }
            let subject = self.subjects.get_mut(name).expect("the subject was just inserted");
            if std::mem::replace(&mut subject.checked, self.values) == self.values {
                continue;
            }
            match subject.check(&mut self.compiled, &mut value) {
                Ok(()) => {}
                Err(Failure::Invalid(version, Violation { path, reason })) => {
                    return Ok(Some(Mismatch { subject: name.to_owned(), version, path, reason }));
                }
                Err(Failure::Unavailable(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    fn renew_budget(&mut self) -> bool {
        self.compiled.budget.renew()
    }
}

impl Subject {
    fn find(compiled: &mut Compiled, name: &str) -> Option<Self> {
        let view = compiled.schemas.subject_view(name)?;
        let newest = view.versions.iter().rposition(|version| !version.is_deleted)?;
        let usable = view.versions.iter().rposition(|version| {
            let has_obstacle = |schema: &Arc<Schema>| schema.obstacle().is_some();
            !(version.is_deleted || compiled.of(version).is_ok_and(has_obstacle))
        });
        let latest = usable.unwrap_or(newest);
        let has_labels = view.versions.iter().any(|it| !it.is_deleted && !it.label.is_empty());
        Some(Self { view, latest, has_labels, checked: 0 })
    }

    /// Returns the live version that has a schema.
    fn named(&self, schema: SchemaKey) -> Option<&Version> {
        identify(&self.view.versions, Some(schema), None).version.filter(|it| !it.is_deleted)
    }

    fn check(&self, compiled: &mut Compiled, value: &mut Value<'_>) -> Result<(), Failure> {
        if let Some(header) = value.schema_id {
            return self.check_with_header(compiled, value, header);
        }
        let (latest, bytes) = (&self.view.versions[self.latest], value.bytes);
        let Some((id, payload)) = frame::split(bytes) else {
            if self.has_labels && latest.definition.format == Format::Json {
                return self.check_labeled(compiled, value);
            }
            return compiled.check_unframed(latest, value, bytes);
        };
        match self.named(SchemaKey::Id(id)) {
            Some(version) if version.definition.format == Format::Protobuf => {
                compiled.of(version)?.validate(payload).map_err(invalid(version))
            }
            Some(version) => compiled.check_unframed(version, value, payload),
            // Unframed Avro starts with a zero byte if its first field is 0, false or empty.
            None if latest.definition.format == Format::Avro
                && compiled.of(latest)?.validate_unframed(bytes).is_ok() =>
            {
                Ok(())
            }
            None => Err(unknown_id(id)),
        }
    }

    fn check_with_header(
        &self,
        compiled: &mut Compiled,
        value: &mut Value<'_>,
        header: &[u8],
    ) -> Result<(), Failure> {
        let (version, indexes) = match frame::header_id(header) {
            Some(HeaderId::Id(id, indexes)) => {
                (self.named(SchemaKey::Id(id)).ok_or_else(|| unknown_id(id))?, indexes)
            }
            Some(HeaderId::Guid(guid, indexes)) => {
                let unknown = || {
                    let guid = u128::from_be_bytes(guid);
                    no_version(format!("the subject has no schema with GUID {guid:032x}"))
                };
                (self.named(SchemaKey::Guid(guid)).ok_or_else(unknown)?, indexes)
            }
            None => {
                return Err(no_version(format!("header {VALUE_HEADER} has no schema id or GUID")));
            }
        };
        let bytes = value.bytes;
        if version.definition.format != Format::Protobuf || indexes.is_empty() {
            return compiled.check_unframed(version, value, bytes);
        }
        compiled.of(version)?.validate(&[indexes, bytes].concat()).map_err(invalid(version))
    }

    /// Checks an unframed JSON value against a subject with labels.
    fn check_labeled(&self, compiled: &mut Compiled, value: &mut Value<'_>) -> Result<(), Failure> {
        let (bytes, header) = (value.bytes, value.label);
        let json = value.json(bytes).map_err(|it| Failure::Invalid(None, it))?;
        let declared = declared_label(Some(&*self.view), header, json);
        let found = identify(&self.view.versions, None, declared.as_deref()).version;
        let version = match (found, declared.as_deref()) {
            (Some(version), _) if !version.is_deleted => version,
            (None, None) => &self.view.versions[self.latest],
            (Some(_), None) => {
                let reason =
                    format!("the default version {DEFAULT_VERSION:?} is deleted{UNDECLARED_HINT}");
                return Err(no_version(reason));
            }
            (_, Some(label)) => {
                let shown: String = label.chars().take(LABEL_CHARS_MAX).collect();
                let reason =
                    format!("the subject has no version with the declared label {shown:?}");
                return Err(no_version(reason));
            }
        };
        let hint = if declared.is_none() { UNDECLARED_HINT } else { "" };
        let mut checked = compiled.check_unframed(version, value, bytes);
        if let Err(Failure::Invalid(_, violation)) = &mut checked {
            let latest = &self.view.versions[self.latest];
            if !hint.is_empty() && latest.label.is_empty() && latest.version != version.version {
                return compiled.check_unframed(latest, value, bytes);
            }
            violation.reason.push_str(hint);
        }
        checked
    }
}

impl Value<'_> {
    /// Parses the payload, unless that was done. All JSON schemas of a value see the same payload.
    fn json(&mut self, payload: &[u8]) -> Result<&JsonValue, Violation> {
        let parsed = match self.json.take() {
            Some(parsed) => parsed,
            None => JsonValue::parse(payload)?,
        };
        Ok(self.json.insert(parsed))
    }
}

impl Compiled {
    fn of(&mut self, version: &Version) -> Result<&Arc<Schema>, Failure> {
        match self.by_guid.entry(version.guid) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(new) => match self.schemas.compiled(version.guid) {
                Ok(schema) => Ok(new.insert(schema)),
                // Callers would take "not found" for a missing destination.
                Err(error) if error.kind == Kind::NotFound => {
                    Err(Failure::Unavailable(changed_error()))
                }
                Err(error) => Err(Failure::Unavailable(error)),
            },
        }
    }

    /// Checks a payload that has no frame and no message indexes.
    fn check_unframed(
        &mut self,
        version: &Version,
        value: &mut Value<'_>,
        payload: &[u8],
    ) -> Result<(), Failure> {
        // The schema borrows all of `self`.
        let mut budget = std::mem::take(&mut self.budget);
        let checked = self.of(version).map(|schema| match schema.format() {
            Format::Json => {
                value.json(payload).and_then(|json| schema.validate_json(json, &mut budget))
            }
            Format::Avro | Format::Protobuf => schema.validate_unframed(payload),
        });
        self.budget = budget;
        checked?.map_err(invalid(version))
    }
}

fn invalid(version: &Version) -> impl FnOnce(Violation) -> Failure + use<> {
    let number = version.version;
    move |violation| Failure::Invalid(Some(number), violation)
}

fn no_version(reason: String) -> Failure {
    Failure::Invalid(None, Violation { path: String::new(), reason })
}

fn unknown_id(id: u32) -> Failure {
    no_version(format!("the subject has no schema with id {id}"))
}

/// Returns the error for a subject or schema that was deleted while a batch was validated.
fn changed_error() -> Error {
    let detail = "the required schema was changed during validation; nothing was stored: retry";
    Error { retry_after_ms: 100, ..Error::new(Kind::Unavailable, Code::NOT_READY, detail) }
}
