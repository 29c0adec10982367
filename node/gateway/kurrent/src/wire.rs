//! The generated code for the files in `proto/` (written by `tests/generated.rs`). This module has
//! the shared messages, and a submodule for each service.

#![allow(dead_code, missing_docs, clippy::all, clippy::pedantic, clippy::wildcard_enum_match_arm)]

include!("../generated/event_store.client.rs");

/// The encoded file descriptor set, from which the memory of a request is estimated.
pub(crate) const DESCRIPTORS: &[u8] = include_bytes!("../generated/kurrent.descriptors");

pub mod features {
    include!("../generated/event_store.client.server_features.rs");
}

pub mod gossip {
    include!("../generated/event_store.client.gossip.rs");
}

pub mod persistent {
    include!("../generated/event_store.client.persistent_subscriptions.rs");
}

pub mod projections {
    include!("../generated/event_store.client.projections.rs");
}

pub mod records {
    include!("../generated/kurrentdb.protocol.v2.streams.rs");
}

pub mod streams {
    include!("../generated/event_store.client.streams.rs");
}
