//! Runs the workload of Kafka transactions, which has its own crate, on the simulated network.

use std::time::Duration;

use futures_util::FutureExt as _;
use rand::Rng as _;

use super::{Context, RestorePhase};
use crate::clients::kafka::{Environment, Socket};
use crate::cluster::{KAFKA_PORT, host};

/// The distance between the transaction numbers of the Kafka clients of one run.
const NUMBERS_PER_CLIENT: u64 = 1_000_000;
/// Shorter than the time for which the nodes are down when the cluster is replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn run(context: Context) -> Result<(), String> {
    let first_number = if context.is_restarted { NUMBERS_PER_CLIENT } else { 0 };
    let has_steady_writer = context.has_scenario;
    let environment = environment(context, first_number);
    Box::pin(crate::clients::kafka::run(environment, has_steady_writer)).await
}

pub(super) async fn outlive_restore(context: Context) {
    let restore = context.restore.clone();
    let environment = environment(context, 2 * NUMBERS_PER_CLIENT);
    let backed_up = restore.wait_for(RestorePhase::BackedUp, POLL_INTERVAL);
    let restored = restore.wait_for(RestorePhase::Restored, POLL_INTERVAL);
    Box::pin(crate::clients::kafka::outlive_restore(environment, backed_up, restored)).await;
}

fn environment(mut context: Context, first_number: u64) -> Environment {
    let connector = context.direct.connector();
    let dial = move |address: String| {
        let connector = connector.clone();
        let connecting = async move {
            connector.stream(&address).await.map(|stream| Box::new(stream) as Box<dyn Socket>)
        };
        connecting.boxed_local()
    };
    let bootstrap = context.direct.node_ids().map(|node| format!("{}:{KAFKA_PORT}", host(node)));
    Environment {
        seed: context.rng.random(),
        first_number,
        bootstrap: bootstrap.collect(),
        dial: Box::new(dial),
        native: context.client,
        recorder: context.recorder,
        trace: context.trace,
        stop: context.stop,
    }
}
