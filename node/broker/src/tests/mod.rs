//! Broker tests. Most use a single in-memory node without a network; tests of behavior between
//! nodes use a cluster of three.
//!
//! Tests of one node run on tokio's paused clock, so their timeouts don't depend on the machine's
//! speed. That clock advances only while all tasks are idle: a polling loop has to sleep.

mod abandoned;
mod activity;
mod audit;
mod background;
mod backups;
mod between_exchanges;
mod clock_steps;
mod cluster;
mod consumers;
mod credentials;
mod draining;
mod durability;
mod eras;
mod exchanges;
mod failures;
mod figures;
mod foreign;
mod forgetting;
mod full_disk;
mod further_keys;
mod grouping;
mod health;
mod idle;
mod logins;
mod moves;
mod names;
mod node;
mod parking;
mod pooled;
mod publishing;
mod reading;
mod receiving;
mod redrives;
mod requests;
mod routes;
mod silence;
mod stale_catalog;
mod subscribing;
