//! Filters, sorts and counts the connections of one node, so that it sends only the rows that the
//! asking node needs.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use kontiki_proto::node::{
    ClientConnection, ConnectionCount, ConnectionOrder, ConnectionQuery, ConnectionReport,
};
use tokio::time::Instant;

use super::registry::ConnectionRegistry;

/// Maximum number of connections that a query returns.
pub const ROWS_MAX: u32 = 2_000;

/// Answers a query with the connections of `node`.
pub(super) fn report(
    registry: &ConnectionRegistry,
    node: u32,
    query: &ConnectionQuery,
) -> ConnectionReport {
    let (records, search, now) = (registry.records(), query.search.to_lowercase(), Instant::now());
    let (mut protocols, mut users) = (BTreeMap::new(), BTreeMap::new());
    let mut report = ConnectionReport::default();
    for record in records.iter().filter(|it| query.user.is_empty() || it.user() == query.user) {
        *protocols.entry(record.protocol).or_insert(0) += 1;
        if query.counts_users {
            *users.entry(record.user()).or_insert(0) += 1;
        }
        let has_protocol = query.protocol.is_empty() || record.protocol == query.protocol;
        if has_protocol && record.contains(&search) {
            report.found += 1;
            report.connections.extend((query.limit > 0).then(|| record.describe(node, now)));
        }
    }
    keep_first(&mut report.connections, query);
    ConnectionReport { protocols: counts(protocols), users: counts(users), ..report }
}

fn counts(by_name: BTreeMap<&str, u64>) -> Vec<ConnectionCount> {
    let to_count = |(name, count): (&str, u64)| ConnectionCount { name: name.to_owned(), count };
    by_name.into_iter().map(to_count).collect()
}

/// Sorts connections in the query's order, and drops those beyond its limit.
pub(super) fn keep_first(connections: &mut Vec<ClientConnection>, query: &ConnectionQuery) {
    let (order, limit) = (query.order(), query.limit.min(ROWS_MAX) as usize);
    let compare = |one: &ClientConnection, other: &ClientConnection| {
        let ordering = compare_by(order, one, other);
        let ordering = if query.descending { ordering.reverse() } else { ordering };
        ordering.then((one.node, one.id).cmp(&(other.node, other.id)))
    };
    if connections.len() > limit {
        connections.select_nth_unstable_by(limit, compare);
        connections.truncate(limit);
    }
    connections.sort_unstable_by(compare);
}

fn compare_by(
    order: ConnectionOrder,
    one: &ClientConnection,
    other: &ClientConnection,
) -> Ordering {
    match order {
        ConnectionOrder::Address => one.address.cmp(&other.address),
        ConnectionOrder::Protocol => one.protocol.cmp(&other.protocol),
        ConnectionOrder::User => one.user.cmp(&other.user),
        ConnectionOrder::ClientName => one.client_name.cmp(&other.client_name),
        ConnectionOrder::Node => one.node.cmp(&other.node),
        ConnectionOrder::Age => one.age_ms.cmp(&other.age_ms),
        ConnectionOrder::BytesIn => one.bytes_in.cmp(&other.bytes_in),
        ConnectionOrder::BytesOut => one.bytes_out.cmp(&other.bytes_out),
    }
}
