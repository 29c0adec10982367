//! Creates, alters, describes, purges and lists queues, and deletes unused ones (`cleanup`).

pub(crate) mod admin;
pub(crate) mod cleanup;
pub(crate) mod info;
pub(crate) mod list;
