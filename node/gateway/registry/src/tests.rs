//! Tests of the API against an in-memory node.

mod config;
mod contexts;
mod import;
mod matching;
mod node;
mod protocol;
mod versions;
