//! Converts and decodes values for a reader. Stored bytes never change.

use std::borrow::Cow;
use std::sync::Arc;

use kontiki_base::{Error, NameFilter};
use kontiki_formats::convert::DEFAULT_VERSION;
use kontiki_formats::frame::{self, HeaderId};
use kontiki_formats::{BatchBudget, Format, JsonForm, JsonValue, Schema};
use kontiki_state::catalog::Topic;
use serde_json::Value;

use crate::identity::{declared_label, identify};
use crate::{SchemaInfo, SchemaKey, Schemas, SubjectView, Version};

/// Maximum number of versions that a value without any version is checked against.
const CANDIDATES_MAX: usize = 8;

/// The version that a reader wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The subject whose converters apply.
    pub subject: String,
    /// The version's label.
    pub version: String,
}

/// A stored value, and the headers that describe it.
#[derive(Debug, Clone, Copy, Default)]
pub struct StoredValue<'a> {
    /// The value.
    pub bytes: &'a [u8],
    /// The header `version`.
    pub version: Option<&'a [u8]>,
    /// The header that carries the schema's id instead of the value.
    pub schema_id: Option<&'a [u8]>,
}

/// The failure to decode or convert a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadFailure {
    /// The explanation for the reader.
    pub reason: String,
    /// The schema that the value names, if the reader cannot find it in this node's catalog copy.
    pub unknown_schema: Option<SchemaKey>,
}

impl From<String> for ReadFailure {
    fn from(reason: String) -> Self {
        Self { reason, unknown_schema: None }
    }
}

/// Returns values in a registered format as plain JSON, optionally in another version.
pub struct ValueReader {
    schemas: Arc<Schemas>,
    target: Option<Target>,
    /// The subjects whose schemas the client may read.
    readable: NameFilter,
    bytes_max: usize,
    form: JsonForm,
    /// The topic, queue or event store whose values are read. It selects the context of their ids.
    source: String,
    view: Option<Arc<SubjectView>>,
    /// The last schema that was used. Consecutive values usually have the same one.
    last: Option<WriterSchema>,
}

/// The schema with which a value was written.
struct WriterSchema {
    key: SchemaKey,
    /// The key by which the target's subject knows the schema.
    key_in_target: SchemaKey,
    schema: Arc<Schema>,
}

/// A value as JSON text.
pub(crate) struct Decoded<'a> {
    pub(crate) json: Cow<'a, [u8]>,
    key: SchemaKey,
}

impl ValueReader {
    /// Creates a reader whose results have at most `bytes_max` bytes.
    pub fn new(
        schemas: &Arc<Schemas>,
        target: Option<Target>,
        readable: NameFilter,
        bytes_max: usize,
    ) -> Self {
        let schemas = Arc::clone(schemas);
        let mut reader = Self {
            schemas,
            target,
            readable,
            bytes_max,
            form: JsonForm::Standard,
            source: String::new(),
            view: None,
            last: None,
        };
        reader.reload();
        reader
    }

    /// Reads the registry's current converters and labels. Call it before each group of values.
    /// `with_barrier` also waits for changes that are committed but not yet acknowledged.
    pub async fn refresh(&mut self, with_barrier: bool) -> Result<(), Error> {
        let node = &self.schemas.node;
        match with_barrier {
            true => node.catalog_barrier(node.default_deadline()).await?,
            false => node.ensure_current_catalog(node.default_deadline()).await?,
        }
        self.reload();
        Ok(())
    }

    /// Returns Avro decimals as strings of digits from now on, instead of base64.
    pub fn show_decimals(&mut self) {
        self.form = JsonForm::DecimalStrings;
    }

    /// Returns values in the form that filters see from now on: [`JsonForm::Readable`].
    pub fn show_readable(&mut self) {
        self.form = JsonForm::Readable;
    }

    /// Sets the topic, queue or event store from which the next values come.
    pub fn set_source(&mut self, name: &str) {
        if self.source != name {
            name.clone_into(&mut self.source);
            self.last = None;
        }
    }

    /// Replaces the subjects whose schemas the client may read.
    pub fn set_readable(&mut self, readable: NameFilter) {
        (self.readable, self.last) = (readable, None);
    }

    fn reload(&mut self) {
        self.view = self.target.as_ref().and_then(|to| self.schemas.subject_view(&to.subject));
        self.last = None;
    }

    /// Returns the subject whose converters apply.
    pub fn subject(&self) -> Option<&str> {
        self.target.as_ref().map(|target| target.subject.as_str())
    }

    /// Returns the version that values are converted to.
    pub fn version(&self) -> Option<&str> {
        self.target.as_ref().map(|target| target.version.as_str())
    }

    /// Returns a value as plain JSON in the target version; `None` if it needs no change.
    ///
    /// # Errors
    /// The reason why the value cannot be decoded or converted.
    pub fn value(&mut self, stored: StoredValue<'_>) -> Result<Option<Vec<u8>>, ReadFailure> {
        let decoded = self.decode(stored, "value")?;
        let Some(target) = &self.target else {
            return Ok(decoded.map(|decoded| decoded.json.into_owned()));
        };
        let json = decoded.as_ref().map_or(stored.bytes, |decoded| &*decoded.json);
        let value = JsonValue::parse(json)
            .map_err(|violation| format!("only JSON values can be converted: {violation}"))?;
        let schema = decoded.as_ref().map(|decoded| decoded.key);
        let (from, doubt) = self.source_label(schema, stored.version, &value)?;
        if from == target.version {
            return Ok(decoded.map(|decoded| decoded.json.into_owned()));
        }
        let Some(view) = &self.view else {
            return Err(format!("the subject {:?} has been deleted", target.subject).into());
        };
        let converted = view.converters.convert(value, &from, &target.version, self.bytes_max);
        let converted = converted.map_err(|error| error.0)?;
        if let Some(reason) = doubt {
            let parse = |text: &[u8]| serde_json::from_slice::<Value>(text).ok();
            if !parse(json).zip(parse(&converted)).is_some_and(|(old, new)| only_adds(&old, &new)) {
                return Err(reason.into());
            }
        }
        Ok(Some(converted))
    }

    /// Returns the label from which a value is converted, and the reason why it may have a later
    /// version instead; or the reason why the label is unknown.
    fn source_label(
        &self,
        schema: Option<SchemaKey>,
        header: Option<&[u8]>,
        value: &JsonValue,
    ) -> Result<(String, Option<String>), String> {
        let versions = self.view.as_ref().map_or(&[][..], |view| &view.versions);
        let declared = declared_label(self.view.as_deref(), header, value);
        let identity = identify(versions, schema, declared.as_deref());
        // An unlabeled first version has the default label, unless another version has it.
        let is_default = |version: &Version| {
            version.version == 1
                && version.label.is_empty()
                && versions.iter().all(|it| it.label != DEFAULT_VERSION)
        };
        let fits_default =
            || versions.first().is_some_and(|it| is_default(it) && !self.refuses(it, value));
        match (identity.label, schema) {
            (Some(label), None) if declared.is_none() => {
                // Validation accepts such a value for a later version if 1.0 refuses it.
                let first = identity.version.map_or(0, |it| it.version);
                let later = &versions[versions.partition_point(|it| it.version <= first)..];
                let is_refused =
                    !later.is_empty() && identity.version.is_some_and(|it| self.refuses(it, value));
                match is_refused.then(|| self.later_match(later, value)).flatten() {
                    Some(number) => Err(format!(
                        "the value declares no version, and matches version {number} of the \
                         subject instead of {label:?}: its producer must declare the version"
                    )),
                    None => Ok((label.to_owned(), self.truncated_label(value))),
                }
            }
            (Some(label), _) => Ok((label.to_owned(), None)),
            (None, Some(_)) if identity.version.is_some_and(is_default) => {
                Ok((DEFAULT_VERSION.to_owned(), None))
            }
            (None, Some(key)) => Err(format!(
                "the schema with {} has no label in the subject {:?}: register it there with one",
                describe(key),
                self.subject().unwrap_or_default()
            )),
            (None, None) => match self.later_match(versions, value) {
                Some(number) if !fits_default() => Err(ambiguous(number)),
                later => {
                    let doubt = later.map(ambiguous).or_else(|| self.truncated_label(value));
                    Ok((DEFAULT_VERSION.to_owned(), doubt))
                }
            },
        }
    }

    /// Describes a member `version` that may be a label without its fraction. JavaScript prints the
    /// number 2.0 as 2.
    fn truncated_label(&self, value: &JsonValue) -> Option<String> {
        let label = format!("{}.0", value.version()?);
        let is_known = label != DEFAULT_VERSION && self.view.as_ref()?.labels.contains(&label);
        is_known.then(|| {
            format!(
                "the value's member \"version\" may mean {label:?}: send the header \"version\""
            )
        })
    }

    /// Returns a version other than an unlabeled first one that may have accepted a value. Without
    /// the default label, validation uses the version that is the latest at the time.
    fn later_match(&self, versions: &[Version], value: &JsonValue) -> Option<u32> {
        let is_candidate = |it: &&Version| {
            it.definition.format == Format::Json && (it.version > 1 || !it.label.is_empty())
        };
        let mut candidates = versions.iter().rev().filter(is_candidate).enumerate();
        let found =
            candidates.find(|(index, it)| *index == CANDIDATES_MAX || !self.refuses(it, value));
        found.map(|(_, version)| version.version)
    }

    fn refuses(&self, version: &Version, value: &JsonValue) -> bool {
        let schema = self.schemas.compiled(version.guid);
        schema.is_ok_and(|it| it.validate_json(value, &mut BatchBudget::default()).is_err())
    }

    /// Returns a key as plain JSON; `None` unless it is valid in a registered format. Other keys,
    /// such as small integers, often begin like a schema id, so they are not errors.
    pub fn key(&mut self, stored: StoredValue<'_>) -> Option<Vec<u8>> {
        // Keys have their own schema, which would evict that of the values.
        let values = self.last.take();
        let decoded = self.decode(stored, "key").ok().flatten();
        self.last = values;
        decoded.map(|decoded| decoded.json.into_owned())
    }

    /// Decodes a value that names its schema. Returns `None` for any other value. `part` is the
    /// end of the subject that serializers use for it.
    pub(crate) fn decode<'a>(
        &mut self,
        stored: StoredValue<'a>,
        part: &str,
    ) -> Result<Option<Decoded<'a>>, ReadFailure> {
        let (key, indexes, payload) = match stored.schema_id.and_then(frame::header_id) {
            Some(HeaderId::Id(id, indexes)) => (SchemaKey::Id(id), Some(indexes), stored.bytes),
            Some(HeaderId::Guid(guid, indexes)) => {
                (SchemaKey::Guid(guid), Some(indexes), stored.bytes)
            }
            None => match frame::split(stored.bytes) {
                Some((id, payload)) => (SchemaKey::Id(id), None, payload),
                None => return Ok(None),
            },
        };
        let form = if self.target.is_some() { self.form.unnamed() } else { self.form };
        let bytes_max = self.bytes_max;
        let writer = self.writer_schema(key, part)?;
        let (schema, key) = (&writer.schema, writer.key_in_target);
        if schema.format() == Format::Json {
            return Ok(Some(Decoded { json: Cow::Borrowed(payload), key }));
        }
        let json = match indexes.filter(|_| schema.format() == Format::Protobuf) {
            None => schema.to_json_as(payload, form),
            // A header without message indexes selects the first message.
            Some([]) => schema.to_json_as(&[&[0][..], payload].concat(), form),
            Some(indexes) => schema.to_json_as(&[indexes, payload].concat(), form),
        };
        let json = json.map_err(|violation| format!("the value cannot be decoded: {violation}"))?;
        if json.len() > bytes_max {
            let bytes = json.len();
            return Err(
                format!("the decoded value has {bytes} bytes, more than {bytes_max}").into()
            );
        }
        Ok(Some(Decoded { json: Cow::Owned(json.into_bytes()), key }))
    }

    fn writer_schema(&mut self, key: SchemaKey, part: &str) -> Result<&WriterSchema, ReadFailure> {
        let schema = match self.last.take().filter(|last| last.key == key) {
            Some(last) => last,
            None => self.load(key, part)?,
        };
        Ok(self.last.insert(schema))
    }

    /// Whether a schema exists, even if the client may not read it.
    pub(crate) fn is_registered(&self, key: SchemaKey, part: &str) -> bool {
        self.find(key, part, &NameFilter::all()).is_some()
    }

    /// Finds a schema in the context of the subject that the source requires, or else of the
    /// target. Without either, it searches like a deserializer.
    fn find(&self, key: SchemaKey, part: &str, readable: &NameFilter) -> Option<SchemaInfo> {
        let context = self.schemas.node.catalog.read(|catalog| {
            let required = catalog.topic_named(&self.source).and_then(Topic::schema_subject);
            let subject = required.or(self.subject())?;
            Some(catalog.schemas().context_of(subject).unwrap_or_default().to_owned())
        });
        let find = |subject: Option<&str>| self.schemas.find(key, subject, readable);
        if context.is_some() {
            return find(context.as_deref());
        }
        let usual = format!("{}-{part}", self.source);
        find(Some(usual.as_str())).or_else(|| find(None))
    }

    fn load(&mut self, key: SchemaKey, part: &str) -> Result<WriterSchema, ReadFailure> {
        let found = self.find(key, part, &self.readable).filter(|found| {
            found.versions.iter().any(|version| self.readable.allows(&version.subject))
        });
        let found = found.ok_or_else(|| {
            let reason = format!("no schema that you may read has {}", describe(key));
            ReadFailure { reason, unknown_schema: Some(key) }
        })?;
        // The schema and its label may be newer than the view.
        self.reload();
        let schema = self.schemas.compiled(found.guid).map_err(|error| error.detail)?;
        // The target can be in another context, where the id may name another schema.
        let is_same = |it: &Version| (it.id, it.guid) == (found.id, found.guid);
        let keeps_key = self.view.as_ref().is_none_or(|view| {
            view.versions.iter().any(is_same)
                || view.versions.iter().all(|it| it.id != found.id && it.guid != found.guid)
        });
        let key_in_target = if keeps_key { key } else { SchemaKey::Guid(found.guid) };
        Ok(WriterSchema { key, key_in_target, schema })
    }
}

/// Whether `new` differs from `old` only by additional members.
fn only_adds(old: &Value, new: &Value) -> bool {
    let (Some(before), Some(after)) = (old.as_object(), new.as_object()) else { return old == new };
    before.iter().all(|(name, member)| after.get(name).is_some_and(|it| only_adds(member, it)))
}

fn ambiguous(number: u32) -> String {
    format!(
        "the value declares no version, and may have version {number} of the subject: give the \
         label {DEFAULT_VERSION:?} to the version that such values have"
    )
}

fn describe(key: SchemaKey) -> String {
    match key {
        SchemaKey::Id(id) => format!("the id {id}"),
        SchemaKey::Guid(guid) => format!("the GUID {:032x}", u128::from_be_bytes(guid)),
    }
}
