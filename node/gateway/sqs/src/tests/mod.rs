//! One node in memory, asked over a socket. What SDKs can send is tested with them, in `tests/sqs`.

mod access;
mod malformed;
mod native;
mod node;
mod restore;
mod sns;
