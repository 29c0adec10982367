//! The bandwidth of the links between nodes, and the faults of single connections.
//!
//! turmoil carries the bytes and adds latency. This module only counts them: a byte can be read
//! once the link has transmitted it, and a write waits while the socket's buffer is full.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::socket::{Connection, Pipe, Socket};
use crate::history::Ms;

/// Connections take turns on a link with packets of this size.
const PACKET_BYTES: usize = 1_500;

/// The purpose for which a node has opened a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Heartbeats, votes and node liveness.
    Control,
    /// Raft entries.
    Entries,
    /// Forwarded requests.
    Dedicated,
    /// A snapshot.
    Snapshot,
}

/// Some of a node's connections, whichever side has opened them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The connection that was opened from this address.
    One(SocketAddr),
    /// The control connections, including future ones.
    Control,
    /// The connections for Raft entries, including future ones.
    Entries,
    /// The connections for forwarded requests, including future ones.
    Dedicated,
    /// All but the control connections, including future ones.
    Data,
    /// All connections, including future ones.
    All,
}

/// The direction of traffic, as seen from a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// To the node.
    Inbound,
    /// From the node.
    Outbound,
    /// To and from the node.
    Both,
}

/// Connections that deliver nothing and report no error. Those that are still open when the fault
/// ends continue where they stopped, as TCP does.
#[derive(Debug, Clone, Copy)]
pub struct Blackhole {
    /// The node at one end of the connections.
    pub node: u32,
    /// The affected connections.
    pub scope: Scope,
    /// The affected direction.
    pub direction: Direction,
}

impl Blackhole {
    fn blocks(&self, origin: SocketAddr, role: Role, pipe: &Pipe) -> bool {
        let is_in_scope = match self.scope {
            Scope::One(address) => address == origin,
            Scope::Control => role == Role::Control,
            Scope::Entries => role == Role::Entries,
            Scope::Dedicated => role == Role::Dedicated,
            Scope::Data => role != Role::Control,
            Scope::All => true,
        };
        is_in_scope
            && ((pipe.to == self.node && self.direction != Direction::Outbound)
                || (pipe.from == self.node && self.direction != Direction::Inbound))
    }
}

/// The connections between nodes, shared by all clones.
#[derive(Clone, Default)]
pub struct Network(Arc<Mutex<Vec<Arc<Mutex<Connection>>>>>);

impl Network {
    /// Adds a connection that node `to` has accepted, and returns that node's end.
    pub(super) fn accept(&self, origin: SocketAddr, from: u32, to: u32) -> Socket {
        let connection = Arc::new(Mutex::new(Connection::new(origin, from, to)));
        self.0.lock().push(Arc::clone(&connection));
        Socket::accepted(connection)
    }

    /// Returns the dialing end of an accepted connection; `None` if it is already closed.
    pub(super) fn attach(&self, origin: SocketAddr, role: Role) -> Option<Socket> {
        Some(Socket::dialed(self.find(origin)?, role))
    }

    fn find(&self, origin: SocketAddr) -> Option<Arc<Mutex<Connection>>> {
        self.0.lock().iter().rfind(|it| it.lock().origin == origin).cloned()
    }

    /// Returns a node's open connections, each with the address from which it was opened.
    pub fn connections(&self, node: u32) -> Vec<(SocketAddr, Role)> {
        let all = self.0.lock();
        let open = all.iter().map(|it| it.lock()).filter(|it| it.is_open());
        let own = open.filter(|it| it.pipes.iter().any(|pipe| pipe.from == node));
        own.filter_map(|it| Some((it.origin, it.role?))).collect()
    }

    pub(super) fn reset(&self, origin: SocketAddr) {
        if let Some(connection) = self.find(origin) {
            connection.lock().reset();
        }
    }

    /// Discards the socket buffers of a node that has lost power.
    pub(super) fn power_off(&self, node: u32) {
        for connection in self.0.lock().iter() {
            let pipes = &mut connection.lock().pipes;
            pipes.iter_mut().filter(|pipe| pipe.from == node).for_each(Pipe::power_off);
        }
    }

    /// Records that a paused node does not read, so that no bytes count as lost.
    pub(super) fn suspend_reads(&self, node: u32) {
        for connection in self.0.lock().iter() {
            let pipes = &mut connection.lock().pipes;
            pipes.iter_mut().filter(|pipe| pipe.to == node).for_each(Pipe::suspend_read);
        }
    }

    /// Transmits for one millisecond, in which each node can send and receive `link_bytes`.
    pub(super) fn step(
        &self,
        link_bytes: usize,
        ack_timeout_ms: Ms,
        blackholes: &[(usize, Blackhole)],
        is_cut: impl Fn(u32, u32) -> bool,
    ) {
        let can_send = |pipe: &Pipe| pipe.has_data() && !is_cut(pipe.from, pipe.to);
        let mut sending = Vec::new();
        self.0.lock().retain(|shared| {
            let mut connection = shared.lock();
            if connection.is_closed() {
                return false;
            }
            let (origin, Some(role)) = (connection.origin, connection.role) else { return true };
            // Most connections are idle in most steps.
            if connection.is_idle() && blackholes.is_empty() && !connection.is_cut(&is_cut) {
                return true;
            }
            connection.detect_loss(ack_timeout_ms, &is_cut);
            for pipe in &mut connection.pipes {
                pipe.set_blocked(blackholes.iter().any(|(_, it)| it.blocks(origin, role, pipe)));
            }
            if connection.pipes.iter().any(can_send) {
                sending.push(Arc::clone(shared));
            }
            true
        });
        let mut connections = Vec::from_iter(sending.iter().map(|it| it.lock()));
        let pipes = connections.iter_mut().flat_map(|it| &mut it.pipes);
        let senders = Vec::from_iter(pipes.filter(|pipe| can_send(pipe)));
        share(senders, link_bytes);
    }
}

/// Transmits one packet of each pipe in turn, until the pipes are empty or their links are full.
fn share(mut senders: Vec<&mut Pipe>, link_bytes: usize) {
    senders.sort_by_key(|pipe| pipe.last_turn);
    let mut turn = senders.last().map_or(0, |pipe| pipe.last_turn);
    let (mut outbound, mut inbound) = (BTreeMap::new(), BTreeMap::new());
    while !senders.is_empty() {
        senders.retain_mut(|pipe| {
            let out_left = outbound.entry(pipe.from).or_insert(link_bytes);
            let in_left = inbound.entry(pipe.to).or_insert(link_bytes);
            let packet = pipe.unsent().min(PACKET_BYTES).min(link_bytes);
            let bytes = packet.min(*out_left).min(*in_left);
            (*out_left, *in_left) = (*out_left - bytes, *in_left - bytes);
            pipe.transmit(bytes);
            if bytes == packet {
                turn += 1;
                pipe.last_turn = turn;
            }
            bytes == packet && pipe.unsent() > 0
        });
    }
}

#[cfg(test)]
mod tests;
