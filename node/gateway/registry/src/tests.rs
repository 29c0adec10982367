//! Tests of the API against an in-memory node.

mod config;
mod node;
mod protocol;
mod versions;
