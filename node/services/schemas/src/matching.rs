//! Finds the version of a subject that has a schema, by the rules of Confluent's registry.
//!
//! A version matches if it has the same parsed schema and the same contract. A request without
//! references also matches a version whose references it has inlined.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use kontiki_state::catalog::schemas::{self as stored, Reference, SchemaFormat};

use crate::Schemas;
use crate::compile::Candidate;
use crate::contract::Contract;

/// The bytes of inlined versions that one search compares, newest first. References can make each
/// version far larger than its stored text.
const INLINED_BYTES_MAX: usize = 64 << 20;

/// A version and its schema.
pub(crate) type Row = (stored::Version, Arc<stored::Schema>);

/// The search for one schema. Use it on a worker.
pub(crate) struct Search<'a> {
    schemas: &'a Schemas,
    wanted: &'a Candidate,
    /// Whether versions that were not stored in their normal form are compared in it.
    normalize: bool,
    inlined: OnceCell<Option<String>>,
    inlined_bytes: Cell<usize>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(schemas: &'a Schemas, wanted: &'a Candidate, normalize: bool) -> Self {
        Self { schemas, wanted, normalize, inlined: OnceCell::new(), inlined_bytes: Cell::new(0) }
    }

    /// Returns the last row that has the schema with `contract`. One with the same text is
    /// preferred, because a subject can have several spellings of a schema.
    pub(crate) fn find<'r>(&self, rows: &'r [Row], contract: &Contract) -> Option<&'r Row> {
        let want = &self.wanted.definition;
        let has_contract = |(version, schema): &&Row| {
            schema.definition.format == want.format
                && contract.matches(version.number, &schema.definition)
        };
        let rows: Vec<&Row> = rows.iter().rev().filter(has_contract).collect();
        let has_text = |have: &stored::Definition| {
            have.text == want.text && have.references == want.references
        };
        let is_identical = |have: &stored::Definition| {
            has_text(have)
                && have.metadata == contract.metadata
                && have.rule_set == contract.rule_set
        };
        (rows.iter().find(|(_, schema)| is_identical(&schema.definition)))
            .or_else(|| rows.iter().find(|(_, schema)| has_text(&schema.definition)))
            .or_else(|| rows.iter().find(|(_, schema)| self.is_equivalent(schema)))
            .copied()
    }

    fn is_equivalent(&self, schema: &stored::Schema) -> bool {
        let (have, want) = (&schema.definition, &self.wanted.definition);
        let is_wanted = |reference: &Reference| want.references.contains(reference);
        let is_inlined = want.references.is_empty() && !have.references.is_empty();
        let has_references = have.references == want.references
            || self.normalize
                && have.references.len() == want.references.len()
                && have.references.iter().all(is_wanted);
        if !is_inlined && !has_references {
            return false;
        }
        if self.wanted.schema.parse_error().is_some() {
            return have.text == want.text;
        }
        if have.format == SchemaFormat::Avro {
            // Texts that differ only in the order of properties have the same length.
            if !is_inlined && !self.normalize && have.text.len() != want.text.len() {
                return false;
            }
            let inlined = self.inlined.get_or_init(|| self.schemas.inlined(want));
            if inlined.is_none() || self.inlined_bytes.get() >= INLINED_BYTES_MAX {
                return false;
            }
            let other = self.schemas.inlined(have);
            // A failure counts too, because it may come late.
            let bytes = other.as_ref().map_or(INLINED_BYTES_MAX / 16, String::len);
            self.inlined_bytes.set(self.inlined_bytes.get() + bytes);
            return *inlined == other;
        }
        have.text == want.text
            || self.normalize
                && (self.schemas.compiled(schema.guid))
                    .is_ok_and(|it| it.normalized() == self.wanted.schema.normalized())
    }
}
