//! The `Gossip` and `ServerFeatures` services, which clients call before they choose a node. Many
//! clients send no credentials with these calls.

use std::sync::Arc;

use http::uri::Authority;
use kontiki_broker::Session;
use tonic::{Request, Response, Status};

use crate::error::missing;
use crate::event::ticks;
use crate::gateway::Gateway;
use crate::id::{self, UuidForm};
use crate::wire::Empty;
use crate::wire::features::server_features_server::ServerFeatures;
use crate::wire::features::{Method, Methods};
use crate::wire::gossip::gossip_server::Gossip;
use crate::wire::gossip::{Endpoint, Member, Members};

/// The release of KurrentDB that added the newest call that is served.
const VERSION: &str = "26.1.0";
const DEFAULT_PORT: u16 = 2113;
const FOLLOWER: i32 = 6;
const LEADER: i32 = 8;

/// Each service with its methods, and the features that all of them have.
const METHODS: [(&str, &[&str], &[&str]); 6] = [
    ("event_store.client.streams.streams", &["read"], &["position", "events"]),
    ("event_store.client.streams.streams", &["append", "delete", "tombstone", "batchappend"], &[]),
    ("kurrentdb.protocol.v2.streams.streamsservice", &["appendsession", "appendrecords"], &[]),
    (
        "event_store.client.persistent_subscriptions.persistentsubscriptions",
        &[
            "create",
            "update",
            "delete",
            "read",
            "getinfo",
            "replayparked",
            "list",
            "restartsubsystem",
        ],
        &["stream", "all"],
    ),
    ("event_store.client.gossip.gossip", &["read"], &[]),
    ("event_store.client.server_features.serverfeatures", &["getsupportedmethods"], &[]),
];

pub(crate) struct Service {
    gateway: Arc<Gateway>,
}

impl Service {
    pub(crate) fn new(gateway: Arc<Gateway>) -> Self {
        Self { gateway }
    }

    /// Lists the reachable nodes. Returns `None` unless the client came through this node's
    /// advertised address: otherwise it may be behind a proxy or port mapping, and unable to reach
    /// the others.
    async fn cluster(&self, session: &Session, dialed: &Endpoint) -> Option<Vec<Member>> {
        let advertised = |node| {
            let address: Authority = session.client_address(node)?.parse().ok()?;
            Some(endpoint(&address))
        };
        let own = session.node();
        if !is_same(&advertised(own)?, dialed) {
            return None;
        }
        let cluster = self.gateway.broker.overview();
        let others = cluster.nodes.iter().filter(|it| it.node != own && it.reachable);
        let others = others.filter(|it| !it.is_removed());
        let mut nodes: Vec<_> =
            others.filter_map(|it| Some((it.node, advertised(it.node)?))).collect();
        nodes.push((own, dialed.clone()));
        // Clients need a leader, and every node serves every call.
        let leader = session.event_store_leader(&self.gateway.store).await.ok().flatten();
        let leader = leader.filter(|it| nodes.iter().any(|(node, _)| node == it)).unwrap_or(own);
        let time = ticks(session.wall_ms());
        let members = nodes.into_iter().map(|(node, endpoint)| {
            member(node.0, if node == leader { LEADER } else { FOLLOWER }, endpoint, time)
        });
        Some(members.collect())
    }
}

impl Gossip for Service {
    async fn read(&self, request: Request<Empty>) -> Result<Response<Members>, Status> {
        let dialed = request.extensions().get::<Authority>().ok_or_else(|| missing("authority"))?;
        let dialed = endpoint(dialed);
        let members = match request.extensions().get::<Session>() {
            Some(session) => self.cluster(session, &dialed).await,
            None => None,
        };
        // This reveals nothing about the cluster, and the client can certainly reach it.
        let members = members.unwrap_or_else(|| vec![member(0, LEADER, dialed, 0)]);
        Ok(Response::new(Members { members }))
    }
}

impl ServerFeatures for Service {
    async fn get_supported_methods(&self, _: Request<Empty>) -> Result<Response<Methods>, Status> {
        let mut methods = Vec::new();
        for (service, names, features) in METHODS {
            methods.extend(names.iter().map(|name| Method {
                name: (*name).to_owned(),
                service: service.to_owned(),
                features: features.iter().map(|feature| (*feature).to_owned()).collect(),
            }));
        }
        Ok(Response::new(Methods { methods, server_version: VERSION.to_owned() }))
    }
}

fn member(node: u32, state: i32, endpoint: Endpoint, time: i64) -> Member {
    let id = UuidForm::Structured.encode(id::of_numbers(1, node.into()));
    Member { id: Some(id), time, state, is_alive: true, endpoint: Some(endpoint) }
}

fn endpoint(address: &Authority) -> Endpoint {
    let port = address.port_u16().unwrap_or(DEFAULT_PORT).into();
    Endpoint { host: address.host().to_owned(), port }
}

fn is_same(one: &Endpoint, other: &Endpoint) -> bool {
    let is_local = |it: &Endpoint| ["localhost", "127.0.0.1"].contains(&it.host.as_str());
    let is_same_host = one.host.eq_ignore_ascii_case(&other.host);
    one.port == other.port && (is_same_host || (is_local(one) && is_local(other)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_have_distinct_ids_with_a_version_and_a_variant() {
        let ids = [0, 1, 2].map(|node| {
            id::decode(member(node, LEADER, Endpoint::default(), 0).id.as_ref()).expect("a UUID")
        });
        for id in ids {
            assert_eq!((id.get_version_num(), id.get_variant()), (3, uuid::Variant::RFC4122));
        }
        assert!(ids[0] != ids[1] && ids[1] != ids[2]);
    }

    #[test]
    fn a_mapped_port_or_another_name_is_not_the_advertised_address() {
        let same = |one, other| {
            let [one, other] = [one, other].map(|it| endpoint(&Authority::from_static(it)));
            is_same(&one, &other)
        };
        assert!(same("127.0.0.1:2113", "localhost"));
        assert!(same("Node-1:7", "node-1:7"));
        assert!(!same("127.0.0.1:2113", "127.0.0.1:2114"));
        assert!(!same("node-1:2113", "localhost:2113"));
    }
}
