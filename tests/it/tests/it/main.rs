//! Integration tests: clusters of real processes under real faults. Tests that need special host
//! features are in `../host`.
//!
//! | module | scenario |
//! |---|---|
//! | `records` | producing and fetching without faults |
//! | `queues` | queue operations, and killing nodes while workers run |
//! | `exchanges` | killing a node while messages are published |
//! | `subscriptions` | killing nodes while subscribers read |
//! | `groups` | killing consumers and their coordinator |
//! | `transactions` | units of work under node failures, restart and restore |
//! | `events` | event stores: killing the leader, fetching, backup and restore |
//! | `cqrs` | repositories, projectors, commands and sagas of the Rust client |
//! | `redrives` | killing the leader during a redrive |
//! | `requests` | request/reply with the caller and the worker on different nodes |
//! | `node_failures` | killing, pausing and restarting nodes during writes |
//! | `disk` | lost and corrupt disks |
//! | `catch_up` | replicas that return after the log was purged, or with an empty disk |
//! | `damaged_batches` | record batches without an intact copy |
//! | `damaged_rows` | SST files that are damaged beyond their parity |
//! | `slow_disks` | elections and publishes while syncs are slow |
//! | `slow_links` | a batch that fills the links between nodes for seconds |
//! | `sizes` | empty, 50 kB and maximum-size messages on every path |
//! | `compaction` | compacted topics: node failures, disk space, backup and restore |
//! | `erasure` | deleted values in the files of running nodes |
//! | `schemas` | the registry, converted reads, export and import |
//! | `access` | authentication and authorization |
//! | `limits` | users who exceed their quotas |
//! | `listeners` | clients that connect through different listeners |
//! | `guarantees` | the examples of delivery guarantees in the documentation |
//! | `membership` | adding and removing nodes under load |
//! | `added_shards` | adding shards under load, and restoring the grown cluster |
//! | `partition_moves` | moving partitions and queues to added shards |
//! | `health` | the reports of the last node after two of three are killed |
//! | `halted_shards` | a panic in `apply` on a data shard, the catalog, and one replica |
//! | `self_recovery` | swapped addresses, and too many idle connections |
//! | `invalid_requests` | invalid and malformed requests |
//! | `backups` | backing up to S3 and restoring into a new cluster |
//! | `incremental_backups` | incremental and encrypted backups |
//! | `encryption` | wrong keys, rotation and conversion of encrypted nodes |
//! | `recovery` | backups from the data directories of stopped nodes, and their runbooks |
//! | `command_line` | producing and consuming with the command line |
//! | `transaction_commands` | listing and deciding prepared units with the command line |
//! | `event_commands` | appending, reading and deleting events with the command line |
//! | `tracking` | finding messages with the command line |
//! | `released` | data, flags and settings of earlier releases |
//! | `slow_consumers` | streams that are opened and never read |
//! | `traces` | exporting spans that link to messages |
//!
//! Tests with background writers compare the sent, acknowledged and read records one by one.

// Every function of this crate is part of a test.
#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout, reason = "tests print diagnostics")]

mod access;
mod added_shards;
mod autopilot;
mod backups;
mod catch_up;
mod command_line;
mod compaction;
mod cqrs;
mod damaged_batches;
mod damaged_rows;
mod disk;
mod encryption;
mod erasure;
mod event_commands;
mod events;
mod exchanges;
mod groups;
mod guarantees;
mod halted_shards;
mod health;
mod identity;
mod incremental_backups;
mod inspection;
mod invalid_requests;
mod kafka_link;
mod limits;
mod links;
mod listeners;
mod membership;
mod node_failures;
mod partition_moves;
mod queues;
mod records;
mod recovery;
mod redrives;
mod released;
mod requests;
mod schemas;
mod self_recovery;
mod sizes;
mod slow_consumers;
mod slow_disks;
mod slow_links;
mod subscriptions;
mod traces;
mod tracking;
mod transaction_commands;
mod transactions;
