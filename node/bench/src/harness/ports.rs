//! Allocates unused loopback ports.
//!
//! The ports are below the kernel's ephemeral range, so that no outgoing connection can take a
//! node's port while the node restarts.
//!
//! Test suites run concurrently, so the others have their own ranges: 10,000 and 30,000 for the
//! Python harness, and 13,000 for the example.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};

use parking_lot::Mutex;

/// The first port that tests use. It is above Kontiki's default ports, to avoid conflicts with a
/// real node on this machine.
const FIRST: u16 = 16_000;
const COUNT: u16 = 14_000;

/// UDP sockets that act as locks on TCP port numbers. Other test processes skip these ports, even
/// while the node that uses one is stopped.
static RESERVATIONS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
/// Maximum number of reserved ports. Each needs a socket, and under `cargo test` all tests share
/// one limit on open files.
const RESERVATIONS_MAX: usize = 256;

static NEXT: AtomicU16 = AtomicU16::new(0);

/// Returns an unused port, reserved against other tests and benchmarks.
pub fn free() -> anyhow::Result<SocketAddrV4> {
    block(1)
}

/// Returns the numbers of `count` reserved ports.
pub(crate) fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    (0..count).map(|_| Ok(free()?.port())).collect()
}

/// Reserves `length` consecutive unused ports and returns the first.
pub fn block(length: u16) -> anyhow::Result<SocketAddrV4> {
    // Derive the start from the process id, so that concurrent processes rarely try the same ports.
    let start = u16::try_from(std::process::id() % u32::from(COUNT)).expect("below COUNT");
    let address = |port| SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    for _ in 0..COUNT {
        let step = NEXT.fetch_add(length, Ordering::Relaxed);
        let offset = (u32::from(start) * 7 + u32::from(step)) % u32::from(COUNT);
        let first = FIRST + u16::try_from(offset).expect("below COUNT");
        let sockets: Option<Vec<_>> = (first..first + length).map(address).map(reserve).collect();
        if let Some(sockets) = sockets {
            let mut reservations = RESERVATIONS.lock();
            reservations.extend(sockets);
            let oldest = reservations.len().saturating_sub(RESERVATIONS_MAX);
            reservations.drain(..oldest);
            return Ok(address(first));
        }
    }
    anyhow::bail!("none of the ports {FIRST}..{} is free on 127.0.0.1", FIRST + COUNT);
}

fn reserve(address: SocketAddrV4) -> Option<UdpSocket> {
    let reservation = UdpSocket::bind(address).ok()?;
    TcpListener::bind(address).is_ok().then_some(reservation)
}
