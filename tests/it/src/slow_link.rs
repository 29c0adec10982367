//! A relay in front of a node's peer port, with a limited bandwidth and a delay.

use std::io;
use std::net::SocketAddrV4;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use crate::ports;

/// Connections take turns of this length. It is well above the resolution of timers.
const TURN: Duration = Duration::from_millis(10);
/// Maximum number of a connection's packets that wait for their delay.
const PACKETS_MAX: usize = 1_024;

/// The speed of each direction of a link.
#[derive(Debug, Clone, Copy)]
pub struct LinkSpeed {
    /// The bandwidth of all connections together.
    pub bytes_per_second: u32,
    /// The one-way latency.
    pub delay: Duration,
}

/// A running relay. Dropping it closes its connections.
#[derive(Debug)]
pub struct SlowLink {
    /// The address to use instead of the target's.
    pub address: SocketAddrV4,
    task: JoinHandle<()>,
}

impl SlowLink {
    /// Starts forwarding connections to `target`.
    ///
    /// # Panics
    /// Panics if no port is free.
    pub async fn start(target: SocketAddrV4, speed: LinkSpeed) -> Self {
        let address = ports::free().expect("a port is free");
        let listener = TcpListener::bind(address).await.expect("the port is reserved");
        let direction = || Direction { speed, busy_until: Mutex::new(Instant::now()) };
        let link = Arc::new([direction(), direction()]);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                connections.spawn(relay(near, target, Arc::clone(&link)));
            }
        });
        Self { address, task }
    }
}

impl Drop for SlowLink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn relay(mut near: TcpStream, to: SocketAddrV4, link: Arc<[Direction; 2]>) -> io::Result<()> {
    let mut far = TcpStream::connect(to).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (near, far) = (near.split(), far.split());
    tokio::try_join!(link[0].copy(near.0, far.1), link[1].copy(far.0, near.1)).map(drop)
}

struct Direction {
    speed: LinkSpeed,
    busy_until: Mutex<Instant>,
}

impl Direction {
    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let (sender, mut packets) = mpsc::channel(PACKETS_MAX);
        let transmit = async move {
            let mut buffer = vec![0; (TURN * self.speed.bytes_per_second).as_secs() as usize];
            while let bytes @ 1.. = from.read(&mut buffer).await? {
                let (start, end) = self.reserve(bytes);
                let packet = (end + self.speed.delay, buffer[..bytes].to_vec());
                sender.send(packet).await.map_err(io::Error::other)?;
                // Queue the next packet during this one, so that late timers waste no bandwidth.
                sleep_until(start).await;
            }
            Ok(())
        };
        let deliver = async {
            while let Some((at, packet)) = packets.recv().await {
                sleep_until(at).await;
                to.write_all(&packet).await?;
            }
            to.shutdown().await
        };
        tokio::try_join!(transmit, deliver).map(drop)
    }

    /// Returns when the transmission of a packet starts and ends.
    fn reserve(&self, bytes: usize) -> (Instant, Instant) {
        let mut busy_until = self.busy_until.lock().expect("the mutex is not poisoned");
        let start = Instant::now().max(*busy_until);
        *busy_until = start + Duration::from_secs(bytes as u64) / self.speed.bytes_per_second;
        (start, *busy_until)
    }
}
