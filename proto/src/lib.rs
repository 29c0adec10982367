//! Generated code for Kontiki's gRPC APIs (written by `tests/generated.rs`).
//!
//! [`v1`] is the public API; the `.proto` files in `proto/kontiki/v1` document every field.
//! [`node`] is used only between the nodes of a cluster. The only hand-written code is [`details`],
//! which carries a typed error in a gRPC status, [`codec`], which encodes messages, `unary`,
//! the transport that unary methods share, and the [`isolation`] metadata.

#![allow(missing_docs, clippy::all, clippy::pedantic)]

pub mod codec;
#[doc(hidden)]
pub mod codegen;
pub mod conversion;
pub mod details;
pub mod isolation;
#[doc(hidden)]
pub mod unary;

/// The public API, `kontiki.v1`.
///
/// Any type here can be extended, so end struct literals with `..Default::default()` and struct
/// patterns with `..`, and give matches a wildcard arm. Server traits can get methods, and are
/// implemented without `#[async_trait]`.
pub mod v1 {
    include!("../generated/kontiki.v1.rs");
}

/// The values of an error's `code`, which `docs/reference/errors.md` explains.
///
/// Names that start with `STATE_` are rejections by a shard's state machine. A node can detect some
/// of the same conditions earlier, and then returns the code without that prefix.
pub mod codes {
    include!("../generated/codes.rs");
}

/// The internal API between nodes, `kontiki.node.v1`.
pub mod node {
    include!("../generated/kontiki.node.v1.rs");
}

/// The encoded file descriptor set, for gRPC reflection and the test that detects breaking changes.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/kontiki.descriptors");
