//! Parses, compares and applies Avro, JSON and Protobuf schemas.
