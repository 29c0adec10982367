//! The interface through which the schema registry validates values, so that the services that
//! write them do not depend on the schema libraries. Services use `Validation` in `shards`.

use std::sync::Arc;

pub use kontiki_filter::Headers;

use crate::error::Error;
use crate::name_filter::NameFilter;

/// The header that exempts a message from validation. Its name is reserved, so only nodes set it.
pub const EXEMPT_HEADER: &str = "kontiki.schema-exempt";

/// The name and value of a header.
pub type HeaderRef<'a> = (&'a [u8], Option<&'a [u8]>);

/// Validates values against the subjects in this node's copy of the catalog.
pub trait Validator: Send + Sync {
    /// Returns a validator for one batch of values.
    fn batch(self: Arc<Self>) -> Box<dyn BatchValidator>;

    /// Returns a decoder for the messages of the topic, queue or event store `source`. It uses only
    /// the schemas of `subjects`.
    fn decoder(self: Arc<Self>, source: &str, subjects: NameFilter) -> Box<dyn Decoder>;
}

/// JSON text; `None` for bytes that name no known schema.
pub type Decoded = Result<Option<Vec<u8>>, Undecodable>;

/// Bytes name a schema, but are malformed or too large to decode.
#[derive(Debug)]
pub struct Undecodable;

/// Decodes keys and values that name their schema to JSON, for filters. Each method adds its work
/// to `steps`, in steps of filter evaluation.
pub trait Decoder: Send + Sync {
    /// Decodes a key.
    fn key(&mut self, bytes: &[u8], headers: &dyn Headers, steps: &mut u64) -> Decoded;

    /// Decodes a value.
    fn value(&mut self, bytes: &[u8], headers: &dyn Headers, steps: &mut u64) -> Decoded;
}

/// Validates the values of one batch. It looks up each subject once.
pub trait BatchValidator: Send + Sync {
    /// Validates a value against all `subjects`, which may repeat. Returns the first mismatch.
    ///
    /// # Errors
    /// A schema is not available, so the value's validity is unknown.
    fn check(
        &mut self,
        subjects: &mut dyn Iterator<Item = &str>,
        value: &[u8],
        headers: &mut dyn Iterator<Item = HeaderRef<'_>>,
    ) -> Result<Option<Mismatch>, Error>;

    /// Gives the following values a new work budget. Returns whether the task should yield first.
    fn renew_budget(&mut self) -> bool;
}

/// The reason why a subject does not accept a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// The subject.
    pub subject: String,
    /// The version that the value was checked against; `None` if it names none of them.
    pub version: Option<u32>,
    /// The field, such as `/payload/source`; empty for the whole value.
    pub path: String,
    /// The rule that the field violates.
    pub reason: String,
}
