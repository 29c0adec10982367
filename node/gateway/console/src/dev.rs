//! The request with which a test fixture tells a node of `kontiki dev --listen-all` its mapped
//! Kafka port. Other nodes do not have this route.

use bytes::Bytes;
use http::uri::Authority;
use http::{HeaderMap, Response, StatusCode};
use kontiki_broker::Session;
use kontiki_broker::dev::DevNode;
use kontiki_gateway::browser;
use kontiki_gateway::http::{BodyLimits, Incoming, Peer, read_body};

use crate::body::BODY_LIMITS;
use crate::response::{TEXT, build_response};
use crate::{errors, guard};

pub(crate) const KAFKA_ADDRESS_PATH: &str = "/dev/kafka-address";

/// A host name has at most 253 bytes.
const LIMITS: BodyLimits = BodyLimits { bytes_max: 1 << 10, ..BODY_LIMITS };

/// Sets the address that is advertised to Kafka clients with the request's source address.
pub(crate) async fn set_kafka_address(
    dev: &DevNode,
    session: &Session,
    (headers, body): (&HeaderMap, Incoming),
    peer: &Peer,
) -> Response<Bytes> {
    if !guard::is_json(headers) || browser::is_from_page(headers) {
        let text = "Content-Type must be application/json, and the request not from a web page\n";
        return build_response(StatusCode::FORBIDDEN, TEXT, text);
    }
    let address = match read_body(body, &session.memory(), LIMITS).await {
        Ok((bytes, _)) => parse_address(&bytes),
        Err(error) => return errors::body_error_response(&error),
    };
    let Some((address, source)) = address.zip(peer.info.remote_address()) else {
        let text = "the body must be {\"address\": \"HOST:PORT\"}, with a port from 1 to 65535\n";
        return build_response(StatusCode::BAD_REQUEST, TEXT, text);
    };
    dev.set_kafka_address(source.ip(), address.as_str());
    let text = format!("Kafka clients from {} are sent to {address}\n", source.ip());
    build_response(StatusCode::OK, TEXT, text)
}

fn parse_address(body: &[u8]) -> Option<Authority> {
    let body: serde_json::Value = serde_json::from_slice(body).ok()?;
    let address: Authority = body["address"].as_str()?.parse().ok()?;
    let has_host = !address.host().is_empty() && !address.as_str().contains('@');
    (has_host && address.port_u16()? != 0).then_some(address)
}
