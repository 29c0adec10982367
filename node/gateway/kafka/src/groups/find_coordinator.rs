//! `FindCoordinator`: the node that coordinates a group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{ApiKey, BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use super::error::code;
use super::text;
use crate::api::{Api, RequestContext, Scheduling};
use crate::data::metadata::{broker_id, host_and_port};
use crate::error::NO_TRANSACTIONS;

const NO_TRANSACTIONS_MESSAGE: &str = "transactions are not supported: remove transactional.id; an \
                                   idempotent producer avoids duplicates without it";

/// The `key_type` values of a `FindCoordinator` request.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

pub(crate) struct FindCoordinator;

impl Api for FindCoordinator {
    const KEY: ApiKey = ApiKey::FindCoordinator;
    const VERSIONS: (i16, i16) = (0, 6);
    const SCHEDULING: Scheduling = Scheduling::Concurrent;
    type Request = FindCoordinatorRequest;
    type Response = FindCoordinatorResponse;

    async fn handle(
        call: RequestContext,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let response = FindCoordinatorResponse::default().with_throttle_time_ms(call.throttle_ms);
        if call.version >= 4 {
            let keys = request.coordinator_keys.into_iter();
            let found = keys.map(|key| find(&call, request.key_type, key));
            return response.with_coordinators(found.collect());
        }
        let found = find(&call, request.key_type, request.key);
        response
            .with_error_code(found.error_code)
            .with_error_message(found.error_message)
            .with_node_id(found.node_id)
            .with_host(found.host)
            .with_port(found.port)
    }
}

fn find(call: &RequestContext, key_type: i8, key: StrBytes) -> Coordinator {
    let session = &call.session;
    let found = match key_type {
        GROUP => match session.group_coordinator(&key) {
            Ok(Some(node)) => Ok(node),
            Ok(None) => Err((
                ResponseError::CoordinatorNotAvailable,
                "the group's shard currently has no leader",
            )),
            Err(error) => return coordinator_error(key, code(&error), &error.to_string()),
        },
        TRANSACTION => Err((no_transactions(call.version), NO_TRANSACTIONS_MESSAGE)),
        _ => Err((ResponseError::InvalidRequest, "only group coordinators are supported")),
    };
    match found {
        Ok(node) => {
            // If the coordinator advertises no address for this client's listener, name this node
            // instead; it forwards the group's requests.
            let (node, address) = match session.client_address(node) {
                Some(address) => (node, address),
                None => {
                    let local_node = session.node();
                    (local_node, session.client_address(local_node).unwrap_or_default())
                }
            };
            let (host, port) = host_and_port(&address);
            let found = Coordinator::default().with_key(key).with_node_id(broker_id(node.0));
            found.with_host(host).with_port(port)
        }
        Err((code, reason)) => coordinator_error(key, code, reason),
    }
}

/// Returns the error code that rejects transactions, chosen so that the client gives up and shows
/// the reason. librdkafka, which sends request versions up to 2, needs [`NO_TRANSACTIONS`]. The
/// Java client needs a code that it does not expect.
fn no_transactions(version: i16) -> ResponseError {
    if version <= 2 { NO_TRANSACTIONS } else { ResponseError::UnsupportedVersion }
}

fn coordinator_error(key: StrBytes, code: ResponseError, reason: &str) -> Coordinator {
    Coordinator::default()
        .with_key(key)
        .with_node_id(BrokerId(-1))
        .with_port(-1)
        .with_error_code(code.code())
        .with_error_message(Some(text(reason)))
}
