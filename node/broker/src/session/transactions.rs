//! Units of work and Kafka transactions.
//!
//! | module | requests |
//! |---|---|
//! | `units` | commit or prepare a unit of work |
//! | `kafka` | the requests of Kafka's transactional producers |
//! | `admin` | decide, describe and list transactions, keys and transactional ids |
//!
//! Access rules name a transaction by its idempotency key or transactional id.

mod admin;
mod kafka;
mod units;
