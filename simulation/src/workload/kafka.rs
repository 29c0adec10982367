//! Runs the workload of Kafka transactions, which has its own crate, on the simulated network.

use futures_util::FutureExt as _;
use kontiki_kafka_workload::{Environment, Socket};
use rand::Rng as _;

use super::Context;
use crate::cluster::{KAFKA_PORT, host};

pub(super) async fn run(mut context: Context) -> Result<(), String> {
    let connector = context.direct.connector();
    let dial = move |address: String| {
        let connector = connector.clone();
        let connecting = async move {
            connector.stream(&address).await.map(|stream| Box::new(stream) as Box<dyn Socket>)
        };
        connecting.boxed_local()
    };
    let bootstrap = context.direct.node_ids().map(|node| format!("{}:{KAFKA_PORT}", host(node)));
    let environment = Environment {
        seed: context.rng.random(),
        bootstrap: bootstrap.collect(),
        dial: Box::new(dial),
        native: context.client,
        recorder: context.recorder,
        trace: context.trace,
        stop: context.stop,
    };
    Box::pin(kontiki_kafka_workload::run(environment)).await
}
