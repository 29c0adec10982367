//! Transactions: units of work, Kafka transactions, and the task that finishes abandoned ones.

pub mod admin;
pub mod unit;

pub use kontiki_state::transaction::{Decision, ProducerIdentity, State, TransactionId};
