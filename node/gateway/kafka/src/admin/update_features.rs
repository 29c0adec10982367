//! `UpdateFeatures`: each feature is always at its highest level, so no update changes anything.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{ApiKey, UpdateFeaturesRequest, UpdateFeaturesResponse};
use kontiki_broker::FeatureLevel;

use super::{AdminError, authorize_cluster_change, error_fields};
use crate::api::{Api, RequestContext};

/// The name and level of each feature: the versions of the transaction protocol (KIP-890), of the
/// metadata (27 tells tools that the release is 4.1), and of share groups (KIP-932).
pub(crate) const FEATURES: [(&str, i16); 3] =
    [("transaction.version", 2), ("metadata.version", 27), ("share.version", 1)];
/// Clients use the features with the highest epoch that any node has reported, so a change of
/// [`FEATURES`] needs a higher one.
pub(crate) const FEATURES_EPOCH: i64 = 10;

pub(crate) struct UpdateFeatures;

impl Api for UpdateFeatures {
    const KEY: ApiKey = ApiKey::UpdateFeatures;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = UpdateFeaturesRequest;
    type Response = UpdateFeaturesResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let (session, updates) = (&call.session, request.feature_updates);
        let outcome = authorize_cluster_change(session, "raise_feature_level")
            .and_then(|()| updates.iter().try_for_each(check));
        let (code, reason) = error_fields(&outcome);
        // As in Kafka, one refused update fails the whole request.
        let listed = if outcome.is_ok() && call.version < 2 { updates } else { Vec::new() };
        let results = listed.into_iter().map(|update| {
            UpdatableFeatureResult::default().with_feature(update.feature).with_error_message(None)
        });
        UpdateFeaturesResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_error_code(code)
            .with_error_message(reason)
            .with_results(results.collect())
    }
}

fn check(update: &FeatureUpdateKey) -> Result<(), AdminError> {
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let current = FEATURES.into_iter().find(|it| it.0 == name).map_or(0, |it| it.1);
    if level == current {
        return Ok(());
    }
    let reason = format!(
        "cannot set feature {name} to level {level}: its level is fixed at {current}; to enable \
         the features of a new release, {}",
        FeatureLevel::RAISE_ADVICE
    );
    Err(AdminError::new(ResponseError::InvalidUpdateVersion, reason))
}
