//! The connections page: the clients of all protocols, on all nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kontiki_broker::connections::{ClientConnection, ConnectionOrder, ConnectionQuery, ROWS_MAX};
use kontiki_broker::{Error, Operation};
use serde::{Deserialize, Serialize};

use crate::list::{ListPage, ListQuery};
use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] =
    &[route!(Read "connections" => list), route!(Full "connections/close" => close)];

const SIZE_DEFAULT: usize = 50;

const ORDERS: [(&str, ConnectionOrder); 8] = [
    ("name", ConnectionOrder::Address),
    ("protocol", ConnectionOrder::Protocol),
    ("user", ConnectionOrder::User),
    ("client_name", ConnectionOrder::ClientName),
    ("node", ConnectionOrder::Node),
    ("age", ConnectionOrder::Age),
    ("bytes_in", ConnectionOrder::BytesIn),
    ("bytes_out", ConnectionOrder::BytesOut),
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Params {
    user: String,
    protocol: String,
    search: String,
    sort: Option<String>,
    page: Option<usize>,
    size: Option<usize>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ConnectionsView"))]
pub(super) struct View {
    #[serde(flatten)]
    list: ListPage<Row>,
    /// The number of rows that paging can reach.
    rows_max: u32,
    protocols: BTreeMap<String, u64>,
    silent: Vec<u32>,
    can: Can,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ConnectionsPermissions"))]
struct Can {
    see_all: bool,
    close: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Connection"))]
struct Row {
    /// The client's address.
    name: String,
    node: u32,
    id: u64,
    protocol: String,
    user: Option<String>,
    client_name: Option<String>,
    is_encrypted: bool,
    age: u64,
    bytes_in: u64,
    bytes_out: u64,
}

impl From<ClientConnection> for Row {
    fn from(connection: ClientConnection) -> Self {
        let known = |text: String| (!text.is_empty()).then_some(text);
        Self {
            name: connection.address,
            node: connection.node,
            id: connection.id,
            protocol: connection.protocol,
            user: known(connection.user),
            client_name: known(connection.client_name),
            is_encrypted: connection.is_encrypted,
            age: connection.age_ms / 1_000,
            bytes_in: connection.bytes_in,
            bytes_out: connection.bytes_out,
        }
    }
}

/// Each node filters and sorts its own connections, and sends those up to the end of the page.
async fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    // The limits of all lists apply.
    ListQuery::parse(request.query)?;
    let Params { user, protocol, search, sort, page, size } = request.params()?;
    let (page, size) = (page.unwrap_or(1), size.unwrap_or(SIZE_DEFAULT));
    let (order, descending) = parse_sort(sort.as_deref().unwrap_or("name"))?;
    let query = ConnectionQuery {
        user,
        protocol,
        search: search.trim().to_owned(),
        order: order.into(),
        descending,
        limit: page.saturating_mul(size).min(ROWS_MAX as usize) as u32,
        counts_users: false,
    };
    let session = request.session;
    let listed = session.list_connections(query).await?;
    let (total, found) = (listed.protocols.values().sum::<u64>() as usize, listed.found as usize);
    let pages = found.min(ROWS_MAX as usize).div_ceil(size).max(1);
    let page = page.min(pages);
    let rows = listed.connections.into_iter().skip((page - 1) * size).map(Row::from).collect();
    json(&View {
        list: ListPage { rows, total, found, page, pages },
        rows_max: ROWS_MAX,
        protocols: listed.protocols,
        silent: listed.unresponsive,
        can: Can {
            see_all: session.sees_all_connections(),
            close: session.can(Operation::CloseConnection, ""),
        },
    })
}

/// Returns the order, and whether it is descending.
fn parse_sort(sort: &str) -> Result<(ConnectionOrder, bool), Error> {
    let column = sort.strip_prefix('-');
    let order = ORDERS.iter().find(|(name, _)| *name == column.unwrap_or(sort));
    order.map(|(_, order)| (*order, column.is_some())).ok_or_else(|| {
        let names = ORDERS.map(|(name, _)| name).join(", ");
        let expected = format!("one of {names}, optionally prefixed with -");
        Error::invalid("sort", format!("{sort:?}"), &expected)
    })
}

async fn close(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        node: u32,
        id: u64,
        address: SocketAddr,
    }
    let Input { node, id, address } = request.input()?;
    let was_open = request.session.close_connection(node, id, &address.to_string()).await?;
    json(&serde_json::json!({ "was_open": was_open }))
}
