//! Clusters of real processes under real faults. Those that a host may be unable to run
//! are in `../host`.
//!
//! | module | what it does to a cluster |
//! |---|---|
//! | `records` | nothing at all: what well-behaved clients see |
//! | `queues` | nothing, and then kills its nodes while workers work |
//! | `exchanges` | kills a node while messages are published |
//! | `subscriptions` | kills its nodes while subscribers read |
//! | `groups` | kills consumers, and the node that coordinates them |
//! | `redrives` | kills the nodes that move messages |
//! | `requests` | nothing: who asks and who replies are on different nodes |
//! | `survive` | kills, stops and restarts its nodes while it is written to |
//! | `disk` | loses and damages the disks of its nodes |
//! | `access` | nothing: it is asked by those who may, and by those who may not |
//! | `limits` | wants more of it than one user may have |
//! | `listeners` | nothing: its clients come by two addresses |
//! | `manual` | nothing: it runs the commands of the manual |
//! | `membership` | adds and removes nodes under load |
//! | `health` | kills two of three nodes, and reads what the last one says |
//! | `healing` | swaps the addresses of its nodes, and uses up their connections |
//! | `strangers` | sends what a client must not send |
//! | `backups` | copies it into a store, and another one is what it was |
//! | `command_line` | a file through it with the binary's own commands |
//! | `released` | gives it what earlier releases stored |
//! | `crowd` | opens streams, and reads nothing |
//!
//! Every one that writes counts the records that it sent, got acknowledged and read, and compares
//! them one by one.

// Every function of this crate is part of a test.
#![allow(clippy::unwrap_used)]

mod access;
mod backups;
mod command_line;
mod crowd;
mod disk;
mod exchanges;
mod groups;
mod healing;
mod health;
mod identity;
mod limits;
mod listeners;
mod manual;
mod membership;
mod queues;
mod records;
mod redrives;
mod released;
mod requests;
mod strangers;
mod subscriptions;
mod survive;
