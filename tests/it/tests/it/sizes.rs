//! Tests the main paths with empty, 50 kB and very large messages, so that a limit that counts only
//! items is exceeded in bytes.

use std::path::Path;

use bytes::Bytes;
use futures_util::future::join_all;
use kontiki_client::events::{Append, Read, Selection, new_event};
use kontiki_client::{Client, Options, v1};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Api, Cluster, LaunchConfig};

use crate::command_line::{expect_success, kontiki};

/// With one shard, a node follows all partitions, and a backup reads all their batches in a row.
const CONFIG: &str = "[cluster]\nshards = 1\n\
    [raft]\nelection_timeout_ms_min = 2000\nelection_timeout_ms_max = 2200\n";
/// The limit of an AMQP queue.
const MESSAGE_BYTES_MAX: &str = "17825792";

/// The messages of one size, which have their own topic, queues and store.
struct Case {
    bytes: usize,
    count: usize,
    /// The number of messages in one write.
    batch: usize,
}

const CASES: [Case; 3] = [
    Case { bytes: 0, count: 1_500, batch: 500 },
    Case { bytes: 50_000, count: 300, batch: 100 },
    // The largest AMQP message. The stored copies together exceed the limit of a gRPC message.
    Case { bytes: 16 << 20, count: 2, batch: 1 },
];

fn client(cluster: &Cluster) -> Client {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    Client::new(Options::bootstrap(&addresses)).unwrap()
}

impl Case {
    fn name(&self, kind: &str) -> String {
        format!("{kind}-{}", self.bytes)
    }

    fn bodies(&self) -> Vec<Bytes> {
        (0..self.count).map(|number| vec![number.to_le_bytes()[0]; self.bytes].into()).collect()
    }

    fn check(&self, kind: &str, bodies: &[Bytes]) {
        // `assert_eq!` would print the bodies.
        assert!(bodies == self.bodies(), "{} has {} messages", self.name(kind), bodies.len());
    }

    /// Creates a topic, a feed from it to a queue with a dead-letter queue, and a store.
    async fn create(&self, client: &Client) {
        let (admin, topic) = (client.admin(), self.name("topic"));
        let limit = || ("message_bytes_max".to_owned(), MESSAGE_BYTES_MAX.to_owned());
        let mut create = v1::CreateTopicRequest { topic, partitions: 1, ..Default::default() };
        create.settings.extend([limit()]);
        admin.create_topic(create).await.unwrap();
        for (kind, dead_letter) in [("dead", None), ("jobs", Some(self.name("dead")))] {
            let dead_letter = dead_letter.map(|name| ("dead_letter".to_owned(), name));
            let (queue, settings) = (self.name(kind), dead_letter.into_iter().chain([limit()]));
            let settings = settings.collect();
            let create = v1::CreateQueueRequest { queue, settings, ..Default::default() };
            admin.create_queue(create).await.unwrap();
        }
        let (subscription, pattern) = (self.name("feed"), self.name("topic"));
        let from = Some(v1::StartAt { at: Some(v1::start_at::At::Earliest(true)) });
        let feed = v1::CreateFeedRequest {
            subscription: Some(v1::CreateSubscriptionRequest {
                subscription,
                pattern,
                from,
                ..Default::default()
            }),
            queue: self.name("jobs"),
            ..Default::default()
        };
        admin.create_feed(feed).await.unwrap();
        Box::pin(client.events(&self.name("store")).create()).await.unwrap();
        let (topic, set) = (self.name("store"), [limit()].into());
        admin
            .alter_topic(v1::AlterTopicRequest { topic, set, ..Default::default() })
            .await
            .unwrap();
    }

    async fn write(&self, api: &Api, client: &Client) {
        let store = client.events(&self.name("store"));
        for bodies in self.bodies().chunks(self.batch) {
            let record =
                |body: &Bytes| v1::Record { value: Some(body.clone()), ..Default::default() };
            let set = v1::RecordSet {
                records: bodies.iter().map(record).collect(),
                ..Default::default()
            };
            let data = Some(v1::partition_records::Data::Records(set));
            let records = v1::PartitionRecords { topic: self.name("topic"), partition: 0, data };
            api.produce(records).await.unwrap();
            let events = bodies.iter().map(|body| new_event("scans", "Scanned", body.clone()));
            Box::pin(store.append(Append::new().events(events))).await.unwrap();
        }
    }

    async fn check_topic_and_store(&self, api: &Api, client: &Client) {
        let mut bodies = Vec::new();
        while bodies.len() < self.count {
            let fetched = api.fetch(&self.name("topic"), 0, bodies.len() as u64, 0).await.unwrap();
            assert!(!fetched.records.is_empty(), "{} ends early", self.name("topic"));
            bodies.extend(fetched.records.into_iter().map(|record| record.value.unwrap()));
        }
        self.check("topic", &bodies);
        let store = client.events(&self.name("store"));
        let (mut pages, mut bodies) = (store.pages(Read::new(Selection::stream("scans"))), vec![]);
        while let Some(page) = Box::pin(pages.next()).await.unwrap() {
            bodies.extend(page.events.into_iter().map(|event| event.data));
        }
        self.check("store", &bodies);
    }

    /// Receives and checks all messages of the queue, and returns their receipts.
    async fn receive(&self, api: &Api) -> Vec<String> {
        let (mut bodies, mut receipts) = (Vec::new(), Vec::new());
        while bodies.len() < self.count {
            let request = v1::ReceiveRequest {
                queue: self.name("jobs"),
                max_messages: 1_000,
                lease_ms: 600_000,
                wait_ms: 50_000,
                ..Default::default()
            };
            let messages = api.queues().receive(request).await.unwrap().into_inner().messages;
            assert!(!messages.is_empty(), "{} ends at {}", self.name("jobs"), bodies.len());
            for message in messages {
                bodies.push(message.body);
                receipts.push(message.receipt);
            }
        }
        // A receive returns the leased messages that do not fit, so the next one can overtake them.
        let mut expected = self.bodies();
        expected.sort();
        bodies.sort();
        assert!(bodies == expected, "{} has other messages", self.name("jobs"));
        receipts
    }

    /// Receives the feed's messages, dead-letters them, and redrives them.
    async fn circulate(&self, api: &Api, client: &Client) {
        for receipts in self.receive(api).await.chunks(1_000) {
            let (queue, receipts) = (self.name("jobs"), receipts.to_vec());
            let request = v1::RejectRequest { queue, receipts, ..Default::default() };
            api.queues().reject(request).await.unwrap();
        }
        self.wait_until_full(client, "dead").await;
        let redrive = v1::RedriveRequest { queue: self.name("dead"), ..Default::default() };
        client.admin().start_redrive(redrive).await.unwrap();
        self.wait_until_full(client, "jobs").await;
    }

    async fn wait_until_full(&self, client: &Client, kind: &str) {
        kontiki_it::wait::until("all messages to arrive", || async {
            let request = v1::DescribeQueueRequest { queue: self.name(kind) };
            let queue = client.admin().describe_queue(request).await.unwrap();
            if queue.available == self.count as u64 { Ok(()) } else { Err(format!("{queue:?}")) }
        })
        .await;
    }
}

async fn launch(name: &str, nodes: u32) -> Cluster {
    let config = Some(CONFIG.to_owned());
    Cluster::launch(name, nodes, LaunchConfig { config, ..LaunchConfig::default() }).await
}

/// Runs a `kontiki backup` command through the node of `api`.
fn backup(cluster: &Cluster, api: &Api, subcommand: &str, directory: &Path) {
    let mut command = kontiki(cluster, &["backup", subcommand]);
    command.arg(directory).env("KONTIKI_BOOTSTRAP", api.address.to_string());
    expect_success(&command.output().unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_every_size_pass_all_paths_and_a_restore() {
    let scratch = ScratchDir::new("sizes-backups");
    let directory = scratch.path().join("backups");
    let mut cluster = launch("sizes", 3).await;
    let source = client(&cluster);
    join_all(CASES.iter().map(|case| Box::pin(case.create(&source)))).await;
    let (_, leader) = cluster.leader(&CASES[0].name("topic"), 0).await;
    let follower = cluster.api(leader % 3 + 1);
    for case in &CASES {
        Box::pin(case.write(&follower, &source)).await;
        Box::pin(case.check_topic_and_store(&follower, &source)).await;
        Box::pin(case.circulate(&follower, &source)).await;
    }
    backup(&cluster, &follower, "create", &directory);
    backup(&cluster, &follower, "verify", &directory);
    drop(cluster);

    let mut cluster = launch("sizes-restored", 1).await;
    let (api, restored) = (cluster.api(1), client(&cluster));
    backup(&cluster, &api, "restore", &directory);
    for case in &CASES {
        Box::pin(case.check_topic_and_store(&api, &restored)).await;
        Box::pin(case.receive(&api)).await;
    }
}
