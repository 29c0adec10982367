//! Protocol tests against an in-memory node, over a socket. Tests with the AWS SDKs are in
//! `tests/sqs`.

mod access;
mod attributes;
mod malformed;
mod native;
mod node;
mod query;
mod restore;
mod sns;
mod traces;
mod tracking;
mod validation;
mod visibility;
