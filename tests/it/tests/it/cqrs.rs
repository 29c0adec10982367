//! Tests the Rust client's event store handle, and the `kontiki-cqrs` crate on top of it.

mod account;
mod commands;
mod projectors;
mod repository;
mod sagas;
mod store;
