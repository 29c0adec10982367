//! Loopback ports that nobody listens on.
//!
//! They are taken from below the range that the kernel gives to outgoing connections, so that a
//! node that restarts finds its port free whatever the others have connected to meanwhile.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU16, Ordering};

/// Above the default ports, which any node on this machine may take at any time.
const FIRST: u16 = 16_000;
const COUNT: u16 = 14_000;

/// A UDP socket on the same port number reserves a TCP port against other test processes, also
/// while its node is stopped.
static RESERVATIONS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
/// Under `cargo test` all tests share one process, and its limit of open files.
const RESERVATIONS_MAX: usize = 256;

static NEXT: AtomicU16 = AtomicU16::new(0);

/// A port that was free a moment ago and that no other test gets.
///
/// # Panics
/// Where none is free.
#[must_use]
pub fn free() -> SocketAddrV4 {
    block(1)
}

/// The first of so many such ports in a row.
///
/// # Panics
/// Where there is no such row.
#[must_use]
pub fn block(length: u16) -> SocketAddrV4 {
    // Processes begin at different places, so that they seldom try the same ports.
    let start = u16::try_from(std::process::id() % u32::from(COUNT)).expect("below COUNT");
    let address = |port| SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    for _ in 0..COUNT {
        let step = NEXT.fetch_add(length, Ordering::Relaxed);
        let place = (u32::from(start) * 7 + u32::from(step)) % u32::from(COUNT);
        let first = FIRST + u16::try_from(place).expect("below COUNT");
        let sockets: Option<Vec<_>> = (first..first + length).map(address).map(reserve).collect();
        if let Some(sockets) = sockets {
            let mut reservations = RESERVATIONS.lock().expect("no panic while locked");
            reservations.extend(sockets);
            let oldest = reservations.len().saturating_sub(RESERVATIONS_MAX);
            reservations.drain(..oldest);
            return address(first);
        }
    }
    panic!("none of the ports {FIRST}..{} is free on 127.0.0.1", FIRST + COUNT);
}

fn reserve(address: SocketAddrV4) -> Option<UdpSocket> {
    let reservation = UdpSocket::bind(address).ok()?;
    TcpListener::bind(address).is_ok().then_some(reservation)
}
