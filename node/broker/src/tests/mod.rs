//! Broker tests. Most use a single in-memory node without a network; tests of behavior between
//! nodes use a cluster of three.
//!
//! Tests of one node run on tokio's paused clock, so their timeouts don't depend on the machine's
//! speed. That clock advances only while all tasks are idle: a polling loop has to sleep.

mod abandoned;
mod activity;
mod aliases;
mod audit;
mod background;
mod backups;
mod batching;
mod between_exchanges;
mod browse;
mod cc_keys;
mod clock_steps;
mod cluster;
mod compaction;
mod connections;
mod consumers;
mod credentials;
mod draining;
mod durability;
mod eras;
mod event_store_refusals;
mod events_append;
mod events_read;
mod events_read_cleanup;
mod events_read_polls;
mod events_rights;
mod exchanges;
mod failover;
mod failures;
mod feeds;
mod full_disk;
mod groups;
mod health;
mod history;
mod idle;
mod inspection;
mod isolation;
mod logins;
mod lookups;
mod metrics;
mod names;
mod node;
mod parking;
mod pending_offsets;
mod publishing;
mod rabbitmq;
mod reading;
mod receiving;
mod redrives;
mod requests;
mod routes;
mod row_cleanup;
mod schemas;
mod sqs_amqp;
mod stale_catalog;
mod subscribing;
mod traces;
mod tracking;
mod transactions;
mod transfers;
mod unit_writes;
mod unknown_level;
mod validation;
