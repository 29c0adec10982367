//! How far the clients of groups have read. A committed offset does not tell: clients commit late,
//! or never. A fetch names no group, so it is attributed by the name that its client gives itself,
//! which is the same on all of the client's connections.
//!
//! Memory: about 200 bytes for each open connection that reads, and 30 for each of its partitions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;

use kontiki_proto::node::activity_part::Reader;
use parking_lot::Mutex;

use crate::state::Monitoring;

/// Maximum number of noted groups of one connection, and the maximum length of their names.
const GROUPS_MAX: usize = 256;
const GROUP_BYTES_MAX: usize = 1_024;
/// Number of separately locked maps of connections, so that fetches rarely wait for each other.
const STRIPES: usize = 32;
/// Each report forgets the closed connections. Between two, a stripe can note this many.
const CONNECTIONS_MAX: usize = 4_096;

/// How a client has used a group. A later variant replaces an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupUse {
    /// It has looked up the offsets of named partitions, as both consumers and monitors do.
    Query,
    /// It has joined the group.
    Member,
    /// It has committed without being a member.
    Standalone,
}

/// The reads and groups of one connection.
#[derive(Debug, Default)]
pub struct Connection {
    /// The next offset, by topic and partition.
    offsets: BTreeMap<String, BTreeMap<u32, u64>>,
    groups: BTreeMap<String, GroupUse>,
}

impl Connection {
    /// Notes a successful read. Allocates only for the first one of a partition.
    pub fn read(&mut self, topic: &str, partition: u32, next: u64) {
        match self.offsets.get_mut(topic) {
            Some(offsets) => _ = offsets.insert(partition, next),
            None => _ = self.offsets.insert(topic.to_owned(), [(partition, next)].into()),
        }
    }

    /// Notes the use of a group.
    pub fn use_group(&mut self, group: &str, how: GroupUse) {
        if let Some(known) = self.groups.get_mut(group) {
            *known = how.max(*known);
        } else if self.groups.len() < GROUPS_MAX && group.len() <= GROUP_BYTES_MAX {
            self.groups.insert(group.to_owned(), how);
        }
    }

    fn report(&mut self, monitoring: &Monitoring, client: String) -> Reader {
        let named = |uses: &[GroupUse]| {
            self.groups.iter().filter(|it| uses.contains(it.1)).map(|it| it.0.clone()).collect()
        };
        let mut report = Reader {
            client,
            groups: named(&[GroupUse::Member, GroupUse::Standalone]),
            standalone_groups: named(&[GroupUse::Standalone]),
            queried_groups: named(&[GroupUse::Query]),
            ..Reader::default()
        };
        monitoring.node.catalog.read(|catalog| {
            self.offsets.retain(|name, offsets| {
                let Some(topic) = catalog.topic_named(name) else { return false };
                for (number, offset) in &*offsets {
                    let Some(location) = topic.partitions.get(*number as usize) else { continue };
                    report.partitions.push(location.partition.0);
                    report.offsets.push(*offset);
                }
                true
            });
        });
        report
    }
}

type Stripe = Mutex<BTreeMap<SocketAddr, Arc<Mutex<Connection>>>>;

/// The connections of this node that have read records or used a group.
#[derive(Debug, Default)]
pub struct LocalReaders([Stripe; STRIPES]);

impl LocalReaders {
    fn stripe(&self, address: SocketAddr) -> &Stripe {
        // Linux prefers even ports for outgoing connections.
        &self.0[usize::from(address.port() / 2) % STRIPES]
    }

    /// Updates the connection from `address`. Other connections do not wait for `change`.
    pub fn note(&self, address: Option<SocketAddr>, change: impl FnOnce(&mut Connection)) {
        let Some(address) = address else { return };
        let mut all = self.stripe(address).lock();
        if all.len() < CONNECTIONS_MAX || all.contains_key(&address) {
            let connection = Arc::clone(all.entry(address).or_default());
            drop(all);
            change(&mut connection.lock());
        }
    }
}

/// Returns this node's open connections, and forgets the others.
pub(super) fn report(monitoring: &Monitoring) -> Vec<Reader> {
    // A connection that opens after this copy is not mistaken for a closed one.
    let noted: Vec<_> = monitoring.readers.0.iter().flat_map(|it| it.lock().clone()).collect();
    let mut clients = monitoring.connections.get().map(|it| it.clients()).unwrap_or_default();
    let mut reports = Vec::new();
    for (address, connection) in noted {
        match clients.remove(&address.to_string()) {
            Some(client) => reports.push(connection.lock().report(monitoring, client)),
            None => _ = monitoring.readers.stripe(address).lock().remove(&address),
        }
    }
    reports
}

/// The connections of all nodes in one sample.
#[derive(Debug, Default)]
pub(super) struct Readers<'a> {
    /// The number and client name of each connection that has used a group.
    groups: HashMap<&'a str, Vec<(usize, &'a str)>>,
    /// The same for those that have only looked up its offsets.
    queries: HashMap<&'a str, Vec<(usize, &'a str)>>,
    standalone: HashSet<&'a str>,
    /// The next offset of each connection, by partition id and client name, in descending order.
    offsets: HashMap<(u64, &'a str), Vec<u64>>,
    /// The groups with members that have committed all expired records, by partition id.
    pub(super) up_to_date: HashMap<u64, Vec<&'a str>>,
}

impl<'a> Readers<'a> {
    pub(super) fn new(reports: impl Iterator<Item = &'a Reader>) -> Self {
        let mut all = Self::default();
        for (number, report) in reports.enumerate() {
            let client = report.client.as_str();
            for group in &report.groups {
                all.groups.entry(group).or_default().push((number, client));
            }
            for group in &report.queried_groups {
                all.queries.entry(group).or_default().push((number, client));
            }
            all.standalone.extend(report.standalone_groups.iter().map(String::as_str));
            for (partition, offset) in report.partitions.iter().zip(&report.offsets) {
                all.offsets.entry((*partition, client)).or_default().push(*offset);
            }
        }
        all.offsets.values_mut().for_each(|offsets| offsets.sort_unstable_by(|a, b| b.cmp(a)));
        all
    }

    /// Whether a connected client commits for the group without being a member.
    pub(super) fn is_standalone(&self, group: &str) -> bool {
        self.standalone.contains(group)
    }

    /// Returns the offset up to which a group's clients have read a partition, if any has.
    pub(super) fn next_offset(&self, group: &str, partition: u64) -> Option<u64> {
        self.highest(self.groups.get(group)?, partition, true)
    }

    /// The same for the clients that have only looked up the group's offsets.
    pub(super) fn next_offset_after_query(&self, group: &str, partition: u64) -> Option<u64> {
        self.highest(self.queries.get(group)?, partition, false)
    }

    /// Unless the group is known to run, the reads that other groups explain are never its own.
    fn highest(&self, own: &[(usize, &str)], partition: u64, is_running: bool) -> Option<u64> {
        let of_client = |client: &str| {
            let offsets = self.offsets.get(&(partition, client))?;
            // Many applications keep their library's default name. Each other group that is up to
            // date explains one of the highest offsets, unless both groups share a connection.
            let explains = |other: &&Vec<(usize, &str)>| {
                other.iter().any(|it| it.1 == client) && !other.iter().any(|it| own.contains(it))
            };
            let others = self.up_to_date.get(&partition).into_iter().flatten();
            let explained = others.filter_map(|it| self.groups.get(it)).filter(explains).count();
            offsets.get(explained).or(offsets.last().filter(|_| is_running)).copied()
        };
        let clients: BTreeSet<&str> = own.iter().map(|(_, client)| *client).collect();
        clients.into_iter().filter_map(of_client).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_claims_only_the_reads_that_no_other_group_explains() {
        let client = || Reader { client: "default".to_owned(), ..Reader::default() };
        let query = Reader { queried_groups: vec!["own".to_owned()], ..client() };
        let fetch = Reader { partitions: vec![1], offsets: vec![147], ..client() };
        let other = Reader { groups: vec!["other".to_owned()], ..client() };
        let mut readers = Readers::new([&query, &fetch, &other].into_iter());
        assert_eq!(readers.next_offset_after_query("own", 1), Some(147));
        assert_eq!(readers.next_offset_after_query("own", 2), None);
        assert_eq!(readers.next_offset("own", 1), None);
        readers.up_to_date.insert(1, vec!["other"]);
        assert_eq!(readers.next_offset_after_query("own", 1), None);
    }
}
