//! `FindCoordinator`: the node that coordinates a group or a transactional ID.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{ApiKey, BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::Error;

use super::error::code;
use super::{stored_name, text};
use crate::api::{Api, RequestContext};
use crate::data::metadata::{broker_id, host_and_port};
use crate::transactions;

/// The `key_type` values of a `FindCoordinator` request.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

pub(crate) struct FindCoordinator;

impl Api for FindCoordinator {
    const KEY: ApiKey = ApiKey::FindCoordinator;
    const VERSIONS: (i16, i16) = (0, 6);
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
        GROUP => session
            .group_coordinator(stored_name(&key))
            .map_err(|error| (code(&error), error.to_string())),
        TRANSACTION => session
            .transaction_coordinator(&key)
            .map_err(|error| (transaction_code(&error, call.version), error.to_string())),
        _ => {
            let reason = "only group and transaction coordinators are supported";
            Err((ResponseError::InvalidRequest, reason.to_owned()))
        }
    };
    match found {
        Ok(Some(node)) => {
            // If the coordinator advertises no address for this client's listener, name this node
            // instead; it forwards the requests.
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
        Ok(None) => {
            let reason = "the coordinator's shard currently has no leader";
            coordinator_error(key, ResponseError::CoordinatorNotAvailable, reason)
        }
        Err((code, reason)) => coordinator_error(key, code, &reason),
    }
}

/// Returns the error code for a transactional ID. librdkafka, which sends versions up to 2, needs
/// a specific code to give up after a permanent error and show the reason.
fn transaction_code(error: &Error, version: i16) -> ResponseError {
    if version <= 2 && !error.is_retryable() {
        transactions::error::CANNOT_START
    } else {
        transactions::error::code(error, ApiKey::FindCoordinator, version)
    }
}

fn coordinator_error(key: StrBytes, code: ResponseError, reason: &str) -> Coordinator {
    Coordinator::default()
        .with_key(key)
        .with_node_id(BrokerId(-1))
        .with_port(-1)
        .with_error_code(code.code())
        .with_error_message(Some(text(reason)))
}
