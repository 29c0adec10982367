//! Measures the latency of sending, receiving and deleting a message in sequence. One sample covers
//! all three calls.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use kontiki_client::{Client, v1};
use serde_json::{Value, json};

use super::client::SqsClient;
use super::{QUEUE, addresses};
use crate::BenchArgs;
use crate::cluster::Cluster;
use crate::produce::random_bytes;
use crate::report::Report;
use crate::stats::Latencies;

/// Number of times that the benchmark alternates between protocols, so that a temporary slowdown of
/// the machine affects all of them.
const TURNS: u64 = 10;

enum Protocol {
    Grpc(Client),
    Sqs(SqsClient),
}

#[derive(Default)]
struct Measurement {
    latencies: Latencies,
    elapsed: Duration,
    cpu_s: f64,
}

pub async fn run(
    args: &BenchArgs,
    cluster: &Cluster,
    rounds: u64,
    batch: u32,
) -> anyhow::Result<Vec<Report>> {
    let letter = |byte: &u8| char::from(b'a' + byte % 26);
    let body: String = random_bytes(args.record_bytes).iter().map(letter).collect();
    let mut clients = vec![("gRPC", Protocol::Grpc(cluster.client()?), Measurement::default())];
    for (address, name) in addresses(cluster).await?.iter().zip(["SQS", "SQS, forwarded"]) {
        clients.push((
            name,
            Protocol::Sqs(SqsClient::connect(address).await?),
            Measurement::default(),
        ));
    }
    let per_turn = rounds.div_ceil(TURNS);
    for _ in 0..TURNS {
        for (_, protocol, measurement) in &mut clients {
            let before = cluster.cost();
            for _ in 0..per_turn {
                let started = Instant::now();
                match protocol {
                    Protocol::Grpc(client) => grpc_round(client, &body, batch).await?,
                    Protocol::Sqs(sqs) if batch == 1 => sqs_round(sqs, &body).await?,
                    Protocol::Sqs(sqs) => sqs_batch_round(sqs, &body, batch).await?,
                }
                measurement.latencies.record(started.elapsed());
                measurement.elapsed += started.elapsed();
            }
            measurement.cpu_s += cluster.cost().since(before).cpu_s;
        }
    }
    let messages = TURNS * per_turn * u64::from(batch);
    let grpc_cpu_s = clients[0].2.cpu_s;
    let report = |(name, _, measurement): (&str, Protocol, Measurement)| {
        let name = format!("{name}: send, receive, delete");
        let mut report = Report::new(name, args.nodes, args.record_bytes);
        report.in_flight = Some(batch as usize);
        report.set_throughput(messages, measurement.elapsed.as_secs_f64());
        report.set_latencies(&measurement.latencies);
        report.cluster_cpu_s_per_million = Some(measurement.cpu_s * 1e6 / messages as f64);
        report.cpu_of_grpc = (grpc_cpu_s > 0.0).then(|| measurement.cpu_s / grpc_cpu_s);
        report
    };
    Ok(clients.into_iter().map(report).collect())
}

async fn grpc_round(client: &Client, body: &str, batch: u32) -> anyhow::Result<()> {
    let (admin, queue) = (client.admin(), || QUEUE.to_owned());
    let message = v1::OutgoingMessage { body: body.to_owned().into(), ..Default::default() };
    let messages = vec![message; batch as usize];
    admin.send(v1::SendRequest { queue: queue(), messages, ..Default::default() }).await?;
    let request = v1::ReceiveRequest { queue: queue(), max_messages: batch, ..Default::default() };
    let messages = admin.receive(request).await?.messages;
    ensure!(messages.len() == batch as usize, "received {} of {batch} messages", messages.len());
    let receipts = messages.into_iter().map(|message| message.receipt).collect();
    let request = v1::AcknowledgeRequest { queue: queue(), receipts, even_if_ended: false };
    let results = admin.acknowledge(request).await?.results;
    ensure!(
        results.iter().all(|result| result.error.is_none()),
        "failed to acknowledge messages: {results:?}"
    );
    Ok(())
}

async fn sqs_round(sqs: &mut SqsClient, body: &str) -> anyhow::Result<()> {
    sqs.call("SendMessage", json!({"QueueUrl": QUEUE, "MessageBody": body})).await?;
    let received = sqs.call("ReceiveMessage", json!({"QueueUrl": QUEUE})).await?;
    let handle =
        received["Messages"][0]["ReceiptHandle"].as_str().context("no message received")?;
    sqs.call("DeleteMessage", json!({"QueueUrl": QUEUE, "ReceiptHandle": handle})).await?;
    Ok(())
}

async fn sqs_batch_round(sqs: &mut SqsClient, body: &str, batch: u32) -> anyhow::Result<()> {
    let entries = |entry: &dyn Fn(usize) -> Value| {
        let all: Value = (0..batch as usize).map(entry).collect();
        json!({"QueueUrl": QUEUE, "Entries": all})
    };
    let sends = entries(&|at| json!({"Id": at.to_string(), "MessageBody": body}));
    sqs.call("SendMessageBatch", sends).await?;
    let receive = json!({"QueueUrl": QUEUE, "MaxNumberOfMessages": batch});
    let received = sqs.call("ReceiveMessage", receive).await?;
    // If fewer messages were received than sent, the missing receipt handles are null, and deleting
    // them fails.
    let handle = |at: usize| &received["Messages"][at]["ReceiptHandle"];
    let deletes = entries(&|at| json!({"Id": at.to_string(), "ReceiptHandle": handle(at)}));
    sqs.call("DeleteMessageBatch", deletes).await?;
    Ok(())
}
