//! Idle connections do not disturb other clients.

use kontiki_it::fixture::Fixture;
use kontiki_it::wait;
use tokio::net::TcpStream;

/// Number of connections to one node.
const CONNECTIONS: usize = 10_000;
/// Minimum open file limit for the test. The test process and the node, which inherits the limit,
/// each need one descriptor per connection.
pub const OPEN_FILES_MIN: u64 = CONNECTIONS as u64 + 2_000;

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn ten_thousand_idle_connections() {
    let mut fixture = Fixture::start("idle").await;
    let leader = fixture.leader().await;
    let node = fixture.cluster.node(leader);
    let before = node.resident_bytes();
    let mut connections = Vec::with_capacity(CONNECTIONS);
    for _ in 0..CONNECTIONS {
        // An overloaded node may close connections, but it must keep responding.
        let connected = TcpStream::connect(node.spec.client);
        let connected = tokio::time::timeout(wait::TIMEOUT, connected).await;
        connections
            .push(connected.expect("connecting does not time out").expect("the node is listening"));
    }
    let after = node.resident_bytes();
    node.wait_ready().await;
    fixture.wait_for_progress().await;
    fixture.wait_for_progress().await;
    let kib = after.saturating_sub(before) / 1024 / connections.len() as u64;
    println!("{} idle connections, {kib} KiB of memory each", connections.len());
    drop(connections);
    fixture.stop_and_verify("idle connections").await;
}
