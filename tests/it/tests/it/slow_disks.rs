//! Clients of a node whose catalog lease expires briefly, as it does while syncs are slow.

use std::net::SocketAddrV4;
use std::time::Duration;

use kontiki_it::{Cluster, http};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const CATALOG_LEASE: Duration = Duration::from_secs(2);

/// The class and method ids of AMQP methods.
const CONSUME: [u8; 4] = [0, 60, 0, 20];
const CHANNEL_CLOSE: [u8; 4] = [0, 20, 0, 40];

struct AmqpClient(TcpStream);

impl AmqpClient {
    /// Connects and opens channel 1.
    async fn connect(address: SocketAddrV4) -> Self {
        let mut client = Self(TcpStream::connect(address).await.unwrap());
        client.0.write_all(b"AMQP\0\0\x09\x01").await.unwrap();
        client.receive().await;
        let login = b"\0\0\0\0\x05PLAIN\0\0\0\x0c\0guest\0guest\x05en_US";
        client.send(0, [0, 10, 0, 11], login).await;
        let tune = client.receive().await;
        client.send(0, [0, 10, 0, 31], &[&tune[4..10], &[0, 0]].concat()).await;
        client.send(0, [0, 10, 0, 40], b"\x01/\0\0").await;
        client.receive().await;
        client.send(1, [0, 20, 0, 10], b"\0").await;
        assert_eq!(client.receive().await[..4], [0, 20, 0, 11]);
        client
    }

    async fn send(&mut self, channel: u8, method: [u8; 4], arguments: &[u8]) {
        let size = u32::try_from(method.len() + arguments.len()).unwrap().to_be_bytes();
        let frame = [&[1, 0, channel][..], &size, &method, arguments, &[0xce]].concat();
        self.0.write_all(&frame).await.unwrap();
    }

    /// Returns the next method: its ids, followed by its arguments.
    async fn receive(&mut self) -> Vec<u8> {
        self.0.read_exact(&mut [0; 3]).await.unwrap();
        let mut payload = vec![0; self.0.read_u32().await.unwrap() as usize + 1];
        self.0.read_exact(&mut payload).await.unwrap();
        payload
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn amqp_and_management_requests_wait_for_the_catalog_lease() {
    // Without elections, the lease is renewed as soon as the other nodes continue.
    let mut cluster = Cluster::start_stable("lease-wait").await;
    cluster.wait_until_stable(3).await;
    cluster.transfer_leadership(0, 2).await;
    cluster.node(1).wait_ready().await;
    let spec = cluster.node(1).spec.clone();
    let mut client = AmqpClient::connect(spec.amqp).await;

    cluster.nodes[1..].iter().for_each(|node| node.signal(Signal::STOP));
    tokio::time::sleep(CATALOG_LEASE).await;
    // Only a node with a lease can report that a queue does not exist.
    client.send(1, CONSUME, b"\0\0\x07missing\0\0\0\0\0\0").await;
    let resume = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.nodes[1..].iter().for_each(|node| node.signal(Signal::CONT));
    };
    let (response, queues, ()) =
        tokio::join!(client.receive(), http::get(spec.management, "/api/queues"), resume);
    let text = String::from_utf8_lossy(&response);
    assert!(response.starts_with(&CHANNEL_CLOSE) && text.contains("NOT_FOUND"), "{text}");
    assert_eq!(queues.expect("the node responds").0, 200);
}
