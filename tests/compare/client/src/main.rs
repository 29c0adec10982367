//! The load generator of `scripts/compare`. Each run performs one workload on one topic or queue.
//!
//! ```text
//! kontiki-compare kafka|amqp|nats HOST:PORT,... NAME WORKLOAD [KEY=VALUE]...
//! ```
//!
//! * `load`: the parameters, messages and measurements that all protocols share
//! * `kafka`: workloads for topics, with librdkafka
//! * `queue`: workloads for queues, with `amqp` (lapin) or `nats` (async-nats)

mod amqp;
mod kafka;
mod load;
mod nats;
mod queue;

use anyhow::{Result, bail};

use crate::load::Load;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [protocol, addresses, name, workload, parameters @ ..] = words.as_slice() else {
        bail!("usage: kontiki-compare kafka|amqp|nats HOST:PORT,... NAME WORKLOAD [KEY=VALUE]...");
    };
    let load = Load::parse(parameters)?;
    match protocol.as_str() {
        "kafka" => kafka::run(addresses, name, workload, &load).await,
        "amqp" => queue::run(amqp::Amqp::open(addresses, name).await?, workload, &load).await,
        "nats" => queue::run(nats::Nats::open(addresses, name).await?, workload, &load).await,
        _ => bail!("unknown protocol {protocol}: use kafka, amqp or nats"),
    }
}
