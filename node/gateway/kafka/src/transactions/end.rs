//! `EndTxn`: commits or aborts a transaction. The response follows after all markers and offsets
//! are visible.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, EndTxnRequest, EndTxnResponse, ProducerId};
use kontiki_broker::transactions::Decision;
use kontiki_broker::{Routing, Session};

use super::error::code;
use super::{connections, identity, may_use};
use crate::api::{Api, RequestContext, WriteResponse};
use crate::frame::Frame;

/// The first version that raises the producer's epoch, and returns its new identity (KIP-890).
const RAISES_EPOCH_SINCE: i16 = 5;

pub(crate) struct EndTxn;

impl Api for EndTxn {
    const KEY: ApiKey = ApiKey::EndTxn;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = EndTxnRequest;
    type Response = EndOutcome;

    async fn handle(call: RequestContext, request: EndTxnRequest) -> EndOutcome {
        let name = request.transactional_id.as_str();
        let producer = identity(request.producer_id.0, request.producer_epoch);
        let response = EndTxnResponse::default().with_throttle_time_ms(call.throttle_ms);
        let raises_epoch = call.version >= RAISES_EPOCH_SINCE;
        if !raises_epoch && may_use(&call.session, name) {
            if connections::is_superseded(&call, name, producer) {
                return EndOutcome::Superseded(name.to_owned());
            }
            if let Err(error) = check_coordinator(&call.session, name) {
                return EndOutcome::Response(response.with_error_code(error.code()));
            }
        }
        let decision = if request.committed { Decision::Commit } else { Decision::Abort };
        let ended = call.session.end_transaction(name, producer, decision, raises_epoch);
        EndOutcome::Response(match Box::pin(ended).await {
            Ok(next) => response
                .with_producer_id(ProducerId(next.id.0.cast_signed()))
                .with_producer_epoch(next.epoch.0),
            Err(error) => response.with_error_code(code(&error, Self::KEY, call.version).code()),
        })
    }
}

/// Checks that the producer cannot have continued on another node, where this one would not see its
/// newer connection. That is unknown if all nodes share one address.
fn check_coordinator(session: &Session, name: &str) -> Result<(), ResponseError> {
    match session.transaction_coordinator(name) {
        Ok(None) => Err(ResponseError::CoordinatorNotAvailable),
        Ok(Some(node))
            if node != session.node()
                && session.routing() == Routing::LeaderOnly
                && session.client_address(node).is_some() =>
        {
            Err(ResponseError::NotCoordinator)
        }
        // Ending the transaction reports the same error.
        Ok(Some(_)) | Err(_) => Ok(()),
    }
}

/// The outcome of an `EndTxn` request.
pub(crate) enum EndOutcome {
    Response(EndTxnResponse),
    /// The request for this transactional id may be delayed, so it was not applied. The connection
    /// is closed: a client that still waits then repeats the request on a new one.
    Superseded(String),
}

impl WriteResponse for EndOutcome {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        match self {
            Self::Response(response) => response.write(version, frame),
            Self::Superseded(name) => Err(format!(
                "not applied, because the producer of transactional id {name:?} has continued on a \
                 newer connection"
            )),
        }
    }
}
