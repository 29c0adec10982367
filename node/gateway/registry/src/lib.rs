//! The REST API of Confluent's schema registry.
