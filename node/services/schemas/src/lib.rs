//! The schema registry: subjects, compatibility checks and converters.

mod validation;
