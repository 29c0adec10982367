//! `UpdateFeatures`: each feature is always at its highest level, so no update changes anything.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{ApiKey, UpdateFeaturesRequest, UpdateFeaturesResponse};
use kontiki_broker::{FeatureLevel, Session};

use super::{AdminError, authorize_cluster_change, error_fields};
use crate::api::{Api, RequestContext};

/// The name of the only feature, the version of the transaction protocol (KIP-890).
pub(crate) const TRANSACTION_FEATURE: &str = "transaction.version";
/// The version of the transaction protocol that clients may use.
pub(crate) const TRANSACTION_VERSION: i16 = 2;

pub(crate) struct UpdateFeatures;

impl Api for UpdateFeatures {
    const KEY: ApiKey = ApiKey::UpdateFeatures;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = UpdateFeaturesRequest;
    type Response = UpdateFeaturesResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let (session, updates) = (&call.session, request.feature_updates);
        let outcome = authorize_cluster_change(session, "raise_feature_level")
            .and_then(|()| updates.iter().try_for_each(|update| check(session, update)));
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

fn check(session: &Session, update: &FeatureUpdateKey) -> Result<(), AdminError> {
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let is_enabled =
        name == TRANSACTION_FEATURE && session.has_feature_level(FeatureLevel::TRANSACTIONS);
    let current = if is_enabled { TRANSACTION_VERSION } else { 0 };
    if level == current {
        return Ok(());
    }
    let reason = format!(
        "cannot set feature {name} to level {level}: its level is fixed at {current}; use `kontiki \
         cluster raise-feature-level` to enable the features of a new release"
    );
    Err(AdminError::new(ResponseError::InvalidUpdateVersion, reason))
}
