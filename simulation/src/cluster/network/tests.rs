//! Tests of the links' bandwidth and of the faults of connections.

use std::task::{Context, Poll, Waker};

use super::super::socket::{BUFFER_BYTES, LOST_AFTER_MS};
use super::*;

const LINK_BYTES: usize = 1_250;

fn connect(network: &Network, port: u16, (from, to): (u32, u32), role: Role) -> (Socket, Socket) {
    let origin = SocketAddr::from(([127, 0, 0, 1], port));
    let accepted = network.accept(origin, from, to);
    (network.attach(origin, role).unwrap(), accepted)
}

fn write(socket: &Socket, bytes: usize) -> Poll<usize> {
    let cx = &mut Context::from_waker(Waker::noop());
    socket.poll_write(cx, &vec![0; bytes], |_, it| Poll::Ready(Ok(it.len()))).map(Result::unwrap)
}

fn readable(socket: &Socket) -> Poll<usize> {
    let cx = Context::from_waker(Waker::noop());
    socket.poll_readable(&cx, Poll::Ready(Ok(1))).map(Result::unwrap)
}

fn run(network: &Network, ms: u64) {
    (0..ms).for_each(|_| network.step(LINK_BYTES, Ms::MAX, &[], |_, _| false));
}

#[test]
fn connections_share_the_link_of_their_sender_or_receiver() {
    for (other, bytes) in [((1, 3), 62_500), ((3, 2), 62_500), ((2, 1), 125_000)] {
        let network = Network::default();
        let both = [(1, (1, 2)), (2, other)].map(|it| connect(&network, it.0, it.1, Role::Entries));
        for (sender, _) in &both {
            assert_eq!(write(sender, 1 << 20), Poll::Ready(BUFFER_BYTES));
            assert_eq!(write(sender, 1), Poll::Pending);
        }
        run(&network, 100);
        for (sender, receiver) in &both {
            assert_eq!(readable(receiver), Poll::Ready(bytes), "{other:?}");
            assert_eq!(write(sender, 1 << 20), Poll::Ready(bytes), "{other:?}");
        }
    }
}

#[test]
fn a_blackhole_delays_only_its_connections_and_direction() {
    let network = Network::default();
    let control = connect(&network, 1, (1, 2), Role::Control);
    let entries = connect(&network, 2, (1, 2), Role::Entries);
    for socket in [&control.0, &entries.0, &entries.1] {
        assert_eq!(write(socket, 10), Poll::Ready(10));
    }
    let blackhole = Blackhole { node: 1, scope: Scope::Data, direction: Direction::Outbound };
    network.step(LINK_BYTES, Ms::MAX, &[(0, blackhole)], |_, _| false);
    assert_eq!([&control.1, &entries.0].map(readable), [Poll::Ready(10); 2]);
    assert_eq!(readable(&entries.1), Poll::Pending);
    run(&network, 1);
    assert_eq!(readable(&entries.1), Poll::Ready(10));
}

#[test]
fn lost_bytes_reset_their_connection_only_after_the_partition() {
    let network = Network::default();
    let (sender, receiver) = connect(&network, 1, (1, 2), Role::Dedicated);
    let read = || receiver.poll_readable(&Context::from_waker(Waker::noop()), Poll::Pending);
    assert!(write(&sender, 10).is_ready() && read().is_pending());
    (0..2 * LOST_AFTER_MS).for_each(|_| network.step(LINK_BYTES, Ms::MAX, &[], |_, _| true));
    assert!(read().is_pending());
    run(&network, 1);
    assert!(matches!(read(), Poll::Ready(Err(_))));
}
