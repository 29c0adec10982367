//! Protocol tests against an in-memory node, over sockets.

mod acls;
mod admin;
mod auto_creation;
mod basics;
mod configs;
mod dynamic_configs;
mod group_members;
mod groups;
mod logins;
mod node;
mod quotas;
mod records;
mod scram;
mod sizes;
mod transactions;
