//! Runs the workload of an event store, which has its own crate, on the simulated network.

use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::{Context, client};
use crate::clients::events::Environment;
use crate::cluster::{CLIENT_PORT, host};

pub(super) async fn run(mut context: Context) {
    let addresses = context.direct.node_ids().map(|node| format!("{}:{CLIENT_PORT}", host(node)));
    let mut addresses: Vec<String> = addresses.collect();
    addresses.shuffle(&mut context.rng);
    let environment = Environment {
        seed: context.rng.random(),
        clients: vec![context.client, client(&addresses, context.direct.connector())],
        recorder: context.recorder,
        trace: context.trace,
        stop: context.stop,
    };
    Box::pin(crate::clients::events::run(environment)).await;
}
