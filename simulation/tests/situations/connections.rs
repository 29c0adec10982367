//! Connections to one node, which neither retry nor send gRPC keepalives.

use anyhow::Result;
use kontiki_simulation::cluster::{AMQP_PORT, CLIENT_PORT, Connector, host};
use kontiki_simulation::trace::Trace;
use kontiki_simulation::workload::AmqpChannel;
use tonic::transport::{Channel, Endpoint};

fn connector() -> Connector {
    Connector::new("client", Trace::default())
}

pub async fn grpc(node: u32) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}:{CLIENT_PORT}", host(node)))?;
    let connector = connector();
    Ok(Box::pin(connector.connect_channel(&endpoint)).await?)
}

pub async fn amqp(node: u32) -> Result<AmqpChannel> {
    let stream = connector().stream(&format!("{}:{AMQP_PORT}", host(node))).await?;
    Ok(Box::pin(AmqpChannel::log_in(stream, node)).await?)
}
