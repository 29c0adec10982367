//! A node with one worker thread must answer a request during each of its disk reads.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddrV4, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kontiki_client::events::{Append, Read, Selection, new_event};
use kontiki_client::{Client, Options, v1};
use kontiki_it::fixture::{Fixture, TOPIC};
use kontiki_it::process::NodeSpec;
use kontiki_it::slow_disk::SlowDisk;
use kontiki_it::{Cluster, LaunchConfig, Ledger, Writer, WriterOptions, read_all, wait};

/// The block cache is as small as possible, and large rows exceed it with few writes.
const CONFIG: &str = r#"
[server]
worker_threads = 1
[storage]
block_cache_bytes = "1MiB"
[raft]
inline_bytes_max = "8KiB"
"#;
/// The sizes of a body that is stored in its row, and of one in a segment.
const SIZES: [usize; 2] = [1_500, 9_000];
const QUEUE: &str = "jobs";
const STORE: &str = "ledger";
/// A topic whose records are all stored in rows.
const ROWS_TOPIC: &str = "rows";

/// Probes a node during each of its reads.
#[derive(Default)]
struct RuntimeCheck {
    read: Mutex<Vec<PathBuf>>,
    /// The first file during whose read the node did not respond.
    blocked: OnceLock<PathBuf>,
}

impl RuntimeCheck {
    fn start(disk: &SlowDisk, nodes: Vec<NodeSpec>) -> Arc<Self> {
        let check = Arc::new(Self::default());
        let shared = Arc::clone(&check);
        disk.suspend(move |call| {
            let node = nodes.iter().find(|node| call.is_read && call.path.starts_with(&node.data));
            if let Some(node) = node.filter(|_| shared.blocked.get().is_none()) {
                if probe(node.http).is_err() {
                    shared.blocked.get_or_init(|| call.path.clone());
                }
                shared.read.lock().unwrap().push(call.path.clone());
            }
        });
        check
    }

    /// Checks that rows and payloads were read since the last call, and that no read has blocked.
    fn verify(&self, step: &str) {
        assert_eq!(self.blocked.get(), None, "{step}: the runtime waited for a read");
        let read = std::mem::take(&mut *self.read.lock().unwrap());
        for kind in ["sst", "segment"] {
            assert!(
                read.iter().any(|it| it.extension() == Some(kind.as_ref())),
                "{step}: no {kind}"
            );
        }
    }
}

fn probe(address: SocketAddrV4) -> io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(wait::TIMEOUT / 3))?;
    stream.write_all(format!("GET /livez HTTP/1.1\r\nHost: {address}\r\n\r\n").as_bytes())?;
    stream.read_exact(&mut [0])
}

async fn write_messages_and_events(client: &Client) {
    let queue = v1::CreateQueueRequest {
        queue: QUEUE.to_owned(),
        if_not_exists: true,
        ..Default::default()
    };
    client.admin().create_queue(queue).await.unwrap();
    Box::pin(client.events(STORE).create()).await.unwrap();
    for body in SIZES.map(|size| "x".repeat(size)) {
        let append = Append::new().event(new_event("account", "Opened", body.clone()));
        Box::pin(client.events(STORE).append(append)).await.unwrap();
        let messages = vec![v1::OutgoingMessage { body: body.into(), ..Default::default() }];
        let send = v1::SendRequest { queue: QUEUE.to_owned(), messages, ..Default::default() };
        client.admin().send(send).await.unwrap();
    }
}

/// Writes more rows than the block caches of two nodes hold. Whatever background tasks have cached,
/// a step that needs all of these rows must then read files.
async fn write_rows(cluster: &Cluster) {
    cluster.create_topic(ROWS_TOPIC, 1).await;
    let options = WriterOptions {
        batch_records: 1,
        value_bytes: 7_500,
        ..WriterOptions::new(ROWS_TOPIC, 0, 1)
    };
    let mut writer = Writer::start(cluster.addresses(), Arc::new(Ledger::new()), options);
    // Each wait has its own timeout, which a slow host needs.
    for _ in 0..3 {
        writer.wait_for_progress(100).await;
    }
    writer.stop().await;
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn no_runtime_thread_waits_for_a_disk_read(disk: &SlowDisk) {
    let launch = LaunchConfig { config: Some(CONFIG.to_owned()), ..LaunchConfig::default() };
    let mut cluster = Cluster::launch("cold-reads", 3, launch).await;
    let address = cluster.addresses()[0].to_string();
    let client =
        Client::new(Options { retry_timeout_ms: 60_000, ..Options::bootstrap(&[&address]) })
            .unwrap();
    Box::pin(write_messages_and_events(&client)).await;
    cluster.node(3).terminate().await;
    Box::pin(write_rows(&cluster)).await;
    let mut fixture = Fixture::with_cluster(cluster).await;
    let cluster = &mut fixture.cluster;
    // A restart moves all rows to files, and empties the block cache.
    for node in &mut cluster.nodes[..2] {
        node.kill();
        node.start();
    }
    for node in &mut cluster.nodes[..2] {
        node.wait_ready().await;
    }
    let check =
        RuntimeCheck::start(disk, cluster.nodes[..2].iter().map(|it| it.spec.clone()).collect());

    cluster.node(3).start();
    cluster.node(3).wait_ready().await;
    // Node 3 can lead a shard only after it has received all of its entries.
    for topic in [ROWS_TOPIC, TOPIC] {
        let (shard, _) = cluster.leader(topic, 0).await;
        cluster.transfer_leadership(shard, 3).await;
    }
    check.verify("replication");

    cluster.node(3).terminate().await;
    for topic in [ROWS_TOPIC, TOPIC] {
        read_all(&cluster.any_node(), topic, 0).await;
    }
    let page = Box::pin(client.events(STORE).read(Read::new(Selection::all()))).await.unwrap();
    assert_eq!(page.events.len(), SIZES.len());
    let receive = v1::ReceiveRequest {
        queue: QUEUE.to_owned(),
        max_messages: 2,
        wait_ms: 20_000,
        ..Default::default()
    };
    assert_eq!(client.admin().receive(receive).await.unwrap().messages.len(), SIZES.len());
    check.verify("clients");

    disk.delay(Duration::from_millis(2), Duration::from_millis(2));
    fixture.stop_and_verify("a slow disk").await;
}
