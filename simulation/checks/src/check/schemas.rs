//! The guarantees of the schema registry, validation and tracking.

mod ops;
mod registry;
#[cfg(test)]
mod sample;
mod tracking;
mod validation;

pub(super) use self::registry::{SCHEMA_IDS_UNIQUE, SCHEMAS_COMPATIBLE, SCHEMAS_FOUND};
pub(super) use self::tracking::TRACKING_COMPLETE;
pub(super) use self::validation::VALIDATION_EXACT;
