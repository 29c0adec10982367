//! `ApiVersions`: the supported APIs, their version ranges, and the cluster's features.
//!
//! The ranges match a single Kafka release, 4.1, because clients infer the release from individual
//! version numbers.

use std::sync::atomic::Ordering;

use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::{Encodable as _, StrBytes};

use crate::admin::update_features::{FEATURES, FEATURES_EPOCH};
use crate::api::{Api, ApiEntry, RequestContext};
use crate::frame::{EncodedResponse, Frame};
use crate::table;

/// The first version in which a supported feature's range may start at 0.
const FEATURE_ZERO_SINCE: i16 = 4;

pub(crate) struct ApiVersions;

impl Api for ApiVersions {
    const KEY: ApiKey = ApiKey::ApiVersions;
    const VERSIONS: (i16, i16) = (0, 4);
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
        // Wrappers of librdkafka send their own names.
        let name = request.client_software_name.as_str();
        let is_librdkafka = name.contains("rdkafka")
            || name.starts_with("confluent-kafka")
            || request.client_software_version.contains("rdkafka");
        call.connection.is_librdkafka.store(is_librdkafka, Ordering::Relaxed);
        let response = ApiVersionsResponse::default()
            .with_api_keys(table::all().into_iter().map(version).collect())
            .with_throttle_time_ms(call.throttle_ms)
            .with_finalized_features_epoch(FEATURES_EPOCH);
        FEATURES.into_iter().fold(response, |all, one| with_feature(all, one, call.version))
    }
}

fn with_feature(
    mut response: ApiVersionsResponse,
    (name, level): (&'static str, i16),
    version: i16,
) -> ApiVersionsResponse {
    // Low levels of the metadata name no release.
    let min =
        if name == "metadata.version" { level } else { i16::from(version < FEATURE_ZERO_SINCE) };
    let name = StrBytes::from_static_str(name);
    let supported = SupportedFeatureKey::default()
        .with_name(name.clone())
        .with_min_version(min)
        .with_max_version(level);
    let finalized = FinalizedFeatureKey::default()
        .with_name(name)
        .with_min_version_level(level)
        .with_max_version_level(level);
    response.supported_features.push(supported);
    response.finalized_features.push(finalized);
    response
}

fn version(row: &ApiEntry) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(row.key as i16)
        .with_min_version(row.versions.0)
        .with_max_version(row.versions.1)
}

/// Builds the response to an unsupported `ApiVersions` version. It uses version 0, which every
/// client can decode, and lists only the range of this API (KIP-511).
pub(crate) fn unsupported(correlation_id: i32) -> Result<EncodedResponse, String> {
    let response = ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(vec![version(&ApiEntry::of::<ApiVersions>())]);
    let mut frame = Frame::new(correlation_id, 0);
    let fields: &mut BytesMut = frame.fields();
    response.encode(fields, 0).map_err(|error| error.to_string())?;
    Ok(frame.finish())
}
