//! Runs the workload of schemas and tracking, which has its own crate, on the simulated network.

use rand::Rng as _;

use super::{Context, client};
use crate::clients::schemas::Environment;
use crate::cluster::{CLIENT_PORT, host};

pub(super) async fn run(mut context: Context) {
    let direct = &context.direct;
    let connect = |node| client(&[format!("{}:{CLIENT_PORT}", host(node))], direct.connector());
    let nodes = direct.node_ids().map(connect).collect();
    let environment = Environment {
        seed: context.rng.random(),
        client: context.client,
        nodes,
        recorder: context.recorder,
        trace: context.trace,
        stop: context.stop,
    };
    Box::pin(crate::clients::schemas::run(environment)).await;
}
