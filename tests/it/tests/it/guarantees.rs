//! Runs the Rust examples of `docs/reference/guarantees.md`, and checks that the page shows only
//! tested code. `scripts/examples` runs its Python example.

use std::io;

use bytes::Bytes;
use kontiki_client::{Client, GroupOptions, NewRecord, Options, WorkerOptions, v1};
use kontiki_it::{Cluster, wait};
use tokio::sync::watch;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The body of a message whose processing ends early, as it does in a crash.
const CRASH: &str = "crash";

async fn at_most_once(client: &Client, job: v1::IncomingMessage) -> Result<()> {
    let (queue, receipts) = ("photos".to_owned(), vec![job.receipt]);
    let request = v1::AcknowledgeRequest { queue, receipts, even_if_ended: false };
    let response = client.admin().acknowledge(request).await?;
    // After an error, another consumer may get the message.
    if response.results[0].error.is_none() {
        resize(&job.body)?;
    }
    Ok(())
}

async fn at_least_once(client: &Client, job: v1::IncomingMessage) -> Result<()> {
    resize(&job.body)?;
    let (queue, receipts) = ("photos".to_owned(), vec![job.receipt]);
    let request = v1::AcknowledgeRequest { queue, receipts, even_if_ended: true };
    client.admin().acknowledge(request).await?;
    Ok(())
}

/// Returns whether the order is new.
async fn place_order(client: &Client, order: &str) -> Result<bool> {
    let job = v1::OutgoingMessage { body: order.to_owned().into(), ..Default::default() };
    let mut unit = client.unit();
    unit.produce(NewRecord::new("orders", order.to_owned())).send("shipping", job);
    let outcome = unit.key(format!("shop/{order}")).commit().await?;
    Ok(outcome.duplicate.is_none())
}

async fn ship(client: &Client, stop: watch::Receiver<bool>) -> Result<()> {
    let processor = client.queue_processor("shipping", WorkerOptions::default())?;
    let run = processor.run(stop, |job, mut unit| async move {
        unit.produce(NewRecord::new("shipments", job.body));
        Ok(unit)
    });
    run.await?;
    Ok(())
}

async fn bill(client: &Client, stop: watch::Receiver<bool>) -> Result<()> {
    let processor = client.topic_processor(GroupOptions::new("billing", &["orders"])).await?;
    let run = processor.run(stop, |fetched, mut unit| async move {
        for order in fetched.records {
            unit.produce(NewRecord::new("invoices", order.value.unwrap_or_default()));
        }
        Ok(unit)
    });
    run.await?;
    Ok(())
}

fn resize(photo: &[u8]) -> io::Result<()> {
    if photo == CRASH.as_bytes() { Err(io::Error::other(CRASH)) } else { Ok(()) }
}

/// Creates a queue, and returns a client.
async fn client_with_queue(cluster: &Cluster, queue: &str) -> Client {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let client = Client::new(Options::bootstrap(&addresses)).unwrap();
    let request = v1::CreateQueueRequest { queue: queue.to_owned(), ..Default::default() };
    client.admin().create_queue(request).await.unwrap();
    client
}

/// Returns the number of messages that a queue holds in any state.
async fn depth(client: &Client, queue: &str) -> u64 {
    let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
    let queue = client.admin().describe_queue(request).await.unwrap();
    queue.available + queue.leased + queue.scheduled
}

async fn send_photo(client: &Client, body: &'static str) {
    let message = v1::OutgoingMessage { body: body.into(), ..Default::default() };
    let queue = "photos".to_owned();
    let request = v1::SendRequest { queue, messages: vec![message], ..Default::default() };
    client.admin().send(request).await.unwrap();
}

async fn receive_photo(client: &Client, lease_ms: u64) -> v1::IncomingMessage {
    let queue = "photos".to_owned();
    let request = v1::ReceiveRequest { queue, lease_ms, wait_ms: 10_000, ..Default::default() };
    client.admin().receive(request).await.unwrap().messages.remove(0)
}

/// Returns the values in a topic's only partition, sorted.
async fn values(client: &Client, topic: &str) -> Vec<Bytes> {
    let partitions = vec![v1::FetchPartition { topic: topic.to_owned(), ..Default::default() }];
    let request = v1::FetchRequest { partitions, ..Default::default() };
    let fetched = client.admin().fetch(request).await.unwrap().partitions.remove(0);
    let mut values: Vec<Bytes> = fetched.records.into_iter().filter_map(|it| it.value).collect();
    values.sort();
    values
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_loses_a_message_only_if_it_was_acknowledged_first() {
    let cluster = Cluster::start_stable("guarantees-crash").await;
    let client = client_with_queue(&cluster, "photos").await;

    send_photo(&client, CRASH).await;
    let job = receive_photo(&client, 60_000).await;
    assert_eq!(at_most_once(&client, job).await.unwrap_err().to_string(), CRASH);
    assert_eq!(depth(&client, "photos").await, 0);

    send_photo(&client, CRASH).await;
    let first = receive_photo(&client, 100).await;
    assert_eq!(at_least_once(&client, first.clone()).await.unwrap_err().to_string(), CRASH);
    let second = receive_photo(&client, 60_000).await;
    assert_eq!(second.message_id, first.message_id);
    // The first lease has ended, so `resize` must not run.
    at_most_once(&client, first).await.unwrap();
    at_least_once(&client, v1::IncomingMessage { body: "photo".into(), ..second }).await.unwrap();
    assert_eq!(depth(&client, "photos").await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_that_is_placed_twice_is_shipped_and_billed_once() {
    let cluster = Cluster::start_stable("guarantees-orders").await;
    let client = &client_with_queue(&cluster, "shipping").await;
    for topic in ["orders", "shipments", "invoices"] {
        cluster.create_topic(topic, 1).await;
    }
    let mut placed = Vec::new();
    // The second round restarts both loops, which must not process the first order again.
    for order in ["17", "18"] {
        assert!(place_order(client, order).await.unwrap());
        assert!(!place_order(client, "17").await.unwrap());
        placed.push(Bytes::from(order));
        let (stop, stopped) = watch::channel(false);
        let placed = &placed;
        let wait_and_stop = async {
            for topic in ["shipments", "invoices"] {
                wait::until(topic, || async move {
                    let found = values(client, topic).await;
                    if found == *placed { Ok(()) } else { Err(format!("{found:?}")) }
                })
                .await;
            }
            stop.send_replace(true);
            Result::Ok(())
        };
        let (shipping, billing) = (ship(client, stopped.clone()), bill(client, stopped));
        tokio::try_join!(Box::pin(shipping), Box::pin(billing), Box::pin(wait_and_stop)).unwrap();
    }
    for topic in ["orders", "shipments", "invoices"] {
        assert_eq!(values(client, topic).await, placed, "{topic}");
    }
    assert_eq!(depth(client, "shipping").await, 0);
}

#[test]
fn the_page_shows_the_tested_code() {
    let page = include_str!("../../../../docs/reference/guarantees.md");
    let python = include_str!("../../../../docs/clients/python/two_phase.py");
    for (language, source) in [("rust", include_str!("guarantees.rs")), ("python", python)] {
        let fence = format!("\n```{language}\n");
        let blocks: Vec<&str> = page.split(fence.as_str()).skip(1).collect();
        assert!(!blocks.is_empty(), "the page has no {language} example");
        for block in blocks {
            let (code, _) = block.split_once("\n```").unwrap();
            assert!(source.contains(code), "this example differs from its source:\n{code}");
        }
    }
}
