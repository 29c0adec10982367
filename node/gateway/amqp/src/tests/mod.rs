//! One node in memory, and clients that speak frames.

mod bad_input;
mod client;
mod connections;
mod consuming;
mod credentials;
mod deleting;
mod limits;
mod node;
mod publishing;
mod rights;
