//! Gateway tests, with an in-memory node and frame-level clients.

mod bad_input;
mod binary_values;
mod client;
mod connections;
mod consuming;
mod credentials;
mod dead_letters;
mod deleting;
mod dispatch;
mod limits;
mod node;
mod output;
mod permissions;
mod publishing;
mod read_ahead;
mod reconnects;
mod retries;
mod tracking;
mod transactions;
mod validation;
