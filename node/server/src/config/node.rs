//! `[node]`: the identity and addresses of this node.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

kontiki_storage::settings! {
    /// Identity and addresses of this node, and addresses of its peers.
    pub struct NodeOptions;

    /// Node id, unique in the cluster, at least 1. 0 means not set; the server then fails to start.
    id: u32 = 0;
    /// Data directory. Only one process can use it at a time.
    data_dir: PathBuf = PathBuf::from("/var/lib/kontiki");
    /// Listen address for gRPC clients, `host:port`. Default {default}.
    client_listen: String = "127.0.0.1:9640".to_owned();
    /// Listen address for Kafka clients, `host:port`, or `off`. Default: port 9092 on the host of
    /// `client_listen`. If a default port is in use, the node starts without that listener.
    kafka_listen: Option<String> = None;
    /// Listen address for SQS and SNS clients, like `kafka_listen`. Default: port 9324.
    sqs_listen: Option<String> = None;
    /// Listen address for AMQP clients, like `kafka_listen`. Default: port 5672, or 5671 if TLS is
    /// required.
    amqp_listen: Option<String> = None;
    /// Listen address for the RabbitMQ management API, like `kafka_listen`. Default: port 15672.
    management_listen: Option<String> = None;
    /// Listen address for KurrentDB clients, like `kafka_listen`. Default: port 2113.
    kurrentdb_listen: Option<String> = None;
    /// Listen address for schema registry clients, like `kafka_listen`. Default: port 8081.
    registry_listen: Option<String> = None;
    /// Listen address for other nodes, `host:port`. Default {default}.
    peer_listen: String = "127.0.0.1:9641".to_owned();
    /// Listen address for the web console, `/metrics`, `/livez` and `/readyz`, `host:port`.
    /// Default {default}.
    http_listen: String = "127.0.0.1:9642".to_owned();
    /// Address advertised to gRPC clients, `host:port`. Default: `client_listen`; if that is a
    /// wildcard (0.0.0.0), the host of the peer address with the port of `client_listen`.
    client_advertise: Option<String> = None;
    /// Address advertised to Kafka clients, `host:port`. All nodes may share one address, such as a
    /// load balancer's, because any node can serve any request. Default: `kafka_listen`; if that is
    /// a wildcard (0.0.0.0), its port on the host of `client_advertise` or of the peer address.
    kafka_advertise: Option<String> = None;
    /// Address advertised to KurrentDB clients, `host:port`. Default: derived from
    /// `kurrentdb_listen`, like `kafka_advertise`.
    kurrentdb_advertise: Option<String> = None;
    /// Address advertised to other nodes, `host:port`. Default: this node's entry in
    /// `initial_members`, otherwise `peer_listen`.
    peer_advertise: Option<String> = None;
    /// The nodes that bootstrap the cluster, including this one. Must be identical on all of them.
    /// Either `"1=host:port,2=host:port"` or a table that maps node ids to peer addresses.
    initial_members: Members = Members::default();
    /// Peer addresses of nodes of an existing cluster to join; an alternative to `initial_members`.
    /// Either a list or `"host:port,host:port"`.
    #[serde(deserialize_with = "list")]
    join: Vec<String> = Vec::new();
    /// Rack or zone of this node. The replicas of a shard are spread across racks.
    rack: Option<String> = None;
    /// Free-form key-value labels, shown in the node's description.
    labels: BTreeMap<String, String> = BTreeMap::new();
}

/// The key of an invalid setting, and the error message.
type SettingError = (&'static str, String);

impl NodeOptions {
    /// Validates the addresses and the join settings, without accessing the file system or network.
    pub fn validate(&self) -> Result<(), SettingError> {
        for (key, address) in [
            ("client_listen", Some(&self.client_listen)),
            ("peer_listen", Some(&self.peer_listen)),
            ("http_listen", Some(&self.http_listen)),
            ("client_advertise", self.client_advertise.as_ref()),
            ("kafka_advertise", self.kafka_advertise.as_ref()),
            ("kurrentdb_advertise", self.kurrentdb_advertise.as_ref()),
            ("peer_advertise", self.peer_advertise.as_ref()),
        ] {
            if let Some(address) = address {
                split(address).map_err(|reason| (key, reason))?;
            }
        }
        for address in &self.join {
            split(address).map_err(|reason| ("join", reason))?;
        }
        if !self.join.is_empty() && self.initial_members.0.contains_key(&self.id) {
            let reason = "is set, but this node is also in node.initial_members: a node either \
                       bootstraps a cluster or joins one";
            return Err(("join", reason.to_owned()));
        }
        Ok(())
    }

    /// Checks the settings that differ for each node: its id and its advertised addresses.
    ///
    /// # Errors
    /// Returns the missing setting.
    pub fn validate_server(&self) -> Result<(), SettingError> {
        if self.id == 0 {
            let reason = "is not set: give each node a unique id (1 or higher) with --node-id, \
                       KONTIKI_NODE_ID or `id` in [node]";
            return Err(("id", reason.to_owned()));
        }
        let peer = self.peer_address();
        for (key, address) in
            [("peer_advertise", &peer), ("client_advertise", &self.client_address())]
        {
            if is_wildcard(address) {
                let reason = format!(
                    "is not set, and other machines cannot connect to {address}: set it to this \
                     machine's host name and port"
                );
                return Err((key, reason));
            }
        }
        Ok(())
    }

    /// Returns the address advertised to other nodes.
    pub fn peer_address(&self) -> String {
        let own = self.initial_members.0.get(&self.id);
        self.peer_advertise.as_ref().or(own).unwrap_or(&self.peer_listen).clone()
    }

    /// Returns the address advertised to gRPC clients.
    pub fn client_address(&self) -> String {
        self.client_advertise.clone().unwrap_or_else(|| self.routable_address(&self.client_listen))
    }

    /// Returns the address advertised to Kafka clients, given the Kafka listen address `listen`.
    pub fn kafka_address(&self, listen: &str) -> String {
        self.kafka_advertise.clone().unwrap_or_else(|| self.gateway_address(listen))
    }

    /// Returns the address advertised to KurrentDB clients, given their listen address `listen`.
    pub fn kurrentdb_address(&self, listen: &str) -> String {
        self.kurrentdb_advertise.clone().unwrap_or_else(|| self.gateway_address(listen))
    }

    fn gateway_address(&self, listen: &str) -> String {
        let public = self.client_advertise.as_deref().and_then(|address| split(address).ok());
        match (public, split(listen)) {
            (Some((host, _)), Ok((_, port))) if is_wildcard(listen) => format!("{host}:{port}"),
            (_, _) => self.routable_address(listen),
        }
    }

    /// Returns `listen` with a wildcard host (0.0.0.0) replaced by the host of the peer address.
    pub fn routable_address(&self, listen: &str) -> String {
        let peer = self.peer_address();
        match (split(&peer), split(listen)) {
            (Ok((host, _)), Ok((_, port))) if is_wildcard(listen) => format!("{host}:{port}"),
            (_, _) => listen.to_owned(),
        }
    }
}

/// Splits an address into host and port.
pub fn split(address: &str) -> Result<(&str, u16), String> {
    let invalid = || format!("= {address:?}: must be host:port, such as 127.0.0.1:9640");
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    if host.is_empty() || (bare.is_none() && host.contains(':')) {
        return Err(invalid());
    }
    Ok((host, port.parse().map_err(|_| invalid())?))
}

/// Whether the host of `address` is a wildcard, such as 0.0.0.0.
pub fn is_wildcard(address: &str) -> bool {
    matches!(split(address), Ok(("0.0.0.0" | "[::]" | "*", _)))
}

/// Peer addresses by node id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members(pub BTreeMap<u32, String>);

impl FromStr for Members {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut members = BTreeMap::new();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let invalid = || format!("invalid member {entry:?}: expected 1=host:port,2=host:port");
            let (id, address) = entry.split_once('=').ok_or_else(invalid)?;
            add(&mut members, id.trim().parse().map_err(|_| invalid())?, address.trim())?;
        }
        Ok(Self(members))
    }
}

fn add(members: &mut BTreeMap<u32, String>, id: u32, address: &str) -> Result<(), String> {
    split(address).map_err(|reason| format!("node {id} {reason}"))?;
    if id == 0 {
        return Err(format!("invalid member 0={address}: node ids start at 1"));
    }
    if members.values().any(|other| other == address) {
        return Err(format!("two nodes have the same address {address}"));
    }
    match members.insert(id, address.to_owned()) {
        None => Ok(()),
        Some(_) => Err(format!("node {id} is listed twice")),
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (id, address)) in self.0.iter().enumerate() {
            let comma = if position == 0 { "" } else { "," };
            write!(f, "{comma}{id}={address}")?;
        }
        Ok(())
    }
}

impl Serialize for Members {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "expected \"1=host:port,2=host:port\" or a table of nodes")]
        enum RawValue {
            Text(String),
            Table(BTreeMap<String, String>),
        }
        let parsed = match RawValue::deserialize(deserializer)? {
            RawValue::Text(text) => text.parse(),
            RawValue::Table(table) => {
                let mut members = BTreeMap::new();
                let added = table.iter().try_for_each(|(id, address)| {
                    let id = id.parse().map_err(|_| format!("invalid node id {id:?}"))?;
                    add(&mut members, id, address)
                });
                added.map(|()| Self(members))
            }
        };
        parsed.map_err(serde::de::Error::custom)
    }
}

fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a list of addresses, or \"host:port,host:port\"")]
    enum RawValue {
        Text(String),
        List(Vec<String>),
    }
    Ok(match RawValue::deserialize(deserializer)? {
        RawValue::Text(text) => text
            .split(',')
            .map(|entry| entry.trim().to_owned())
            .filter(|entry| !entry.is_empty())
            .collect(),
        RawValue::List(list) => list,
    })
}
