//! `ApiVersions`: the supported APIs and their version ranges.
//!
//! The ranges match a single Kafka release, 4.1, because clients infer the release from individual
//! version numbers.

use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::Encodable as _;

use crate::api::{self, Api, ApiEntry, RequestContext, Scheduling};
use crate::frame::{EncodedResponse, Frame};

pub(crate) struct ApiVersions;

impl Api for ApiVersions {
    const KEY: ApiKey = ApiKey::ApiVersions;
    const VERSIONS: (i16, i16) = (0, 4);
    const SCHEDULING: Scheduling = Scheduling::Concurrent;
    type Request = ApiVersionsRequest;
    type Response = ApiVersionsResponse;

    async fn handle(call: RequestContext, request: ApiVersionsRequest) -> ApiVersionsResponse {
        tracing::debug!(
            from = ?call.peer_address,
            client_id = call.client_id.as_deref().unwrap_or_default(),
            client = %request.client_software_name,
            version = %request.client_software_version,
            "Kafka client connected"
        );
        ApiVersionsResponse::default()
            .with_api_keys(api::all().into_iter().map(version).collect())
            .with_throttle_time_ms(call.throttle_ms)
    }
}

fn version(row: &ApiEntry) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(row.key as i16)
        .with_min_version(row.versions.0)
        .with_max_version(row.versions.1)
}

/// Builds the response to an unsupported `ApiVersions` version. It uses version 0, which every
/// client can decode, and lists only the range of this API (KIP-511).
///
/// # Errors
/// The response cannot be encoded.
pub(crate) fn unsupported(correlation_id: i32) -> Result<EncodedResponse, String> {
    let response = ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(vec![version(&ApiEntry::of::<ApiVersions>())]);
    let mut frame = Frame::new(correlation_id, 0);
    let fields: &mut BytesMut = frame.fields();
    response.encode(fields, 0).map_err(|error| error.to_string())?;
    Ok(frame.finish())
}
