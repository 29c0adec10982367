//! Tests of the writes that a channel makes without the connection's task.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::{AsyncReadExt as _, DuplexStream, duplex};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::node::TestNode;
use crate::output::{HeartbeatSchedule, Output, Writer};
use crate::wire::encode::Frames;

const INTERVAL: Duration = Duration::from_secs(10);
const HEARTBEAT: [u8; 8] = [8, 0, 0, 0, 0, 0, 0, 0xCE];

/// Returns the client's end, and the node's end of a socket that buffers 8 bytes.
fn socket() -> (DuplexStream, Arc<Mutex<Writer>>) {
    let (client, server) = duplex(8);
    let writer: Writer = Box::new(server);
    (client, Arc::new(Mutex::new(writer)))
}

fn heartbeats() -> HeartbeatSchedule {
    HeartbeatSchedule { interval: INTERVAL, epoch: Instant::now() }
}

fn send(output: &Output, bytes: &[u8]) {
    let mut frames = Frames::new(1);
    frames.bytes.extend_from_slice(bytes);
    output.respond(frames);
    output.flush();
}

async fn read(client: &mut DuplexStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    timeout(INTERVAL * 2, client.read_exact(&mut bytes)).await.unwrap().unwrap();
    bytes
}

#[tokio::test(start_paused = true)]
async fn a_channel_writes_what_the_socket_takes_and_the_connection_the_rest() {
    let node = TestNode::start().await;
    let (output, (mut client, socket)) = (Output::new(&node.0.broker.memory()), socket());
    let mut run = pin!(output.run(&socket, heartbeats()));
    assert!(run.as_mut().now_or_never().is_none());
    for bytes in [&b"abc"[..], b"defghijk", b"lm"] {
        send(&output, bytes);
    }
    assert_eq!(read(&mut client, 8).await, b"abcdefgh");
    output.close();
    let (ended, rest) = tokio::join!(run, read(&mut client, 5));
    ended.unwrap();
    assert_eq!(rest, b"ijklm");
    assert_eq!(output.responses.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_writes_of_a_channel_postpone_heartbeats() {
    let node = TestNode::start().await;
    let (output, (mut client, socket)) = (Output::new(&node.0.broker.memory()), socket());
    let busy_then_idle = async {
        for _ in 0..5 {
            assert!(timeout(INTERVAL * 3 / 4, client.read_u8()).await.is_err());
            send(&output, b"a");
            assert_eq!(read(&mut client, 1).await, b"a");
        }
        for _ in 0..2 {
            assert_eq!(timeout(INTERVAL * 5 / 4, read(&mut client, 8)).await.unwrap(), HEARTBEAT);
        }
        output.close();
    };
    tokio::join!(output.run(&socket, heartbeats()), busy_then_idle).0.unwrap();
}
