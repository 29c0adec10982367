//! The simulation's workload of Kafka transactions. It records a history and leaves judging it to
//! `kontiki-checks`. The caller supplies the network, so this module does not depend on turmoil.
//!
//! | module | contents |
//! |---|---|
//! | `actor` | the environment, random choices and history of each concurrent client |
//! | `client` | the wire client: connections, routing and retries |
//! | `producer` | a transactional producer, in both protocol variants |
//! | `consumer` | `read_committed` fetches and stable offset fetches |
//! | `record` | the encoding of the workload's records |
//! | `topics` | creates the topics |
//! | `writer`, `pipeline`, `reader` | the clients that run during faults |
//! | `share` | the members of a share group |
//! | `outliving` | producers that keep running during a restore |
//! | `verify` | the final reads, after the faults have ended |

mod actor;
mod client;
mod consumer;
mod outliving;
mod pipeline;
mod producer;
mod reader;
mod record;
mod share;
mod topics;
mod verify;
mod writer;

use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_checks::history::kafka::OUTPUTS;

use self::actor::Actor;
pub use self::actor::{Dial, Environment, Socket};
pub use self::client::{decode, encode, read_frame, text};
pub use self::outliving::outlive_restore;
use self::producer::Variant;

/// Runs all clients of the workload until they are stopped, then reads their topics. A run can have
/// only one such workload at a time, because the topic names are fixed. `has_steady_writer` adds a
/// writer whose commits show whether the cluster is available.
///
/// # Errors
/// Fails if the topics cannot be created, or if no transaction succeeds after the faults.
///
/// # Panics
/// Panics if a node sends a malformed response.
pub async fn run(environment: Environment, has_steady_writer: bool) -> Result<(), String> {
    let mut actor = Actor::root(environment);
    Box::pin(topics::create(&mut actor)).await?;
    let [same_id, new_id] = OUTPUTS;
    let clients = [
        writer::run(actor.child(1), Variant::Explicit).boxed_local(),
        writer::run(actor.child(2), Variant::Implicit).boxed_local(),
        pipeline::run_with_same_id(actor.child(3), same_id).boxed_local(),
        pipeline::run_with_new_ids(actor.child(4), new_id).boxed_local(),
        reader::run_kafka(actor.child(5)).boxed_local(),
        reader::run_native(actor.child(6)).boxed_local(),
        share::run(actor.child(8)).boxed_local(),
        share::run(actor.child(9)).boxed_local(),
    ];
    let mut clients = FuturesUnordered::from_iter(clients);
    if has_steady_writer {
        clients.push(writer::run_steady(actor.child(7)).boxed_local());
    }
    while clients.next().await.is_some() {}
    Box::pin(verify::run(actor)).await
}
